import { describe, expect, it } from '@jest/globals';
import { planJob } from '../../../../lib/jobs/planning/job-planner.js';
import {
  MOST_REQUESTS,
  scheduleIdOf,
  type JobRecord,
  type RequestedRun,
} from '../../../../lib/jobs/record/job-record.js';
import { withCompletedTimes } from '../../../../lib/jobs/record/outcome-transitions.js';
import type { Outcome } from '../../../../lib/jobs/record/outcomes.js';
import { findNotDoneSpans, outcomeOf } from '../../../../lib/jobs/record/past-runs.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { after, DAILY, DAY, entry, HOUR, record, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const request = (state: RequestedRun['state'], time = T, requestedAt = NOW): RequestedRun => ({
  time,
  state,
  requestedAt,
  at: requestedAt,
  token: 7,
});

// `--if-incomplete` leaves out a time that is done, refuses one that is unknown, and starts the others.
describe('The outcome of a time', () => {
  const outcomes = { keptFrom: 0, spans: [{ ...spanAt(T), outcome: 'done' }] } as const;
  const [eu, us] = [entry('done', { key: 'eu' }), entry('failed', { key: 'us' })];
  const withKeys = (times: JobRecord['times'], ...requests: RequestedRun[]) =>
    after([...times], { outcomes, requests }, { hasChangingKey: true });

  it.each<[Outcome, string, JobRecord]>([
    ['done', 'the runs of all keys are done', withKeys([eu, entry('done', { key: 'us' })])],
    ['done', 'its completion is stored beside the entry of a failure', withKeys([us])],
    ['failed', 'the run of one key has failed', withKeys([eu, us])],
    ['done', 'a retry has completed that run', withKeys([eu, us], request('done'))],
    ['failed', 'the retry of that run has failed', withKeys([eu, us], request('failed'))],
    ['failed', 'a retry has completed only another time', withKeys([eu, us], request('done', T - DAY))],
    ['done', 'only a request has completed it', after([], { requests: [request('done')] })],
    ['missed', 'no instance has come to it yet', record()],
    ['unknown', 'an instance has passed it without a trace', after([])],
    ['unknown', 'a run for it has left no trace', record({ schedules: [schedule({ lastRun: T })] })],
  ])('is %s if %s', (outcome, _, job) => {
    expect(outcomeOf(job, T)).toBe(outcome);
  });

  it.each(['done', 'resolved'] as const)('is %s for the planner too, although its entry is lost', (outcome) => {
    const job = after([entry('lost')], { outcomes: { keptFrom: 0, spans: [{ ...spanAt(T), outcome }] } });
    const { start, incomplete } = planJob(job, { schedule: DAILY, doneBefore: 0, lagMs: 0 }, NOW);
    expect([outcomeOf(job, T), start, incomplete, findNotDoneSpans(job)]).toEqual([outcome, undefined, undefined, []]);
  });

  it('is unknown in a summary of runs that were given up', () => {
    const span = { first: T - 5 * DAY, last: T - DAY, schedule: scheduleIdOf(DAILY), executions: 1 };
    const job = record({ ledger: { open: [{ ...span, result: 'failed', isSummary: true }], closed: [] } });
    expect(outcomeOf(job, T - 2 * DAY)).toBe('unknown');
  });

  it('is resolved if an operator has resolved the retry of the run with one key', () => {
    const job = { ...withKeys([eu, us], request('resolved')), outcomes: undefined };
    expect(outcomeOf(merge(job, [], NOW), T)).toBe('resolved');
  });

  it('is unknown between the completed times of another schedule, unless no schedule has it', () => {
    const [midnight, noon] = [schedule({ text: '0 0 * * *' }), schedule({ text: '0 12 * * *' })];
    const done = { first: T - DAY, last: T, outcome: 'done', scope: scheduleIdOf(midnight) } as const;
    const job = record({ schedules: [midnight, noon], outcomes: { keptFrom: 0, spans: [done] } });
    expect([outcomeOf(job, T - 12 * HOUR), outcomeOf(job, T - HOUR)]).toEqual(['unknown', 'empty']);
  });

  it.each([
    ['paused', MOST_REQUESTS - 1],
    ['unknown', MOST_REQUESTS],
  ])('in a pause is %s after %i requests, because a dropped one may have completed it', (outcome, count) => {
    const pause = { at: T - HOUR, since: T - DAY - HOUR, until: T - HOUR, by: 'operator' };
    const requests = Array.from({ length: count }, (_, index) => request('done', T - (index + 2) * DAY, T + index));
    expect(outcomeOf(merge(after([], { pause, requests }), [], NOW), T - DAY)).toBe(outcome);
  });
});

describe('The list of the times that are not done', () => {
  const ownSchedule = scheduleIdOf(DAILY);

  it.each(['failed', 'lost'] as const)('keeps a time whose run on request is %s', (outcome) => {
    const job = merge(after([], { requests: [request(outcome)] }), [], NOW);
    expect(findNotDoneSpans({ ...job, requests: [] })).toMatchObject([{ first: T, outcome, schedule: ownSchedule }]);
  });

  it('keeps a run that has failed in a pause', () => {
    const pause = { at: T - HOUR, since: T - HOUR, by: 'operator' };
    expect(findNotDoneSpans(after([entry('failed')], { pause }))).toMatchObject([{ first: T, outcome: 'failed' }]);
  });

  it('calls a run unknown whose entry is dropped before its end, because it can still succeed', () => {
    const later = Array.from({ length: 30 }, (_, index) => entry('done', { time: T + (index + 1) * DAY }));
    const job = merge(after([entry('running'), ...later]), [], T + 31 * DAY);
    expect(findNotDoneSpans(job)).toMatchObject([{ first: T, outcome: 'unknown' }]);
  });

  it.each([
    ['drops a failed time with one key', 'failed', undefined, 'done'],
    ['drops a missed time with several keys', 'missed', T, 'done'],
    ['keeps a failed time with several keys', 'failed', T, 'failed'],
    ['keeps a lost time with several keys', 'lost', T, 'lost'],
  ] as const)('%s if the history has a success for it', (_, outcome, severalKeysUntil, expected) => {
    const spans = [
      { ...spanAt(T - 2 * DAY), outcome: 'failed', schedule: ownSchedule },
      { ...spanAt(T), outcome, schedule: ownSchedule },
    ] as const;
    const job = after([], { outcomes: { keptFrom: 0, spans, severalKeysUntil } });
    expect(outcomeOf(withCompletedTimes(job, [T], NOW), T)).toBe(expected);
  });
});
