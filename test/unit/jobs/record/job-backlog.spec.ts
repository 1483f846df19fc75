import { describe, expect, it, jest } from '@jest/globals';
import { hasEarlierWork, mayStart, planJob } from '../../../../lib/jobs/planning/job-planner.js';
import { advanceBacklog, findBacklogStart } from '../../../../lib/jobs/record/job-backlog.js';
import { scheduleIdOf, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import { newEntry, nextExecution, started } from '../../../../lib/jobs/record/job-transitions.js';
import { reached } from '../../../../lib/jobs/record/registration.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import type { TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import type { StoredEntry } from '../../../../lib/jobs/storage/stored-entry.js';
import { DAILY, DAY, EAST, entry, HOUR, JOB, MINUTE, record, schedule, T } from '../record-fixtures.js';

const SINCE = schedule().since;
const NOW = T + HOUR;
const WINDOW_MS = 1000 * DAY;
const ALL = { catchUpMs: WINDOW_MS, catchUpAttempts: 3, catchesUpAll: true };
const RULES = { attempts: 3, isForAllTimes: true, retriesError: undefined };
const OWN = { job: { ...JOB, catchUpMs: WINDOW_MS, catchUpRules: RULES }, schedule: DAILY };

const onDay = (day: number, state: TimeEntry['state'], changes: Partial<StoredEntry> = {}) =>
  entry(state, { time: T + day * DAY, backlog: SINCE, catchUpUntil: T + day * DAY + WINDOW_MS, ...changes });
const withTimes = (times: TimeEntry[], changes = {}) =>
  record({ schedules: [schedule({ nextAt: T + DAY, ...ALL, ...changes })], times });
/** The end of a pause begins another backlog. */
const BEFORE_A_PAUSE = { backlog: 1 };
const LEFT_OUT = { catchUpUntil: undefined };
const dayOf = (time: number) => (time - T) / DAY;
/** A time that is left out is in brackets. */
const list = (job: JobRecord | undefined) =>
  job?.times.map(({ time, catchUpUntil }) => (catchUpUntil ? `${dayOf(time)}` : `(${dayOf(time)})`)).join(' ');

describe('The start of a backlog', () => {
  /** Four days in each week, with gaps of 1, 1, 2 and 3 days. */
  const irregular = (time: number): number => {
    const next = DAILY.timeAfter(time);
    return [0, 1, 2, 4].includes(((dayOf(next) % 7) + 7) % 7) ? next : irregular(next);
  };

  it.each([
    ['one time', DAILY.timeAfter, 0, [0, 0]],
    ['100 times', DAILY.timeAfter, -99, [-99, -99]],
    ['101 times', DAILY.timeAfter, -100, [-99, -100]],
    ['many times of an irregular schedule', irregular, -700, [-174, -175]],
  ])('with %s', (_, timeAfter, firstDay, expected) => {
    const { start, before } = findBacklogStart(timeAfter, T + firstDay * DAY, T);
    expect([start, before].map(dayOf)).toEqual(expected);
  });
});

describe('A backlog', () => {
  it.each<[string, TimeEntry[], string | undefined]>([
    ['gets its next time when the first one has started', [onDay(-3, 'running'), onDay(0, 'missed')], '-3 -2 0'],
    ['or is left out', [onDay(-3, 'missed', LEFT_OUT), onDay(0, 'missed')], '(-3) -2 0'],
    ['not while the first one waits', [onDay(-3, 'missed'), onDay(0, 'missed')], undefined],
    ['nor before a time that has run', [onDay(-3, 'running'), onDay(0, 'running')], undefined],
    ['nor between successive times', [onDay(-1, 'running'), onDay(0, 'missed')], undefined],
    ['nor across a pause', [onDay(-3, 'running', BEFORE_A_PAUSE), onDay(0, 'missed')], undefined],
    ['nor after a call', [onDay(-3, 'lost', { isCall: true }), onDay(0, 'missed')], undefined],
    ['leaves out a time at the end of its window', [onDay(0, 'missed', { catchUpUntil: NOW })], '(0)'],
    ['but not before', [onDay(0, 'missed', { catchUpUntil: NOW + 1 })], undefined],
    ['and no run that has begun', [onDay(0, 'lost', { catchUpUntil: NOW })], undefined],
    ['and no time of another job', [onDay(0, 'missed', { catchUpUntil: NOW, backlog: undefined })], undefined],
  ])('%s', (_, times, expected) => {
    expect(list(advanceBacklog(withTimes(times), DAILY, NOW))).toBe(expected);
  });

  it('gives its next time a window of its own', () => {
    const next = advanceBacklog(withTimes([onDay(-3, 'done'), onDay(0, 'missed')]), DAILY, NOW);
    expect(next!.times[1]).toMatchObject({ time: T - 2 * DAY, catchUpUntil: T - 2 * DAY + WINDOW_MS });
  });

  it('leaves out a time whose window a deployment has shortened', () => {
    const job = withTimes([onDay(-2, 'missed'), onDay(0, 'missed')], { catchUpMs: DAY });
    expect(list(advanceBacklog(job, DAILY, NOW))).toBe('(-2) 0');
  });

  it('continues after the times that an operator has resolved', () => {
    const ledger = { open: [], closed: [{ first: T - 4 * DAY, last: T - 2 * DAY }] };
    const job = { ...withTimes([onDay(-4, 'missed'), onDay(0, 'missed')]), ledger };
    expect(list(advanceBacklog(job, DAILY, NOW))).toBe('-4 -1 0');
  });

  it('gets no time from a visitor with another schedule', () => {
    expect(advanceBacklog(withTimes([onDay(-1, 'done'), onDay(0, 'missed')]), EAST, NOW)).toBeUndefined();
  });

  it('continues past a time that a visitor has added', () => {
    const visitors = onDay(-1.5, 'missed', { schedule: scheduleIdOf(EAST), backlog: 1 });
    const next = advanceBacklog(withTimes([onDay(-2, 'done'), visitors, onDay(0, 'missed')]), DAILY, NOW);
    expect(next?.times.map(({ time }) => (time - T) / DAY)).toEqual([-2, -1.5, -1, 0]);
  });

  it.each([
    ['one time', 0, WINDOW_MS, '0'],
    ['a few times', -5, WINDOW_MS, '-5 0'],
    ['too many times', -200, WINDOW_MS, '(-200) (-100) -99 0'],
    ['times outside of the window', -90, 3 * DAY, '(-90) (-3) -2 0'],
  ])('after a downtime with %s', (_, firstDay, catchUpMs, expected) => {
    const stored = withTimes([], { nextAt: T + firstDay * DAY, catchUpMs });
    expect(list(reached(stored, OWN, NOW, NOW))).toBe(expected);
  });

  it('keeps a waiting time after a later run of its own schedule', () => {
    const stored = withTimes([onDay(-1, 'missed'), onDay(0, 'done')], { lastRun: T });
    expect(list(reached(stored, OWN, NOW, NOW))).toBe('-1 0');
  });

  it('begins after a run that has not moved the next time on', () => {
    const stored = withTimes([onDay(-3, 'done', { backlog: undefined })], { nextAt: T - 5 * DAY });
    expect(list(reached(stored, OWN, NOW, NOW))).toBe('-3 -2 0');
  });

  it('begins after the last of several such runs', () => {
    const runs = [onDay(-4, 'failed', { backlog: undefined }), onDay(-3, 'done', { backlog: undefined })];
    expect(list(reached(withTimes(runs, { nextAt: T - 5 * DAY }), OWN, NOW, NOW))).toBe('-4 -3 -2 0');
  });

  it.each<[string, TimeEntry[], string]>([
    ['waiting times', [onDay(-2, 'missed'), onDay(-1, 'missed'), onDay(0, 'missed')], '-2 0'],
    ['its limit', [onDay(-2, 'missed', LEFT_OUT), onDay(-1, 'missed'), onDay(0, 'missed')], '(-2) -1 0'],
    ['a pause', [onDay(-2, 'missed', BEFORE_A_PAUSE), onDay(-1, 'missed'), onDay(0, 'missed')], '-2 -1 0'],
    [
      "times without `times: 'all'`",
      [onDay(-2, 'missed', LEFT_OUT), onDay(-1, 'missed'), onDay(0, 'missed')].map((each) => ({
        ...each,
        backlog: undefined,
      })),
      '(-2) 0',
    ],
  ])('keeps only the entries at the ends of %s', (_, times, expected) => {
    expect(list(merge(withTimes(times), [], NOW))).toBe(expected);
  });

  it('has the time at which its schedule was registered, also in each execution', () => {
    const execution = { time: T, token: 20, key: 'billing', holder: 'a' };
    const unregistered = record({ schedules: [] });
    expect([withTimes([]), unregistered].map((job) => newEntry(job, OWN, T, NOW).backlog)).toEqual([SINCE, NOW]);
    const lasts = [onDay(0, 'lost', BEFORE_A_PAUSE), onDay(0, 'lost', { backlog: undefined })];
    expect(lasts.map((last) => nextExecution(withTimes([last]), OWN, execution, NOW).backlog)).toEqual([1, SINCE]);
    expect(started(unregistered, OWN, onDay(0, 'running'), NOW).schedules[0]).toMatchObject(ALL);
  });
});

describe('The turn in a backlog', () => {
  const NO_BACKLOG = { backlog: undefined };

  it.each<[string, JobRecord, number | undefined, boolean]>([
    ['the oldest time', withTimes([onDay(-1, 'missed'), onDay(0, 'missed')]), -1, true],
    ['the only time', withTimes([onDay(0, 'missed')]), 0, false],
    ['the time after a completed one', withTimes([onDay(-1, 'done'), onDay(0, 'missed')]), 0, false],
    ['none while an earlier one runs', withTimes([onDay(-1, 'running'), onDay(0, 'missed')]), undefined, true],
    ['also while a later one runs', withTimes([onDay(-1, 'lost'), onDay(0, 'running')]), -1, true],
    [
      'also while one of its calls runs',
      withTimes([onDay(0, 'lost'), onDay(0, 'running', { isCall: true })]),
      0,
      false,
    ],
    ['the oldest time, also just after its tick', withTimes([onDay(0, 'missed', { time: NOW })]), 1 / 24, false],
    ['none if all are done', withTimes([onDay(0, 'done')]), undefined, false],
    ['the latest time, if the option is new', withTimes([onDay(-1, 'lost', NO_BACKLOG), onDay(0, 'missed')]), 0, false],
    ['or removed', withTimes([onDay(-1, 'lost'), onDay(0, 'missed')], { catchesUpAll: undefined }), 0, false],
    ['none after the next time, without the option', withTimes([onDay(-1, 'lost', NO_BACKLOG)]), undefined, false],
  ])('%s', (_, job, day, isEarlier) => {
    const { start } = planJob(job, { schedule: DAILY, doneBefore: 0, lagMs: 0 }, NOW);
    expect([start && dayOf(start.time), hasEarlierWork(job, T, NOW)]).toEqual([day, isEarlier]);
  });

  it('stays with a lost run after a later time has completed', () => {
    const job = withTimes([onDay(-1, 'lost'), onDay(0, 'done')]);
    const { start, earlier, settledBefore, checkAt } = planJob(job, { schedule: DAILY, doneBefore: 0, lagMs: 0 }, NOW);
    expect([earlier, settledBefore, mayStart(job, start!, false, NOW)]).toEqual([[], T - DAY, true]);
    expect(checkAt).toBeLessThan(NOW + MINUTE);
  });
});

describe('A backlog', () => {
  it('of a regular schedule is found without a search for each time', () => {
    const timeAfter = jest.fn(DAILY.timeAfter);
    findBacklogStart(timeAfter, T - 50 * DAY, T);
    expect(timeAfter).toHaveBeenCalledTimes(1 + 2 * 50);
  });

  it('does not advance for a schedule without times', () => {
    const job = withTimes([onDay(-2, 'done'), onDay(0, 'missed')]);
    expect(advanceBacklog(job, { text: DAILY.text, zone: DAILY.zone }, NOW)).toBeUndefined();
  });

  it('between two pauses is apart from the one after them', () => {
    const earlier = { earlierSince: T - HOUR, earlierUntil: T + HOUR };
    const pause = { at: T, by: 'ops', since: T + DAY + HOUR, until: T + 3 * DAY + HOUR, ...earlier };
    const now = T + 4 * DAY + HOUR;
    const { times } = reached({ ...withTimes([], { nextAt: T }), pause }, OWN, now, now);
    expect(times.map(({ time, backlog }) => [dayOf(time), backlog])).toEqual([
      [1, earlier.earlierUntil],
      [4, now],
    ]);
  });
});
