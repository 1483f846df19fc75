import { describe, expect, it } from '@jest/globals';
import { withGivenUpRuns } from '../../../../lib/jobs/planning/given-up-runs.js';
import { hasEarlierWork, isHeldBack, planJob } from '../../../../lib/jobs/planning/job-planner.js';
import {
  isInPause,
  isSuspended,
  scheduleIdOf,
  type JobRecord,
  type Pause,
} from '../../../../lib/jobs/record/job-record.js';
import { paused, resumed } from '../../../../lib/jobs/record/job-transitions.js';
import { reached } from '../../../../lib/jobs/record/registration.js';
import { encodeRecord } from '../../../../lib/jobs/storage/record-format.js';
import { readRecord } from '../../../../lib/jobs/storage/stored-jobs.js';
import { after, DAILY, DAY, days, entry, HOUR, OWN, record, schedule, T } from '../record-fixtures.js';

const NOW = T + 5 * DAY + HOUR;
const OPEN: Pause = { at: T + HOUR, by: 'ops', since: T + HOUR };
const ENDED: Pause = { ...OPEN, until: T + 3 * DAY + HOUR };

describe('A pause', () => {
  it.each<[string, Pause | undefined, number, boolean, boolean]>([
    ['that does not exist', undefined, T, false, false],
    ['before its start', OPEN, OPEN.since - 1, false, true],
    ['at its start', OPEN, OPEN.since, true, true],
    ['that has ended, before its start', ENDED, OPEN.since - 1, false, false],
    ['that has ended, before its end', ENDED, ENDED.until! - 1, true, true],
    ['that has ended, at its end', ENDED, ENDED.until!, false, false],
  ])('%s', (_, pause, time, isInside, isHeld) => {
    expect([isInPause(record({ pause }), time), isHeldBack(record({ pause }), time)]).toEqual([isInside, isHeld]);
  });

  it.each<[string, Pause, number, boolean]>([
    ['while it lasts', OPEN, NOW, true],
    ['that was registered before its end', ENDED, ENDED.until! - 1, true],
    ['but not a later one', ENDED, ENDED.until!, false],
  ])('suspends a schedule %s', (_, pause, since, expected) => {
    expect(isSuspended(record({ pause }), schedule({ since }))).toBe(expected);
  });

  it.each<[string, Pause, string[], number, number]>([
    ['leaves only the times before it', OPEN, ['0 missed'], T + DAY, schedule().since],
    ['and after it, where the schedule is registered again', ENDED, ['0 missed', '5 missed'], T + 6 * DAY, NOW],
  ])('%s', (_, pause, expected, nextAt, since) => {
    const next = reached(record({ pause }), OWN, NOW, NOW);
    expect([days(next), next.schedules[0]]).toMatchObject([expected, { nextAt, since }]);
  });

  it('begins and ends once', () => {
    const first = paused(record(), 'ops', T);
    expect(paused(first, 'other', NOW).pause).toMatchObject({ by: 'ops', since: T });
    expect(resumed(resumed(first, T + DAY), NOW).pause).toMatchObject({ since: T, until: T + DAY });
    expect(resumed(record(), NOW).pause).toBeUndefined();
  });

  it('keeps an earlier run from being repeated until its end', () => {
    const start = (pause: Pause) =>
      planJob(after([entry('lost')], { pause }), { schedule: DAILY, doneBefore: 0, lagMs: 0 }, T + 3 * HOUR).start
        ?.time;
    expect([start(OPEN), start({ ...OPEN, until: T + 2 * HOUR })]).toEqual([undefined, T]);
  });

  it('gives up a run that began early for a time in it, so that later times do not wait for that run', () => {
    const before = record({
      pause: { at: T + HOUR, by: 'ops', since: T - 1, until: T + HOUR },
      schedules: [schedule({ since: T + HOUR, seenAt: T + HOUR, nextAt: T + DAY, catchesUpAll: true })],
      times: [entry('lost', { backlog: schedule().since })],
    });
    expect(hasEarlierWork(before, T + DAY, T + DAY)).toBe(false);
    expect(withGivenUpRuns(before, DAILY, T + DAY).ledger?.open).toMatchObject([{ first: T, last: T, result: 'lost' }]);
  });

  it('keeps a job off that is reached by a tick after a pause', () => {
    const pause = { at: NOW, by: 'operator', since: T - HOUR, until: NOW };
    const job = record({ schedules: [schedule({ isOff: true, nextAt: undefined })], pause });
    expect(reached(job, OWN, T + DAY, T + DAY).schedules).toMatchObject([{ isOff: true }]);
  });
});

describe('A pause that follows another one', () => {
  const pauseAgain = (before: JobRecord, since: number, until: number) => resumed(paused(before, 'ops', since), until);
  const waiting = record({ pause: ENDED, schedules: [schedule({ nextAt: T + DAY, catchesUpAll: true })] });

  it.each<[string, number, string[]]>([
    ['at once', ENDED.until! + 1, []],
    ['after a time without an instance', T + 4 * DAY + HOUR, ['4 missed']],
  ])('%s leaves the times of both out', (_, since, expected) => {
    expect(days(reached(pauseAgain(waiting, since, NOW), OWN, NOW, NOW))).toEqual(expected);
  });

  it('leaves the times of three pauses out', () => {
    const twice = pauseAgain(waiting, ENDED.until! + 1, T + 4 * DAY + HOUR);
    expect(days(reached(pauseAgain(twice, T + 4 * DAY + HOUR + 1, NOW), OWN, NOW, NOW))).toEqual([]);
  });

  it('counts the time between both once, while the second one lasts', () => {
    const seen = reached(paused(waiting, 'ops', T + 4 * DAY + HOUR), OWN, NOW, NOW);
    const next = reached(resumed(seen, NOW + 1), OWN, NOW + 2, NOW + 2);
    expect([days(next), next.schedules[0]!.nextAt]).toEqual([['4 missed'], T + 6 * DAY]);
  });

  it('holds back a delayed tick for a time in the first one', () => {
    const seen = reached(waiting, OWN, ENDED.until!, ENDED.until!);
    const twice = pauseAgain(seen, NOW, NOW + 1);
    expect([T + 3 * DAY, T + 4 * DAY].map((time) => isHeldBack(twice, time))).toEqual([true, false]);
  });

  it('keeps the time between two pauses whose ends an instance has seen', () => {
    const twice = reached(pauseAgain(waiting, T + 4 * DAY + HOUR, NOW), OWN, NOW, NOW);
    expect(isInPause(paused(twice, 'ops', NOW + 1), T + 4 * DAY)).toBe(false);
  });

  it('is stored with the earlier one', () => {
    const before = paused(waiting, 'ops', NOW);
    expect(readRecord(encodeRecord(before), NOW)!.pause).toEqual(before.pause);
  });
});

describe('A pause within a range that was given up', () => {
  const range = { first: T, last: T + 2 * DAY, count: 3 };

  function openRangesAfter(since: number, until: number) {
    const open = [{ ...range, schedule: scheduleIdOf(DAILY), result: 'missed', executions: 0 } as const];
    const stored = record({ ledger: { open, closed: [] }, pause: { at: until, by: 'ops', since, until } });
    return withGivenUpRuns(stored, DAILY, NOW).ledger!.open;
  }

  it('takes its times out of the range, which an instance has entered before it knew the pause', () => {
    expect(openRangesAfter(T + HOUR, T + DAY + HOUR)).toMatchObject([
      { first: T, last: T, count: 1 },
      { first: T + 2 * DAY, last: T + 2 * DAY, count: 1 },
    ]);
  });

  it('leaves the range whole if it has no scheduled time', () => {
    expect(openRangesAfter(T + HOUR, T + 2 * HOUR)).toMatchObject([range]);
  });
});
