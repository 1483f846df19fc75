import { describe, expect, it } from '@jest/globals';
import { findRetry } from '../../../../lib/jobs/planning/incomplete-run.js';
import { mayStart, planJob } from '../../../../lib/jobs/planning/job-planner.js';
import { scheduleIdOf, type JobRecord, type RequestedRun } from '../../../../lib/jobs/record/job-record.js';
import { nextExecution } from '../../../../lib/jobs/record/job-transitions.js';
import { after, DAILY, DAY, entry, HOUR, JOB, MINUTE, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const ACTIVE = { schedule: DAILY, doneBefore: 0, lagMs: 0 };
const EARLIER = T - 5 * DAY;
const PAUSE = { pause: { at: NOW, by: 'operator', since: NOW } };
const WITHOUT_CATCH_UP = { schedules: [schedule({ nextAt: T + DAY, catchUpMs: undefined })] };
const retryAfter = (afterToken: number) => ({ decision: { kind: 'retry', time: T, afterToken, at: T } }) as const;
const requests = (...states: RequestedRun['state'][]) => ({
  requests: states.map((state, index) => ({ time: EARLIER + index * DAY, state, requestedAt: T, at: T, token: 0 })),
});
const plan = (job: JobRecord) => planJob(job, ACTIVE, NOW);

describe('The next start', () => {
  it('is an owed time before a request for an earlier one', () => {
    expect(plan(after([entry('lost')], requests('waiting'))).start?.time).toBe(T);
    expect(plan(after([entry('done')], requests('waiting'))).start?.time).toBe(EARLIER);
  });

  it('is no retry on a copy of the record that lacks the execution which the operator has seen', () => {
    expect(plan(after([entry('failed')], retryAfter(11))).start).toBeUndefined();
  });

  it('is refused under the lock if the record has gone back to an earlier execution', () => {
    const { start } = plan(after([entry('lost', { token: 11, executions: 2 })]));
    expect(mayStart(after([entry('lost')]), start!, false, NOW)).toBe(false);
  });

  it('is not refused because a later time is done', () => {
    const tick = { time: T, nextTime: T + DAY, schedule: DAILY };
    expect(mayStart(after([entry('done', { time: T + DAY })]), tick, false, NOW)).toBe(true);
  });

  it('is no request if the job has only a date', () => {
    const active = { ...ACTIVE, schedule: { text: 'once' } };
    expect(planJob(after([], requests('waiting')), active, NOW).start).toBeUndefined();
  });

  it('is no retry if the job runs on each instance', () => {
    expect(plan(after([entry('failed')], retryAfter(10), { kind: 'each' })).start).toBeUndefined();
  });

  it.each(['missed', 'lost'] as const)('is left to an instance that waits for the store with a %s run', (state) => {
    const { incomplete, start } = plan(after([entry(state, { aliveUntil: NOW + 1 })], WITHOUT_CATCH_UP));
    expect([incomplete?.retry, start]).toEqual(['delayed', undefined]);
  });

  it('does not repeat a lost loop before its lease has ended', () => {
    expect(plan(after([entry('lost', { aliveUntil: NOW + 1 })], {}, { kind: 'called' })).start).toBeUndefined();
  });

  it('has its own attempts for each key of a scheduled time', () => {
    const times = [entry('lost', { key: 'east', executions: 3 }), entry('lost', { key: 'west' })];
    const job = after(times, {}, { hasChangingKey: true });
    expect(times.map((each) => findRetry(job, each, NOW))).toEqual([undefined, 'catchUp']);
  });

  it('is no repetition for a job with a date, and the report promises none', () => {
    const date = schedule({ text: 'once', nextAt: undefined });
    const lost = entry('lost', { schedule: scheduleIdOf(date) });
    expect(findRetry(after([lost], { schedules: [date] }), lost, NOW)).toBeUndefined();
  });

  it.each([
    ['keeps its turn in a backlog', NOW, 'catchUp'],
    ['skips the backoff', NOW + 1, 'requested'],
  ])('for a run that an operator retries %s', (_, retryAt, reason) => {
    const failure = entry('failed', { backlog: 1, retryAt });
    expect(findRetry(after([failure], retryAfter(10)), failure, NOW)).toBe(reason);
  });

  it.each([
    ['that retry', T, 'catchUp'],
    ['no retry for a later time', T + DAY, undefined],
    ['no retry for another time', T - DAY, undefined],
  ])('after a lost retry of a final error repeats %s', (_, time, reason) => {
    const lost = entry('lost', { hasFailed: true, executions: 2, token: 11 });
    const decision = { ...retryAfter(10).decision, time };
    expect(findRetry(after([lost], { decision }), lost, NOW)).toBe(reason);
  });

  it('can be the rerun of a crashed execution without `catchUp`', () => {
    const own = { job: { ...JOB, catchUpMs: undefined }, schedule: DAILY };
    const crashed = nextExecution(after([]), own, { time: T, token: 10, key: 'billing', holder: 'a' }, T);
    const tick = { time: T, nextTime: T + DAY, schedule: DAILY };
    expect(mayStart(after([crashed], WITHOUT_CATCH_UP), tick, true, NOW)).toBe(true);
  });

  it('is not hidden by a completed run from a clock that is ahead', () => {
    const job = after([entry('running'), entry('done', { time: T + 9 * DAY })]);
    const repeat = { reason: 'catchUp', afterToken: 10 } as const;
    expect(mayStart(job, { time: T, nextTime: T + DAY, schedule: DAILY, repeat }, false, NOW)).toBe(true);
  });

  it.each<[string, JobRecord, boolean]>([
    ['a lost loop', after([entry('lost')], {}, { kind: 'called' }), true],
    ['a request', after([entry('done')], requests('waiting')), true],
    ['a request during a pause', after([entry('done')], { ...requests('waiting'), ...PAUSE }), false],
  ])('is looked for every few seconds, unless the job is paused: %s', (_, job, isSoon) => {
    expect(plan(job).checkAt < NOW + MINUTE).toBe(isSoon);
  });
});

describe('The start that is due', () => {
  const earlierRun = entry('running', { time: T - DAY });
  it.each<[string, JobRecord, number | undefined]>([
    ['a lost run', after([entry('lost')]), T],
    ['a lost run during a pause', after([entry('lost')], PAUSE), undefined],
    ['a miss while an earlier run goes on', after([earlierRun, entry('missed')]), undefined],
    ['a miss while a requested run goes on', after([entry('missed')], requests('running')), undefined],
    ['a lost run from a clock that is ahead', after([entry('lost', { time: T + DAY })]), undefined],
    ['a failure', after([entry('failed')]), undefined],
    ['a failure with a retry', after([entry('failed')], retryAfter(10)), T],
    ['an error that is repeated later', after([entry('failed', { retryAt: NOW + 1 })]), undefined],
    ['a request for an earlier time', after([entry('done')], requests('waiting')), EARLIER],
  ])('with %s', (_, job, time) => {
    expect(plan(job).due?.time).toBe(time);
  });

  it('counts from the last entry of its own time', () => {
    const call = entry('missed', { isCall: true, key: 'a', at: T + 5 });
    const times = [entry('done', { time: T - DAY, at: NOW }), entry('lost'), call];
    expect(plan(after(times, {}, { kind: 'called' })).due).toEqual({ time: T, at: T + 5 });
  });
});
