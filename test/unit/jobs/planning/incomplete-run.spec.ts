import { describe, expect, it } from '@jest/globals';
import {
  canRetryLoop,
  findIncompleteRun,
  findRequestedRun,
  hasUnreachedCalls,
  isOutOfAttempts,
  toIncompleteRun,
} from '../../../../lib/jobs/planning/incomplete-run.js';
import { planJob } from '../../../../lib/jobs/planning/job-planner.js';
import { findRestartingRun } from '../../../../lib/jobs/planning/restarting-run.js';
import {
  scheduleIdOf,
  type JobRecord,
  type RecordedSchedule,
  type RequestedRun,
} from '../../../../lib/jobs/record/job-record.js';
import type { TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { blocked } from '../../../../lib/jobs/record/job-transitions.js';
import { after, DAILY, DAY, entry, HOUR, MINUTE, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const EARLIER = T - 5 * DAY;
const OBSTACLE = { obstacle: { time: T, at: T + MINUTE, reason: 'hanging' } } as const;
const WITHOUT_CATCH_UP = { schedules: [schedule({ nextAt: T + DAY, catchUpMs: undefined })] };
const ACTIVE = { schedule: DAILY, doneBefore: 0, lagMs: 0 };
const retryAfter = (afterToken: number) => ({ decision: { kind: 'retry', time: T, afterToken, at: T } }) as const;
const requests = (...states: RequestedRun['state'][]) => ({
  requests: states.map((state, index) => ({ time: EARLIER + index * DAY, state, requestedAt: T, at: T, token: 0 })),
});
const plan = (job: JobRecord) => planJob(job, ACTIVE, NOW);

describe('The report of an owed time', () => {
  it.each<[string, JobRecord, string | undefined]>([
    ['a start that does not come', after([entry('lost')], OBSTACLE), 'hanging'],
    ['a later attempt', after([entry('lost', { at: NOW })], OBSTACLE), undefined],
    ['an earlier time', after([entry('lost')], { obstacle: { ...OBSTACLE.obstacle, time: T - DAY } }), undefined],
    ['a later time', after([entry('lost')], { obstacle: { ...OBSTACLE.obstacle, time: T + DAY } }), undefined],
    ['a run that nothing repeats', after([entry('failed')], OBSTACLE), undefined],
  ])('has an obstacle only while a start is due: %s', (_, job, blockedBy) => {
    expect(findIncompleteRun(job, NOW)?.blockedBy).toBe(blockedBy);
  });

  it.each<[string, Partial<JobRecord>, true | undefined]>([
    ['no retry is requested', WITHOUT_CATCH_UP, true],
    ['no run has succeeded yet', { ...WITHOUT_CATCH_UP, success: undefined }, undefined],
    ['the job has `catchUp`', {}, undefined],
    ['an operator asks for it', { ...WITHOUT_CATCH_UP, ...retryAfter(0) }, undefined],
    ['that retry does not start', { ...WITHOUT_CATCH_UP, ...retryAfter(0), ...OBSTACLE }, undefined],
  ])('calls a skipped time harmless only if nothing has to run it: %s', (_, changes, harmless) => {
    const job = after([entry('skipped', { catchUpUntil: NOW })], { success: { at: NOW }, ...changes });
    expect(findIncompleteRun(job, NOW)?.harmless).toBe(harmless);
  });

  it('names a run that shutdowns keep interrupting, and no other run that waits', () => {
    const restarting = (state: TimeEntry['state'], time: number) =>
      entry(state, { time, executions: 10, handovers: 10 });
    expect(findRestartingRun(after([restarting('lost', T)]), NOW)).toMatchObject({ attempts: 10, retry: 'catchUp' });
    expect(findRestartingRun(after([restarting('done', T - DAY), entry('lost')]), NOW)).toBeUndefined();
  });

  it.each<[string, JobRecord, boolean]>([
    ['all attempts are lost', after([entry('lost', { executions: 3 })]), true],
    ['attempts are left', after([entry('lost')]), false],
    ['the error is final', after([entry('failed', { executions: 3 })]), false],
    ['the job has no `catchUp`', after([entry('lost', { executions: 3 })], WITHOUT_CATCH_UP), false],
  ])('blames `attempts` only if more of them would help: %s', (_, job, isBlamed) => {
    expect(isOutOfAttempts(job, job.times[0]!, NOW)).toBe(isBlamed);
  });

  it('has a lost request as lost', () => {
    expect(findRequestedRun(after([], requests('lost')))).toMatchObject({ result: 'lost', attempts: 1 });
  });

  it('has a waiting request with its retry', () => {
    expect(findRequestedRun(after([], requests('waiting')))).toMatchObject({ result: 'missed', retry: 'requested' });
  });

  it('has a failed request before a waiting one, and no running one', () => {
    expect(findRequestedRun(after([], requests('waiting', 'failed')))?.result).toBe('failed');
    expect(findRequestedRun(after([], requests('running')))).toBeUndefined();
  });

  it('shows an obstacle to a run that a clock that is ahead has recorded', () => {
    const lost = entry('lost', { at: NOW + 1000 });
    expect(findIncompleteRun(blocked(after([lost]), lost, 'hanging', NOW), NOW)?.blockedBy).toBe('hanging');
  });
});

describe('A retry of a loop', () => {
  const loop = (times: TimeEntry[], changes: Partial<JobRecord> = {}) => after(times, changes, { kind: 'called' });
  const failedCall = (executions: number, time = T) => entry('failed', { isCall: true, key: 'a', executions, time });
  const withSchedule = (changes: Partial<RecordedSchedule>) => {
    const current = schedule({ ...changes, nextAt: T + DAY });
    return loop([entry('failed', { schedule: scheduleIdOf(current) })], { schedules: [current] });
  };

  it.each<[string, JobRecord, boolean]>([
    ['within `catchUp`', loop([entry('failed')]), true],
    ['beside an expired time', loop([entry('done', { time: T - DAY, catchUpUntil: T }), entry('failed')]), true],
    ['after `catchUp`', loop([entry('failed', { catchUpUntil: NOW })]), false],
    ['for a time from before `catchUp`', loop([entry('failed', { catchUpUntil: undefined })]), false],
    ['if only a later call is within it', loop([entry('failed', { catchUpUntil: NOW }), failedCall(1)]), false],
    ['if `catchUp` has been removed', loop([entry('failed')], WITHOUT_CATCH_UP), false],
    ['for another schedule', loop([entry('failed', { schedule: 'other' })]), false],
    ['for a date', withSchedule({ text: 'once' }), false],
    ['for an interval', withSchedule({ isInterval: true }), false],
    ['for a job that is no loop', after([entry('failed')], {}, { kind: 'each' }), false],
  ])('is possible only while marks protect the completed calls: %s', (_, job, isPossible) => {
    expect(canRetryLoop(job, T, NOW)).toBe(isPossible);
  });

  it('starts the next execution of the loop, but not after the next scheduled time', () => {
    const job = loop([entry('done', { executions: 2 }), failedCall(1)], retryAfter(2));
    expect(plan(job).start?.repeat?.loop?.execution).toBe(3);
    expect(planJob(job, ACTIVE, T + DAY).start).toBeUndefined();
  });

  it('starts only once for each decision', () => {
    expect(plan(loop([entry('failed', { executions: 2 })], retryAfter(1))).start).toBeUndefined();
  });

  it('is not advised without `catchUp`', () => {
    expect(findIncompleteRun(loop([entry('failed')], WITHOUT_CATCH_UP), NOW)?.resolveOnly).toBe(true);
  });

  it.each([T - DAY, T + DAY])('is not started by the decision about another time (%d)', (time) => {
    const decision = { ...retryAfter(1).decision, time };
    expect(plan(loop([entry('failed')], { decision })).start).toBeUndefined();
  });

  it('is looked for every few seconds only if it is possible', () => {
    expect(plan(loop([entry('failed')])).checkAt).toBeLessThan(NOW + MINUTE);
    expect(plan(loop([entry('failed')], WITHOUT_CATCH_UP)).checkAt).toBeGreaterThan(NOW + MINUTE);
  });

  it('is not advised again if it has not come to the failed call', () => {
    const job = loop([entry('done', { executions: 2 }), failedCall(1)], retryAfter(1));
    expect(findIncompleteRun(job, NOW)?.resolveOnly).toBe(true);
  });

  it('is not advised for an earlier time', () => {
    const job = loop([entry('failed', { time: T - DAY }), entry('failed')]);
    expect(job.times.map((each) => toIncompleteRun(job, each, NOW)?.resolveOnly)).toEqual([true, undefined]);
  });

  const retried = entry('done', { executions: 2 });
  const { decision } = retryAfter(1);
  it.each<[string, TimeEntry[], NonNullable<JobRecord['decision']>, boolean]>([
    ['a failure is left', [retried, failedCall(1)], decision, true],
    ['also beside another time', [failedCall(2, T - DAY), retried, failedCall(1)], decision, true],
    ['it has failed again', [retried, failedCall(2)], decision, false],
    ['the retry has not started', [entry('done'), failedCall(1)], decision, false],
    ['nothing is left', [retried], decision, false],
    ['`catchUp` has followed', [entry('done', { executions: 3 }), failedCall(1)], decision, false],
    ['it was for another time', [retried, failedCall(1)], { ...decision, time: T - DAY }, false],
    ['the run was resolved', [retried, failedCall(1)], { ...decision, kind: 'resolved' }, false],
    ['the loop has no entry', [failedCall(1)], decision, false],
  ])('has left out calls only if it has not come to a failure: %s', (_, times, decision, isLeftOut) => {
    expect(hasUnreachedCalls(loop(times, { decision }), T)).toBe(isLeftOut);
  });
});
