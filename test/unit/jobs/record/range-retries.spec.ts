import { describe, expect, it } from '@jest/globals';
import { findRetry } from '../../../../lib/jobs/planning/incomplete-run.js';
import { MOST_REQUESTS, scheduleIdOf, type RangeRetry } from '../../../../lib/jobs/record/job-record.js';
import { withOutcomes } from '../../../../lib/jobs/record/outcome-transitions.js';
import {
  delayedRunEnded,
  findRangeRetriesUnderWay,
  findRemainingSpans,
  rangeRetryRunEnded,
  rangeRetryRunStarted,
} from '../../../../lib/jobs/record/range-retries.js';
import { findRequest, requested, requestEnded } from '../../../../lib/jobs/record/requested-runs.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { after, DAILY, DAY, EAST, entry, HOUR, T } from '../record-fixtures.js';

const day = (count: number) => T + count * DAY;
const NOW = T + HOUR;
const RETRY: RangeRetry = { first: day(-30), last: day(-5), schedule: scheduleIdOf(DAILY), requestedAt: T - HOUR };

describe('The retry of a range', () => {
  it.each<[string, Partial<RangeRetry>, string | undefined]>([
    ['starts a regular run that was missed during it', {}, 'requested'],
    ['starts no run that was missed before it', { requestedAt: T + 1 }, undefined],
    ['starts no run that was missed after it', { endedAt: T - 1 }, undefined],
    ['starts no run of another schedule', { schedule: scheduleIdOf(EAST) }, undefined],
  ])('%s', (_, changes, retry) => {
    const missed = entry('missed', { catchUpUntil: undefined });
    expect(findRetry(after([missed], { rangeRetries: [{ ...RETRY, ...changes }] }), missed, NOW)).toBe(retry);
  });

  it.each([
    ['for which no instance was running', [entry('missed', { cause: 'absent' })]],
    ['that an outage has prevented', [entry('missed', { cause: 'unavailable' })]],
    ['that is not the latest one', [entry('missed'), entry('done', { time: day(1) })]],
  ])('starts no regular run %s', (_, entries) => {
    const times = entries.map((each) => ({ ...each, catchUpUntil: undefined }));
    expect(findRetry(after(times, { rangeRetries: [RETRY] }), times[0]!, day(1) + HOUR)).toBeUndefined();
  });

  it('leaves out the times of another schedule in its range', () => {
    const time = day(-7) - HOUR;
    const job = withOutcomes(after([]), [{ ...spanAt(time), outcome: 'missed', schedule: scheduleIdOf(EAST) }], NOW);
    expect(findRemainingSpans(job, RETRY)).toEqual([]);
  });

  it.each([
    ['one of its runs has succeeded', day(-7), 'done', T],
    ['a run in its range had failed before its request', day(-7), 'failed', T - 2 * HOUR],
    ['a run outside of its range has failed', day(-2), 'failed', T],
  ] as const)('goes on if %s', (_, time, state, at) => {
    const requests = [{ time, state, at, requestedAt: at, token: 7 }];
    expect(findRangeRetriesUnderWay(after([], { requests, rangeRetries: [RETRY] }))).toEqual([RETRY]);
  });

  it.each([
    [
      'takes over a regular time that has passed during its run',
      day(-7),
      T - HOUR,
      { delayedFrom: T, delayedUntil: T },
    ],
    ['takes over nothing after a run between two regular times', day(-7), T + 1, {}],
    ['takes over nothing after a run outside of its range', day(-2), T - HOUR, {}],
  ])('%s', (_, time, at, delayed) => {
    const run = { time, at, requestedAt: at, state: 'running', token: 7 } as const;
    const { rangeRetries } = rangeRetryRunEnded(after([], { rangeRetries: [RETRY] }), run, DAILY, NOW);
    expect(rangeRetries).toEqual([{ ...RETRY, ...delayed }]);
  });

  it.each([
    ['takes over the regular time that a delayed run has displaced', 'done', T],
    ['does not take it over across a downtime, whose runs nobody has asked for', 'missed', day(-2)],
  ] as const)('%s', (_, outcome, delayedUntil) => {
    const retry = { ...RETRY, delayedFrom: day(-2), delayedUntil: day(-2) };
    const between = { ...spanAt(day(-1)), outcome, schedule: RETRY.schedule };
    const job = withOutcomes(after([], { rangeRetries: [retry] }), [between], NOW);
    const { rangeRetries } = delayedRunEnded(job, { time: day(-2), at: T - HOUR }, DAILY, NOW);
    expect(rangeRetries).toEqual([{ ...retry, delayedUntil }]);
  });

  it.each([
    ['missed', true],
    ['skipped', true],
    ['lost', false],
    ['failed', false],
  ] as const)('takes over a delayed time only if its run has not started (%s)', (outcome, isTakenOver) => {
    const span = { first: day(-1), last: day(-1) };
    const job = withOutcomes(after([]), [{ ...span, outcome, schedule: RETRY.schedule }], NOW);
    const remaining = findRemainingSpans(job, { ...RETRY, delayedFrom: span.first, delayedUntil: span.last });
    expect(remaining).toMatchObject(isTakenOver ? [span] : []);
  });

  it.each(['failed', 'lost'] as const)(
    'does not repeat a run that was under way at its request, and is %s',
    (state) => {
      const request = {
        time: day(-7),
        requestedAt: T - 3 * HOUR,
        state: 'running',
        at: T - 2 * HOUR,
        token: 7,
      } as const;
      const job = after([], { requests: [request], rangeRetries: [RETRY] });
      expect(findRangeRetriesUnderWay(job)).toEqual([RETRY]);
      expect(findRangeRetriesUnderWay(requestEnded(job, request, state, NOW))).toEqual([]);
    },
  );

  it('keeps the waiting request of an operator, however many runs it has', () => {
    let job = requested(after([], { rangeRetries: [RETRY] }), day(-2), NOW);
    for (let index = 0; index <= MOST_REQUESTS; index++) {
      const time = day(index - 30);
      job = rangeRetryRunStarted(job, { time, token: index + 1, key: 'billing', holder: 'a' }, NOW);
      job = requestEnded(job, findRequest(job, time)!, 'done', NOW);
    }
    expect(findRequest(job, day(-2))?.state).toBe('waiting');
  });
});
