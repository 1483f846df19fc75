import { describe, expect, it } from '@jest/globals';
import {
  findTime,
  scheduleIdOf,
  type JobRecord,
  type RecordedSchedule,
} from '../../../../lib/jobs/record/job-record.js';
import {
  decided,
  delayed,
  emptied,
  ended,
  forgotten,
  foundDone,
  handedOver,
  lost,
  marked,
  nextExecution,
  settled,
  started,
  succeeded,
  withEntry,
} from '../../../../lib/jobs/record/job-transitions.js';
import { isClosed } from '../../../../lib/jobs/record/past-runs.js';
import { observed, presumed } from '../../../../lib/jobs/record/registration.js';
import { isLostExecution, type MethodEntry, type TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import {
  after,
  DAILY,
  DAY,
  days,
  EAST,
  entry,
  HOUR,
  JOB,
  MINUTE,
  OWN,
  record,
  schedule,
  SECOND,
  T,
} from '../record-fixtures.js';

const ON = { isOn: true, since: T - 9 * DAY };
const NOW = T + HOUR;
const EMPTY = record({ schedules: [] });
const east = (changes: Partial<RecordedSchedule> = {}) => schedule({ zone: 'East', nextAt: T - HOUR, ...changes });
const eastEntry = (...[state, changes]: Parameters<typeof entry>) =>
  entry(state, { schedule: scheduleIdOf(EAST), ...changes });
const off = (since: number): RecordedSchedule => ({ text: 'daily', zone: 'UTC', since, seenAt: since, isOff: true });
const nextDay = ({ schedules: [current] }: JobRecord) => (current!.nextAt! - T) / DAY;

describe('An instance that has the job', () => {
  it.each<[string, JobRecord, number, string[], number]>([
    ['owes nothing from before the registration', EMPTY, NOW, [], 1],
    ['waits for a late start', record(), T + 3 * SECOND - 1, [], 0],
    ['finds a missed time', record(), T + 3 * SECOND, ['0 missed'], 1],
    ['finds the next one as soon', record(), T + DAY + 3 * SECOND, ['0 missed', '1 missed'], 2],
    ['finds the first and the last time of a downtime', record(), NOW + 5 * DAY, ['0 missed', '5 missed'], 6],
    ['adds no time that has a run', record({ times: [entry('done')] }), NOW, ['0 done'], 1],
    [
      'adds no time that is missed already',
      record({ times: [entry('skipped')] }),
      NOW + DAY,
      ['0 skipped', '1 missed'],
      2,
    ],
    [
      'calls it skipped while a run goes on',
      record({ times: [entry('running', { time: T - DAY })] }),
      NOW,
      ['-1 running', '0 skipped'],
      1,
    ],
    [
      'calls it skipped if a run has ended after it',
      record({ times: [entry('done', { time: T - DAY, at: T + 1 })] }),
      NOW,
      ['-1 done', '0 skipped'],
      1,
    ],
    [
      'calls it missed if that run has ended by then',
      record({ times: [entry('done', { time: T - DAY, at: T })] }),
      NOW,
      ['-1 done', '0 missed'],
      1,
    ],
    [
      'calls it missed after a miss that was found late',
      record({ times: [entry('missed', { time: T - DAY, at: T + 1 })] }),
      NOW,
      ['-1 missed', '0 missed'],
      1,
    ],
    [
      'owes nothing before a run of another schedule',
      record({ times: [eastEntry('done', { time: T + DAY / 2 })] }),
      T + DAY / 2,
      ['0.5 done'],
      1,
    ],
    [
      'ignores a later miss of a visitor',
      record({ times: [eastEntry('missed', { time: T + DAY / 4 })] }),
      T + DAY / 2,
      ['0 missed', '0.25 missed'],
      1,
    ],
    [
      'ignores a run in the future',
      record({ times: [entry('done', { time: T + 9 * DAY })] }),
      NOW,
      ['0 missed', '9 done'],
      1,
    ],
    ['adds the missed time of the previous zone', record({ schedules: [east()] }), NOW, [`${-1 / 24} missed`], 1],
    ['or expression', record({ schedules: [schedule({ text: 'other' })] }), NOW, ['0 missed'], 1],
    ['owes no time at which the job was off', record({ schedules: [off(T - HOUR)] }), NOW, [], 1],
    [
      'replaces the next time of a wrong clock',
      record({ schedules: [schedule({ seenAt: 0, nextAt: T + 99 * DAY })] }),
      NOW,
      [],
      1,
    ],
    ['owes nothing after the store has lost the record', emptied(record(), NOW, NOW), NOW, [], 1],
  ])('%s', (_, before, now, times, next) => {
    const result = observed(before, OWN, { isOn: true, since: now }, now);
    expect([days(result), nextDay(result), result.schedules[0]!.isOff]).toEqual([times, next, undefined]);
  });

  it('gives no window to a miss that a tick has recorded without one', () => {
    const times = [entry('missed', { catchUpUntil: undefined })];
    expect(observed(record({ times }), OWN, ON, NOW).times).toEqual(times);
  });

  it('registers it with the time at which it is overdue', () => {
    const { label, schedules } = observed(EMPTY, OWN, ON, NOW);
    expect(schedules).toEqual([
      schedule({ since: NOW, knownSince: NOW, seenAt: NOW, nextAt: T + DAY, overdueAt: T + 2 * DAY + MINUTE }),
    ]);
    expect(label).toMatchObject({ name: JOB.name, key: JOB.key, at: NOW });
  });

  it('changes nothing while nothing is due, if its clock is behind, or for an interval', () => {
    expect(observed(record(), OWN, ON, T - HOUR)).toEqual(record());
    expect(observed(record(), { ...OWN, lagMs: HOUR }, ON, NOW)).toEqual(record());
    expect(observed(record({}, { kind: 'interval' }), OWN, ON, NOW).times).toEqual([]);
    const called = record({ schedules: [schedule({ isInterval: true })] }, { kind: 'called' });
    expect(observed(called, { ...OWN, schedule: { ...DAILY, intervalMs: DAY } }, ON, NOW).times).toEqual([]);
  });

  it('makes its schedule the current one again after a visitor, also with a clock that is behind', () => {
    const { schedules } = observed(
      record({ schedules: [east({ seenAt: T - HOUR + 5 }), schedule()] }),
      OWN,
      ON,
      T - HOUR,
    );
    expect(schedules).toMatchObject([{ zone: 'UTC', since: T - 9 * DAY, nextAt: T }, { zone: 'East' }]);
  });

  const afterEast = (lastRun: number) => [schedule(), east({ lastRun, seenAt: T - 2 * DAY })];

  it.each<[string, RecordedSchedule[], number | undefined]>([
    ['has its window', [schedule({ lastRun: T - DAY })], T + 3 * DAY],
    ['had no `catchUp`', [schedule({ catchUpMs: undefined })], undefined],
    ['had a shorter window', [schedule({ catchUpMs: MINUTE })], T + MINUTE],
    ['follows a visitor without a run', [east(), schedule()], T + 3 * DAY],
    ['follows an old run of another schedule', afterEast(T - DAY - HOUR), T + 3 * DAY],
    ['follows such a run at the previous time', afterEast(T - DAY), T + 3 * DAY],
    ['follows such a run after the previous time', afterEast(T - DAY + SECOND), undefined],
    ['is before such a run by a clock that is ahead', afterEast(NOW + MINUTE), undefined],
    ['is far before it', afterEast(NOW + MINUTE + 1), T + 3 * DAY],
  ])('knows until when a missed time is caught up that %s', (_, schedules, until) => {
    const result = observed(record({ schedules }), OWN, ON, NOW);
    expect([result.times[0]!.catchUpUntil, result.schedules[0]!.catchUpMs]).toEqual([until, 3 * DAY]);
  });

  it.each([
    ['a miss', entry('missed'), undefined],
    ['a run that has started', entry('lost'), T + 3 * DAY],
    ['the miss of another schedule', eastEntry('missed'), T + 3 * DAY],
  ])('decides about %s when another schedule runs later', (_, time, until) => {
    const schedules = [
      schedule({ nextAt: T + DAY, seenAt: T }),
      east({ lastRun: T - HOUR }),
      east({ text: 'old', lastRun: 1 }),
    ];
    const once = observed(record({ schedules, times: [time] }), OWN, ON, NOW);
    expect(once.times[0]!.catchUpUntil).toBe(until);
    expect(observed(once, OWN, ON, NOW)).toEqual(once);
  });

  it('owes the times at which only another instance had it off, and confirms a new window', () => {
    expect(days(observed(record({ schedules: [off(T - HOUR)] }), OWN, ON, NOW))).toEqual(['0 missed']);
    expect(
      observed(record({ schedules: [schedule({ catchUpMs: 5 })] }), OWN, ON, T - HOUR).schedules[0]!.catchUpMs,
    ).toBe(3 * DAY);
  });
});

describe('An instance that has the job off', () => {
  it.each<[string, JobRecord, number, number, string[], boolean | undefined]>([
    ['switches it off', record(), T - 1, T + MINUTE, [], true],
    ['keeps a time that was missed before', record(), T + MINUTE, T + MINUTE, ['0 missed'], true],
    ['leaves time for a late start', record(), T + 1, T + 1, [], true],
    ['yields after a deployment, because others run the job', record(), T - 15 * MINUTE, T, [], undefined],
    ['does not register it', EMPTY, T, T, [], undefined],
  ])('%s', (_, before, since, now, times, isOff) => {
    const result = observed(before, OWN, { isOn: false, since }, now);
    expect([days(result), result.schedules[0]?.isOff]).toEqual([times, isOff]);
  });

  it('does that once', () => {
    const before = record({ schedules: [off(T)] });
    expect(observed(before, OWN, { isOn: false, since: T }, T + MINUTE)).toEqual(before);
  });
});

describe('An instance without the job presumes', () => {
  const current = schedule({ lastRun: T - DAY });
  it.each<[string, JobRecord, number, string[]]>([
    ['that the stored next time is missed', record(), T + 3 * SECOND, ['0 missed']],
    ['nothing before a late start', record(), T + 3 * SECOND - 1, []],
    ['nothing for an unknown job', EMPTY, NOW, []],
    ['nothing for a job that is off', record({ schedules: [off(T - HOUR)] }), NOW, []],
    ['nothing for an interval', record({}, { kind: 'interval' }), NOW, []],
    [
      'nothing while a predecessor is not due',
      record({ schedules: [schedule(), east({ seenAt: T - DAY - 1, nextAt: T + DAY })] }),
      NOW,
      [],
    ],
    [
      'a miss when the predecessor is due too',
      record({ schedules: [schedule(), east({ seenAt: T - DAY - 1 })] }),
      NOW,
      ['0 missed'],
    ],
    [
      'a miss if a run has replaced the predecessor',
      record({ schedules: [current, east({ seenAt: T - DAY, nextAt: T + DAY })] }),
      NOW,
      ['0 missed'],
    ],
  ])('%s', (_, before, now, times) => {
    expect(days(presumed(before, now))).toEqual(times);
  });

  it('shows a missed time without any instance, also beside a schedule that is off', () => {
    const off = schedule({ text: 'hourly', seenAt: T - 2 * DAY, nextAt: undefined, isOff: true });
    expect(presumed(record({ schedules: [schedule(), off] }), NOW).times).toMatchObject([{ time: T, state: 'missed' }]);
  });
});

describe('An execution', () => {
  const execution = { time: T, token: 20, key: 'billing', holder: 'me' };
  const running = entry('running', execution) as MethodEntry;

  it.each([
    ['is the first one', [], { executions: 1, handovers: 0, hasFailed: undefined }],
    ['follows a miss', [entry('missed')], { executions: 1, hasFailed: undefined }],
    ['follows others', [entry('lost', { executions: 2, handovers: 1 })], { executions: 3, handovers: 1 }],
    ['follows a failure', [entry('failed')], { executions: 2, hasFailed: true }],
    ['follows the retry of a failure', [entry('lost', { hasFailed: true })], { hasFailed: true }],
    ['follows that of another time', [entry('failed', { time: T - DAY })], { executions: 1, hasFailed: undefined }],
  ])('%s', (_, times, expected) => {
    expect(nextExecution(record({ times }), OWN, execution, T)).toMatchObject({
      ...execution,
      state: 'running',
      catchUpUntil: T + 3 * DAY,
      ...expected,
    });
  });

  const earlier = (changes = {}) => entry('running', { time: T - DAY, key: 'billing', ...changes });
  it.each<[string, JobRecord, number, string[], number, number | undefined]>([
    ['moves the next time', record(), T, ['0 running'], 1, T],
    ['registers the job', EMPTY, T, ['0 running'], 1, T],
    ['switches the job on', record({ schedules: [off(T - HOUR)] }), T, ['0 running'], 1, T],
    ['can be early', record(), T - MINUTE, ['0 running'], 1, T],
    ['moves nothing if its clock is far ahead', record(), T - MINUTE - 1, ['0 running'], 0, undefined],
    [
      'owes no future time if its clock is far ahead',
      record({ schedules: [schedule({ nextAt: T - DAY, seenAt: 1 })] }),
      T - 2 * DAY,
      ['0 running'],
      -1,
      undefined,
    ],
    [
      'never moves the next time back',
      record({ schedules: [schedule({ nextAt: T + 2 * DAY })] }),
      T,
      ['0 running'],
      2,
      T,
    ],
    [
      'reveals a time that was passed over',
      record({ schedules: [schedule({ nextAt: T - DAY })] }),
      T,
      ['-1 missed', '0 running'],
      1,
      T,
    ],
    [
      'reveals that the last holder of its key is lost',
      record({ times: [earlier()] }),
      T,
      ['-1 lost', '0 running'],
      1,
      T,
    ],
    [
      'says nothing about another key',
      record({ times: [earlier({ key: 'other' })] }),
      T,
      ['-1 running', '0 running'],
      1,
      T,
    ],
    [
      'leaves a time missed that has its key',
      record({ times: [earlier({ state: 'missed' })] }),
      T,
      ['-1 missed', '0 running'],
      1,
      T,
    ],
    ['leaves a time done', record({ times: [entry('done')] }), T, ['0 done'], 1, T],
  ])('%s', (_, before, now, times, next, lastRun) => {
    const result = started(before, OWN, running, now);
    expect([days(result), nextDay(result), result.schedules[0]!.lastRun, result.schedules[0]!.isOff]).toEqual([
      times,
      next,
      lastRun,
      undefined,
    ]);
  });

  it('of a calling job says nothing about other ones, and one for a date has no next time', () => {
    expect(days(started(record({ times: [earlier({ key: undefined })] }), OWN, entry('running'), T))).toEqual([
      '-1 running',
      '0 running',
    ]);
    const { schedules } = started(EMPTY, { job: JOB, schedule: { text: 'once' } }, running, T);
    expect(schedules).toMatchObject([{ nextAt: undefined, overdueAt: undefined, lastRun: T }]);
  });

  it('keeps the time of the registration', () => {
    expect(started(record(), OWN, running, T).schedules[0]!.since).toBe(T - 9 * DAY);
  });

  it.each<[string, (before: JobRecord) => JobRecord, object]>([
    ['ends', (before) => ended(before, running, 'failed', NOW), { state: 'failed', at: NOW, holder: undefined }],
    [
      'ends after its start by any clock',
      (before) => ended({ ...before, schedules: [] }, running, 'done', T - 5),
      { at: T + 1 },
    ],
    ['is lost at an unknown time', (before) => lost(before, running, NOW), { state: 'lost', at: T }],
    [
      'is handed over',
      (before) => withEntry(before, handedOver(running), NOW),
      { state: 'running', handovers: 1, at: T + 1 },
    ],
    [
      'has its mark',
      (before) => marked(before, { ...running, executions: 2 }, NOW),
      { state: 'done', token: 20, executions: 2 },
    ],
    [
      'fails, although a reader has seen its mark',
      (before) => ended(marked(before, running, T), running, 'failed', NOW),
      { state: 'failed' },
    ],
  ])('%s', (_, transition, expected) => {
    expect(transition(after([running])).times).toMatchObject([expected]);
  });
});

describe('Other facts', () => {
  it.each([
    ['no entry', []],
    ['a miss', [entry('missed')]],
    ['a failure', [entry('failed')]],
  ])('work that is found done completes a time with %s', (_, times) => {
    const result = foundDone(record({ times }), OWN, T, T);
    expect([result.times, nextDay(result), result.success?.overdueAt]).toMatchObject([
      [{ state: 'done', executions: 1 }],
      1,
      T + 2 * DAY + MINUTE,
    ]);
    expect(foundDone(result, OWN, T, NOW)).toBe(result);
  });

  it('a call has its own entry beside a calling job that is done', () => {
    const call = entry('failed', { isCall: true, key: 'a', token: 5, at: T + 1 });
    expect(days(withEntry(after([entry('done')]), call, NOW))).toEqual(['0 done', '0 failed a']);
  });

  it('a success leaves time for two more runs of that length', () => {
    expect(succeeded(record(), DAILY, HOUR, NOW).success).toEqual({ at: NOW, overdueAt: T + 2 * DAY + MINUTE + HOUR });
  });

  it('the last decision counts, also from a clock that is behind', () => {
    const first = decided(record(), { kind: 'retry', time: T, afterToken: 0 }, NOW);
    expect(decided(first, { kind: 'resolved', time: T, afterToken: 0 }, NOW - 5).decision).toMatchObject({
      kind: 'resolved',
      at: NOW + 1,
    });
  });

  it('reported times and forgotten jobs leave the record', () => {
    const before = after([entry('lost', { time: T - DAY }), entry('lost', { at: NOW + 5 })]);
    expect(days(settled(before, T, NOW))).toEqual(['0 lost']);
    expect(forgotten(before, NOW)).toMatchObject({ schedules: [], times: [] });
    expect(forgotten(record(), T - DAY).schedules).toEqual([]);
    expect(forgotten(record({ times: [entry('lost', { at: NOW + 5 })] }), NOW).forgottenAt).toBe(NOW + 6);
  });

  it('a record that the store has lost keeps its problems and runs, but catches up only a run that has begun', () => {
    const times = [entry('lost'), entry('missed', { time: T + DAY })];
    expect(emptied(record({ schedules: [schedule({ lastRun: T })], times }), NOW, NOW)).toMatchObject({
      times: [times[0], { state: 'missed', catchUpUntil: undefined }],
      schedules: [{ lastRun: T }],
    });
  });

  it.each(['lost', 'missed'] as const)('counts a %s loop as done if its mark exists', (state) => {
    const job = after([entry(state)], {}, { kind: 'called' });
    expect(marked(job, findTime(job, T)!, NOW).times).toMatchObject([{ type: 'loop', state: 'done', executions: 1 }]);
  });

  it('keeps a missed time done that its mark has completed, when the start of that run arrives late', () => {
    const job = marked(after([entry('missed')]), entry('missed'), NOW);
    expect(withEntry(job, entry('running'), NOW).times).toMatchObject([{ state: 'done' }]);
  });

  it('closes only the time that an operator has resolved', () => {
    const job = after([], { decision: { kind: 'resolved', time: T, afterToken: 10, at: NOW } });
    expect([T - DAY, T, T + DAY].filter((time) => isClosed(job, time))).toEqual([T]);
  });

  it('does not close a run that ends after the removal of the job', () => {
    const job = after([entry('failed', { at: NOW })], {
      forgottenAt: T + 1,
      ledger: { open: [], closed: [{ first: 0, last: T + 1 }] },
    });
    expect(isClosed(job, T)).toBe(false);
  });

  it('does not count an ended run as lost when its lock or its lease ends', () => {
    const ended = [entry('failed'), ...after([entry('done')], {}, { kind: 'called' }).times];
    expect(ended.map((each) => isLostExecution(each, new Set([10]), NOW))).toEqual([false, false]);
  });
});

describe('An instance that waits for the store', () => {
  it('ends the delay when it gives up, also in the same millisecond', () => {
    const job = delayed(after([]), OWN, T, NOW + HOUR, NOW);
    expect(findTime(delayed(job, OWN, T, NOW, NOW), T)!.aliveUntil).toBe(NOW);
  });

  it.each<[string, TimeEntry, number | undefined]>([
    ['a run that it has handed over before the call', entry('lost', { handovers: 1 }), NOW + 1],
    ['no run that has begun', entry('lost'), undefined],
    ['no run that goes on during a shutdown', entry('running', { handovers: 1 }), undefined],
  ])('delays %s', (_, last, aliveUntil) => {
    expect(findTime(delayed(after([last]), OWN, T, NOW + 1, NOW), T)!.aliveUntil).toBe(aliveUntil);
  });
});
