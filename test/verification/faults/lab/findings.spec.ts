import { describe, expect, it } from '@jest/globals';
import { adapterOf } from './adapters.js';
import { findingsOf, type Evidence, type Findings } from './findings.js';
import { violations } from './limits.js';
import type { HoldRecord, Write } from './messages.js';
import { describeResult } from './page.js';

const KEY = 'job';
let token = 0;

/** A holder that relies on the lock from its grant to its end, and then writes. */
function hold(worker: string, grantedAt: number, endedAt: number, more: Partial<HoldRecord> = {}): HoldRecord {
  return {
    worker,
    key: KEY,
    startedAt: grantedAt - 5,
    grantedAt,
    endedAt,
    token: ++token,
    long: false,
    notifiedAt: null,
    reliedOnLock: [[grantedAt, endedAt]],
    writes: [written(endedAt)],
    releaseMs: 3,
    releaseError: null,
    ...more,
  };
}

function written(at: number, held = true): Write {
  return { guard: 'none', held, at, outcome: 'written' };
}

function evidence(holds: readonly HoldRecord[], more: Partial<Evidence> = {}): Evidence {
  return {
    key: KEY,
    holder: 'a',
    baselineAt: 0,
    faultStartedAt: 1000,
    faultEndedAt: 2000,
    resumedAt: null,
    recoveredAt: 2100,
    holds,
    grants: holds.map(({ worker, grantedAt, token: own, long }) => ({ worker, at: grantedAt, token: own, long })),
    killed: [],
    log: [],
    values: { none: 0, write: 0, claim: 0 },
    failures: 0,
    rejections: [],
    crashes: [],
    timers: [],
    leftovers: { keys: [], stuck: [], withoutTtl: [] },
    ...more,
  };
}

/** 30 holds, one after the other, with ten grants per second. */
function correctHolds(): HoldRecord[] {
  return Array.from({ length: 30 }, (_, index) => hold(index % 2 ? 'a' : 'b', index * 100 + 10, index * 100 + 60));
}

describe('The checks of the fault lab', () => {
  it('report no violations for correct holds', () => {
    const findings = findingsOf(evidence(correctHolds()));
    expect(findings).toMatchObject({ overlapMs: 0, fallingTokens: 0, repeatedTokens: 0, losses: 0, wrongChecks: 0 });
    expect(findings).toMatchObject({
      baselinePerSecond: 10,
      relativeThroughput: 1,
      nextGrantMs: 10,
      grantAfterFaultMs: 10,
    });
    expect(violations(findings, ['no overlap', 'no losses', 'minority'], adapterOf('ours-3'))).toEqual([]);
  });

  it('measure how long two holders relied on the lock, without pauses', () => {
    const paused = hold('a', 100, 900, { reliedOnLock: [[100, 200], [850, 900]] }); // prettier-ignore
    const findings = findingsOf(evidence([paused, hold('b', 150, 300), hold('c', 400, 600), hold('d', 880, 950)]));
    expect(findings.overlapMs).toBe(50 + 20);
    expect(findings.wrongChecks).toBe(1);
  });

  it('include holders that were killed', () => {
    const held = { worker: 'a', at: 100, token: 1, long: true };
    const second = hold('b', 1100, 1200);
    const grants = [held, { worker: 'b', at: 1100, token: 2, long: false }];
    const findings = findingsOf(evidence([second], { grants, killed: [{ worker: 'a', at: 1150 }] }));
    expect(findings.overlapMs).toBe(50);
    expect(findings.nextGrantMs).toBe(100);
  });

  it('count lost updates and stale writes in the data', () => {
    const counter = `${KEY}:claim`;
    const log = [10, 20, 15, 30].map((grantedAt) => ({ counter, grantedAt }));
    const findings = findingsOf(evidence(correctHolds(), { log, values: { none: 0, write: 0, claim: 3 } }));
    expect(findings.lostUpdates).toEqual({ none: 0, write: 0, claim: 1 });
    expect(findings.staleWrites).toEqual({ none: 0, write: 0, claim: 1 });
    const broken = violations(findings, [], adapterOf('ours-3'));
    expect(broken).toEqual(['1 updates were lost despite a claim', '1 stale writes were accepted despite a claim']);
  });

  it('allow a lower token if the attempt started before the other grant', () => {
    const earlier = hold('a', 100, 200, { token: 7 });
    const racing = hold('b', 210, 250, { token: 5, startedAt: 90 });
    expect(findingsOf(evidence([earlier, racing])).fallingTokens).toBe(0);
    const late = hold('b', 210, 250, { token: 5, startedAt: 150 });
    expect(findingsOf(evidence([earlier, late])).fallingTokens).toBe(1);
    expect(findingsOf(evidence([earlier, { ...late, token: 7 }]))).toMatchObject({ repeatedTokens: 1 });
  });

  it('measure the notification from the end of the pause, and compare it with the next grant', () => {
    const notified = hold('a', 900, 1700, { long: true, notifiedAt: 1620, writes: [written(1650, false)] });
    const findings = findingsOf(evidence([notified, hold('b', 1500, 1550)], { resumedAt: 1600 }));
    expect(findings).toMatchObject({ notifiedMs: 20, notifiedBeforeNextGrant: false, lastCheck: 'lost', losses: 1 });
    expect(findingsOf(evidence([notified]))).toMatchObject({ notifiedMs: 620, notifiedBeforeNextGrant: null });
  });

  it.each([
    ['after pause', { lastCheck: 'held' }, 'the check before the next write returned "held"'],
    [
      'after pause',
      { lastCheck: 'lost', notifiedMs: 81 },
      'the holder was notified 81 ms after the pause (limit: 50 ms)',
    ],
    ['deadline', { notifiedMs: 2009 }, 'the holder was notified 2009 ms after the fault (limit: 1978 ms)'],
    [
      'deadline',
      { notifiedMs: 1, notifiedBeforeNextGrant: false },
      'another worker got the lock before the holder was notified',
    ],
    ['renewal', { notifiedMs: null }, 'the holder was not notified after the fault'],
    ['minority', { relativeThroughput: 0.79, releaseMs: 1 }, 'only 79 % of the usual throughput'],
    ['minority', { relativeThroughput: 1, releaseMs: 51 }, 'releases took 51 ms (limit: 50 ms)'],
    ['kill', { nextGrantMs: 2131 }, 'the next lock was granted 2131 ms after the holder was killed (limit: 2100 ms)'],
    ['recovery', { grantAfterFaultMs: 131 }, 'the next lock was granted 131 ms after the fault (limit: 100 ms)'],
    ['quarantine', { grantAfterFaultMs: null }, 'no lock was granted after the fault'],
    ['no losses', { losses: 2 }, '2 locks were reported as lost without a reason'],
    ['no overlap', { overlapMs: 1 }, 'two running holders for 1 ms (limit: 0 ms)'],
  ] as const)('describe a violation of the limit "%s": %j', (limit, measured, words) => {
    const findings = { ...findingsOf(evidence(correctHolds())), ...measured };
    expect(violations(findings, [limit], adapterOf('ours-3'))).toContain(words);
  });

  it.each([
    [{ rejections: 1 }, '1 unhandled rejections'],
    [{ crashes: 1 }, '1 crashes'],
    [{ keysLeft: 1 }, '1 keys were left after their release'],
    [{ stuckKeys: 1 }, '1 keys outlived their ttl'],
    [{ keysWithoutTtl: 1 }, '1 keys had no ttl'],
    [{ timersLeft: 1 }, '1 timers were left after the release'],
    [{ recoveryMs: null }, 'not all workers got the lock again after the fault'],
  ])('describe a violation in any fault: %j', (measured, words) => {
    expect(violations({ ...findingsOf(evidence(correctHolds())), ...measured }, [], adapterOf('ours-3'))).toEqual([
      words,
    ]);
  });
});

describe('A cell of the published tables', () => {
  const cell = (adapter: string, changes: Partial<Findings>): string => {
    const findings = { ...findingsOf(evidence(correctHolds())), ...changes };
    return describeResult({ fault: 'kill', adapter, findings }, 8000);
  };

  it.each(['ours-3', 'redlock'])('has a ✓ only if %s has met each requirement', (adapter) => {
    expect(cell(adapter, { nextGrantMs: 1000 })).toBe('✓ next lock after 1.00 s');
    expect(cell(adapter, { nextGrantMs: 5000 })).toMatch(/^✗ the next lock was granted 5000 ms after/);
    expect(cell(adapter, { recoveryMs: 9000 })).toBe('✗ not all workers get the lock again within 8 s');
  });
});
