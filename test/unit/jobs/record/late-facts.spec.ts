import { describe, expect, it } from '@jest/globals';
import { findGivenUpRuns } from '../../../../lib/jobs/planning/given-up-runs.js';
import { findIncompleteRun } from '../../../../lib/jobs/planning/incomplete-run.js';
import {
  findTime,
  isClosed,
  MOST_REQUESTS,
  scheduleIdOf,
  type RequestedRun,
} from '../../../../lib/jobs/record/job-record.js';
import { blocked, delayed, forgotten, marked, withEntry } from '../../../../lib/jobs/record/job-transitions.js';
import { presumed, reached } from '../../../../lib/jobs/record/registration.js';
import { failureRepeated, loopHandedOver } from '../../../../lib/jobs/record/loop-transitions.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { withStoredSpelling } from '../../../../lib/jobs/record/schedule-states.js';
import { findDisplacedRequest, requested, requestEnded } from '../../../../lib/jobs/record/requested-runs.js';
import { findRunningSince, longestDurationOf, measured } from '../../../../lib/jobs/record/run-durations.js';
import { isLostExecution, type TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { after, DAILY, DAY, entry, HOUR, OWN, record, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;

describe('The record of a job', () => {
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

  it('shows an obstacle to a run that a clock that is ahead has recorded', () => {
    const lost = entry('lost', { at: NOW + 1000 });
    expect(findIncompleteRun(blocked(after([lost]), lost, 'hanging', NOW), NOW)?.blockedBy).toBe('hanging');
  });

  it('remembers a long run for a month of daily runs, and forgets it within two', () => {
    const longestAfter = (runs: number) => {
      let job = measured(after([]), HOUR, NOW);
      for (let run = 0; run < runs; run++) job = measured(job, 1000, NOW);
      return longestDurationOf(job);
    };
    expect([1, 31, 62].map(longestAfter)).toEqual([HOUR, HOUR, 1000]);
  });

  it('gives no further attempt to a loop for the hand-over of an earlier execution', () => {
    const job = after([entry('running', { executions: 2 })], {}, { kind: 'called' });
    const handOver = (execution: number) => loopHandedOver(job, { own: OWN, time: T, execution }, NOW).times;
    expect(handOver(1)).toMatchObject([{ handovers: 0 }]);
    expect(handOver(2)).toMatchObject([{ handovers: 1 }]);
  });

  it.each([
    ['done', true],
    ['failed', undefined],
  ] as const)('resolves an abandoned run only if its retry has succeeded (%s)', (state, isResolved) => {
    const time = T - 5 * DAY;
    const request = { time, requestedAt: T, state: 'running', at: T, token: 7 } as const;
    const job = after([], { requests: [request], abandoned: { at: time, time, state: 'failed', executions: 1 } });
    expect(requestEnded(job, request, state, NOW).abandoned?.isResolved).toBe(isResolved);
  });

  it.each([
    ['has had the last run', { lastRun: T - 2 * DAY }, { lastRun: T - DAY, since: T - 2 * DAY }],
    ['has had the only run', {}, { lastRun: T - DAY, since: T - 2 * DAY }],
    ['was registered first, before any run', {}, { since: T - 20 * DAY }],
  ])('continues the one of two spellings of a schedule that %s', (_, ownChanges, otherChanges) => {
    const own = { ...DAILY, read: () => ({ timeAfter: DAILY.timeAfter, hasSameTimes: true }) };
    const schedules = [schedule(ownChanges), schedule({ text: 'midnight', ...otherChanges })];
    expect(withStoredSpelling(record({ schedules }), own).text).toBe('midnight');
    expect(withStoredSpelling(record({ schedules: schedules.toReversed() }), own).text).toBe('midnight');
  });

  it('shows a missed time without any instance, also beside a schedule that is off', () => {
    const off = schedule({ text: 'hourly', seenAt: T - 2 * DAY, nextAt: undefined, isOff: true });
    expect(presumed(record({ schedules: [schedule(), off] }), NOW).times).toMatchObject([{ time: T, state: 'missed' }]);
  });

  it('has the same order of simultaneous requests on all instances', () => {
    const requestFor = (time: number) =>
      record({ requests: [{ time, requestedAt: T, state: 'waiting', at: T, token: 0 }] });
    const [earlier, later] = [requestFor(T - 2 * DAY), requestFor(T - DAY)];
    const expected = [...earlier.requests!, ...later.requests!];
    expect(merge(later, [earlier], NOW).requests).toEqual(expected);
    expect(merge(earlier, [later], NOW).requests).toEqual(expected);
  });

  it('counts a retry only for the call that has failed', () => {
    const job = after([entry('failed', { isCall: true, key: 'a' })], {}, { kind: 'called' });
    const repeat = (key: string) => failureRepeated(job, { own: OWN, time: T, execution: 2 }, key, NOW).times;
    expect(repeat('a')).toMatchObject([{ key: 'a', executions: 2 }]);
    expect(repeat('b')).toMatchObject([{ key: 'a', executions: 1 }]);
  });

  it('counts a running loop as lost unless it has a lease', () => {
    const isLost = (aliveUntil: number | undefined) => {
      const [loop] = after([entry('running', { aliveUntil })], {}, { kind: 'called' }).times;
      return isLostExecution(loop!, new Set(), NOW);
    };
    expect([undefined, NOW, NOW + 1].map(isLost)).toEqual([true, true, false]);
  });

  it('keeps the run of one key while another key has had more attempts', () => {
    const times = [entry('lost', { key: 'east', executions: 2 }), entry('lost', { key: 'west', at: T + 1 })];
    expect(merge(after(times, {}, { hasChangingKey: true }), [], NOW).times).toEqual(times);
  });

  it('does not close a run that ends after the removal of the job', () => {
    const job = after([entry('failed', { at: NOW })], {
      forgottenAt: T + 1,
      ledger: { open: [], closed: [{ first: 0, last: T + 1 }] },
    });
    expect(isClosed(job, T)).toBe(false);
  });

  it('keeps a job off that is reached by a tick after a pause', () => {
    const pause = { at: NOW, by: 'operator', since: T - HOUR, until: NOW };
    const job = record({ schedules: [schedule({ isOff: true, nextAt: undefined })], pause });
    expect(reached(job, OWN, T + DAY, T + DAY).schedules).toMatchObject([{ isOff: true }]);
  });

  it('does not count an ended run as lost when its lock or its lease ends', () => {
    const ended = [entry('failed'), ...after([entry('done')], {}, { kind: 'called' }).times];
    expect(ended.map((each) => isLostExecution(each, new Set([10]), NOW))).toEqual([false, false]);
  });

  it('offers no retry for a summary of runs, because it includes completed ones', () => {
    const span = { first: T - 5 * DAY, last: T - DAY, schedule: scheduleIdOf(DAILY), executions: 1 };
    const job = record({ ledger: { open: [{ ...span, result: 'failed', isSummary: true }], closed: [] } });
    expect(findGivenUpRuns(job, NOW)).toMatchObject([{ range: { includesCompleted: true }, resolveOnly: true }]);
  });
});

describe('A request for an earlier time', () => {
  const requestFor = (day: number, state: RequestedRun['state'] = 'failed') =>
    ({ time: T - day * DAY, requestedAt: NOW - day, state, at: T, token: 0 }) as const;

  it('replaces the last one for its time, also from a clock that is behind', () => {
    const job = after([], { requests: [requestFor(5)] });
    expect(requested(job, T - 5 * DAY, NOW - 1000).requests).toMatchObject([{ state: 'waiting' }]);
  });

  it('counts after the removal of the job', () => {
    expect(requested(forgotten(after([]), NOW), T - DAY, NOW).requests).toMatchObject([{ state: 'waiting' }]);
  });

  it('displaces none while the record has room', () => {
    expect(findDisplacedRequest(after([], { requests: [requestFor(1)] }), T - 2 * DAY)).toBeUndefined();
  });

  it('would displace only an open request for another time', () => {
    const others = Array.from({ length: MOST_REQUESTS - 1 }, (_, index) => requestFor(index + 1));
    const displaced = (oldest: RequestedRun, day: number) =>
      findDisplacedRequest(after([], { requests: [oldest, ...others] }), T - day * DAY);
    expect(displaced(requestFor(20), 30)).toEqual(requestFor(20));
    expect(displaced(requestFor(20), 1)).toBeUndefined();
    expect(displaced(requestFor(20, 'done'), 30)).toBeUndefined();
  });

  it('resolves only the abandoned run for its own time', () => {
    const job = after([], { abandoned: { at: T - DAY, time: T - DAY, state: 'failed', executions: 1 } });
    const isResolved = (day: number) => requestEnded(job, requestFor(day), 'resolved', NOW).abandoned!.isResolved;
    expect([0, 1, 2].map(isResolved)).toEqual([undefined, true, undefined]);
  });

  it('counts for how long the job has been running', () => {
    const job = after([entry('running', { at: NOW })]);
    expect(findRunningSince(job)).toBe(NOW);
    expect(findRunningSince({ ...job, requests: [requestFor(1, 'running')] })).toBe(T);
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
