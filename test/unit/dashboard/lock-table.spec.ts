import { beforeEach, describe, expect, it } from '@jest/globals';
import { LockManager, LockUnavailableError, MemoryStore, type LockPage, type LockQuery } from 'nestjs-fenced-lock';
import { ManualRuntime } from 'nestjs-fenced-lock/testing';
import { hashOwner, HoldHistory, LockTable, readSnapshot } from '../../../lib/dashboard/lock-table.js';
import { conditionOf } from '../../../lib/dashboard/page/dashboard-state.js';
import type { PastHold } from '../../../lib/dashboard/protocol.js';
import type { LockEntry } from '../../../lib/locks/lock-info.js';

describe('readSnapshot', () => {
  const runtime = new ManualRuntime();

  it('reads all pages', async () => {
    const locks = new LockManager(new MemoryStore(runtime), {}, runtime);
    for (let index = 0; index < 2500; index++) await locks.acquire(`key:${index}`);
    const { pages, truncated } = await readSnapshot(locks, runtime.clock);
    expect(pages.map((page) => page.locks.length)).toEqual([1000, 1000, 500]);
    expect(truncated).toBe(false);
  });

  it('stops at the limit, and reports that there are more locks', async () => {
    const limits: number[] = [];
    const list = async ({ limit = 0 }: LockQuery): Promise<LockPage> => {
      limits.push(limit);
      return {
        locks: Array.from({ length: Math.min(limit, 950) }, (_, index) => ({ key: `${index}`, locked: true })),
        cursor: 'more',
      };
    };
    const { truncated } = await readSnapshot({ list }, runtime.clock);
    // Ten pages have 9,500 locks, and the limit is 10,000.
    expect(limits).toEqual([...Array(10).fill(1000), 500]);
    expect(truncated).toBe(true);
  });

  it('returns when each page was requested and received', async () => {
    let requests = 0;
    const list = async (): Promise<LockPage> => {
      runtime.pause(20);
      return ++requests === 2 ? { locks: [] } : { locks: [], cursor: 'more' };
    };
    const startedAt = runtime.clock.wall();
    const { pages } = await readSnapshot({ list }, runtime.clock);
    expect(pages.map(({ requestedAt, receivedAt }) => [requestedAt - startedAt, receivedAt - startedAt])).toEqual([
      [0, 20],
      [20, 40],
    ]);
  });

  it('throws the error of list()', async () => {
    const list = (): Promise<LockPage> => Promise.reject(new LockUnavailableError('', [{ node: 'a', reason: 'dead' }]));
    await expect(readSnapshot({ list }, runtime.clock)).rejects.toThrow(LockUnavailableError);
  });
});

const hold = (more: Partial<PastHold> = {}): PastHold => ({
  key: 'a',
  pod: 'p',
  token: 1,
  from: 0,
  to: 10,
  end: 'ended',
  ...more,
});
const endsOf = (history: HoldHistory): string[] => history.since(0).map(({ end }) => end);

describe('HoldHistory', () => {
  it('returns the holds that were added after a version', () => {
    const history = new HoldHistory();
    history.add(hold({ token: 1 }));
    const version = history.version;
    history.add(hold({ token: 2 }));
    history.add(hold({ key: 'b', token: 2 }));
    expect(history.since(version).map(({ key, token }) => `${key}${token}`)).toEqual(['a2', 'b2']);
    expect(history.since(history.version)).toEqual([]);
  });

  it('keeps the latest 1000 holds', () => {
    const history = new HoldHistory();
    for (let token = 1; token <= 2500; token++) history.add(hold({ token }));
    expect(history.since(0)).toHaveLength(1000);
    expect(history.since(0)[0]).toMatchObject({ token: 1501 });
  });

  it('prefers an event of this process over a change in the store, in any order', () => {
    const storeFirst = new HoldHistory();
    storeFirst.add(hold({ end: 'expired' }));
    storeFirst.add(hold({ end: 'lost', reason: 'expired' }));
    const eventFirst = new HoldHistory();
    eventFirst.add(hold({ end: 'released' }));
    eventFirst.add(hold({ end: 'ended' }));
    expect([endsOf(storeFirst), endsOf(eventFirst)]).toEqual([['lost'], ['released']]);
  });

  it('keeps the information that a release was forced', () => {
    const history = new HoldHistory();
    history.add(hold({ end: 'lost', reason: 'taken' }));
    history.add(hold({ end: 'forced' }));
    history.add(hold({ end: 'lost', reason: 'taken' }));
    expect(history.since(0)).toEqual([expect.objectContaining({ end: 'forced', reason: 'taken' })]);
  });

  it('removes a hold that has not ended after all', () => {
    const history = new HoldHistory();
    history.add(hold());
    history.add(hold({ key: 'b', token: undefined as never, from: 7 }));
    history.remove({ key: 'a', token: 1, since: 0 });
    history.remove({ key: 'b', since: 7 });
    expect(history.since(0)).toEqual([]);
  });
});

const START = 1_800_000_000_000;

const lock = (key: string, more: Partial<LockEntry> = {}): LockEntry => ({
  key,
  locked: true,
  owner: `pod-1-0123456789/${key}`,
  pod: 'pod',
  pid: 1,
  since: new Date(START),
  remainingMs: 30_000,
  fencingToken: 7,
  waiters: 0,
  ...more,
});

let history: HoldHistory;
let table: LockTable;
let now: number;

beforeEach(() => {
  history = new HoldHistory();
  table = new LockTable(history);
  now = START;
});

/** Updates the table with these locks, this long after the previous update. */
function read(afterMs: number, locks: readonly LockEntry[], { truncated = false, tookMs = 0 } = {}): void {
  now += afterMs;
  table.update({ pages: [{ locks, requestedAt: now - tookMs, receivedAt: now }], truncated }, now);
}

const ends = (): string[] => history.since(0).map(({ key, end }) => `${key} ${end}`);

describe('LockTable', () => {
  it('does not know the end of a lock that an outage can have ended', () => {
    const withoutExpiry = (key: string) => lock(key, { remainingMs: undefined as never });
    const [late, kept] = [withoutExpiry('listed once more'), withoutExpiry('kept')];
    read(0, [lock('short', { remainingMs: 9000 }), lock('long'), withoutExpiry('session'), late, kept]);
    table.recordOutage();
    read(20_000, [late, kept]);
    read(1000, [kept]);
    read(1000, []);
    expect(ends()).toEqual([
      'short unknown',
      'long ended',
      'session unknown',
      'listed once more unknown',
      'kept ended',
    ]);
    expect(history.since(0)[0]!.to).toBe(START);
  });

  it('returns all locks at first, and then only changes', () => {
    read(0, [lock('a'), lock('b')]);
    expect(table.changesSince(undefined)).toMatchObject({ full: true, removed: [] });
    expect(table.changesSince(undefined).changed.map(({ key }) => key)).toEqual(['a', 'b']);
    const known = table.version;
    read(1000, [lock('a', { remainingMs: 29_000 }), lock('c')]);
    expect(table.changesSince(known)).toEqual({ changed: [expect.objectContaining({ key: 'c' })], removed: ['b'] });
    expect(table.changesSince(table.version)).toEqual({ changed: [], removed: [] });
  });

  it('identifies a holder without revealing the owner', () => {
    read(0, [lock('a'), lock('b', { owner: 'someone else', pod: undefined as never, pid: undefined as never })]);
    const [a, b] = table.changesSince(undefined).changed;
    expect(a).toEqual({
      key: 'a',
      holderId: expect.stringMatching(/^.{8}$/),
      pod: 'pod',
      pid: 1,
      since: START,
      expiresAt: START + 30_000,
      leaseMs: 30_000,
      token: 7,
      waiters: 0,
    });
    expect(b).toMatchObject({ pod: 'someone else' });
    expect(a!.holderId).not.toBe(b!.holderId);
  });

  it('reports a renewal, but not a lease that gets shorter', () => {
    read(0, [lock('a')]);
    const known = table.version;
    read(1000, [lock('a', { remainingMs: 28_900 })]);
    expect(table.changesSince(known).changed).toEqual([]);
    read(9000, [lock('a', { remainingMs: 29_990 })]);
    expect(table.changesSince(known).changed).toEqual([
      expect.objectContaining({ key: 'a', expiresAt: now + 29_990, leaseMs: 30_000, renewed: true }),
    ]);
  });

  it.each([
    ['a healthy holder', 'well', { remainingMs: 410_000 }],
    ['a holder that has missed a renewal', 'late', { remainingMs: 300_000 }],
    ['a holder that has missed two renewals', 'critical', { remainingMs: 100_000 }],
    ['a key that was just handed over', 'well', { remainingMs: 2000 }],
    ['a key that minHold keeps', 'well', { remainingMs: 100_000, released: true as const }],
  ])('shows %s as %s from the first read', (_, condition, state) => {
    const owner = 'pod-1-0123456789ab/abc-0600000r1';
    read(0, [lock('a', { owner, ...state })]);
    expect(conditionOf(table.changesSince(undefined).changed[0]!, now)).toBe(condition);
  });

  it('does not mistake a slow response for a renewal', () => {
    read(0, [lock('a')], { tookMs: 900 });
    read(1000, [lock('a', { remainingMs: 29_000 + 850 })], { tookMs: 900 });
    expect(table.changesSince(undefined).changed[0]).not.toHaveProperty('renewed');
  });

  it.each([
    ['the number of waiters', { waiters: 2 }],
    ['a higher token', { fencingToken: 8 }],
    ['the number of nodes', { nodes: { holding: 2, answering: 3, all: 3 } }],
    ['a release during minHold', { released: true as const }],
    ['completed work', { lastDone: 'users' }],
  ])('reports %s of the same holder as a change', (_, change) => {
    read(0, [lock('a')]);
    const known = table.version;
    read(1000, [lock('a', { remainingMs: 29_000, ...change })]);
    expect(table.changesSince(known).changed).toHaveLength(1);
    expect(ends()).toEqual([]);
  });

  it('shows how many readers hold a key, without the token of an earlier holder', () => {
    const readers = (count: number): LockEntry => ({ key: 'a', locked: true, readers: count, fencingToken: 7 });
    read(0, [lock('a')]);
    read(1000, [readers(1)]);
    expect(table.changesSince(undefined).changed).toEqual([
      { key: 'a', holderId: expect.any(String), pod: '1 reader' },
    ]);
    const known = table.version;
    read(1000, [readers(2)]);
    expect(table.changesSince(known).changed).toEqual([expect.objectContaining({ pod: '2 readers' })]);
    expect(ends()).toEqual(['a ended']);
  });

  it('ends a hold when another holder has the key', () => {
    read(0, [lock('a')]);
    const { holderId } = table.changesSince(undefined).changed[0]!;
    read(1000, [lock('a', { owner: 'other', pod: 'other', fencingToken: 8, since: new Date(START + 900) })]);
    expect(history.since(0)).toEqual([{ key: 'a', pod: 'pod', pid: 1, token: 7, from: START, to: now, end: 'ended' }]);
    expect(table.changesSince(undefined).changed[0]).toMatchObject({ pod: 'other', token: 8 });
    expect(table.changesSince(undefined).changed[0]!.holderId).not.toBe(holderId);
  });

  it('ends a hold when the key is handed over, and still has its token', () => {
    read(0, [lock('a')]);
    read(1000, [lock('a', { owner: 'waiter' })]);
    expect(ends()).toEqual(['a ended']);
  });

  it('reports a hold as expired if its lease was not renewed, with the time of its expiry', () => {
    read(0, [lock('a'), lock('b')]);
    read(29_000, [lock('a', { remainingMs: 1000 }), lock('b')]);
    read(2000, [lock('b', { owner: 'other', fencingToken: 9 })]);
    expect(ends().sort()).toEqual(['a expired', 'b ended']);
    expect(history.since(0).find(({ key }) => key === 'a')).toMatchObject({ to: START + 30_000 });
  });

  it('does not report a hold as expired that was released early or kept by minHold', () => {
    read(0, [lock('a'), lock('b', { released: true })]);
    read(20_000, [lock('a', { remainingMs: 10_000 }), lock('b', { released: true, remainingMs: 10_000 })]);
    read(1000, [lock('b', { released: true, remainingMs: 9000 })]);
    read(20_000, []);
    expect(ends()).toEqual(['a ended', 'b ended']);
  });

  it('does not report a hold as expired whose renewals were on time when it was last seen', () => {
    read(0, [lock('a', { remainingMs: 900 })]);
    read(1000, [lock('a', { remainingMs: 1000 })]);
    read(2000, []);
    expect(ends()).toEqual(['a ended']);
  });

  it('reports forced releases', () => {
    read(0, [lock('a'), lock('b')]);
    table.recordForcedRelease('a', hashOwner(lock('a').owner!), now);
    expect(ends()).toEqual(['a forced']);
    read(1000, [lock('a', { owner: 'other', fencingToken: 8 })]);
    read(1000, []);
    expect(ends()).toEqual(['a forced', 'b ended', 'a ended']);
  });

  it('does not report a forced release for the previous or next holder', () => {
    read(0, [lock('a')]);
    table.recordForcedRelease('a', hashOwner('another holder'), now);
    read(1000, [lock('a', { owner: 'other', fencingToken: 9 })]);
    read(1000, []);
    expect(ends()).toEqual(['a ended', 'a ended']);
  });

  it('removes a hold from the history when the same holder is seen again', () => {
    read(0, [lock('a')]);
    read(1000, []);
    expect(ends()).toEqual(['a ended']);
    const known = table.version;
    read(1000, [lock('a', { remainingMs: 28_000 })]);
    expect(ends()).toEqual([]);
    expect(table.changesSince(known)).toMatchObject({ changed: [{ key: 'a' }], removed: [] });
  });

  it('hides locks on a minority of the nodes, unless other nodes do not respond', () => {
    read(0, [lock('a'), lock('b', { locked: false, nodes: { holding: 1, answering: 3, all: 3 } })]);
    read(1000, [lock('a', { locked: false, nodes: { holding: 1, answering: 2, all: 3 } })]);
    expect(table.changesSince(undefined).changed.map(({ key }) => key)).toEqual(['a']);
    read(1000, [lock('a', { locked: false, nodes: { holding: 1, answering: 3, all: 3 } })]);
    expect(table.changesSince(undefined).changed).toEqual([]);
  });

  it('does not end the hold of a lock that is missing in a truncated list', () => {
    read(0, [lock('a'), lock('b')], { truncated: true });
    const known = table.version;
    read(1000, [lock('b')], { truncated: true });
    expect(table.changesSince(known).removed).toEqual(['a']);
    expect(ends()).toEqual([]);
  });

  it('remembers a limited number of removed keys, and returns all locks for older versions', () => {
    read(0, [lock('first')]);
    const known = table.version;
    read(
      1000,
      Array.from({ length: 6000 }, (_, index) => lock(`a${index}`)),
    );
    const later = table.version;
    read(
      1000,
      Array.from({ length: 6000 }, (_, index) => lock(`b${index}`)),
    );
    expect(table.changesSince(later).removed).toHaveLength(6000);
    expect(table.changesSince(later)).not.toHaveProperty('full');
    read(1000, []);
    expect(table.changesSince(known)).toEqual({ full: true, changed: [], removed: [] });
    expect(table.changesSince(later)).toEqual({ full: true, changed: [], removed: [] });
  });
});
