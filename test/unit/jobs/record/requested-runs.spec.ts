import { describe, expect, it } from '@jest/globals';
import { MOST_REQUESTS, type RequestedRun } from '../../../../lib/jobs/record/job-record.js';
import { forgotten } from '../../../../lib/jobs/record/job-transitions.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import {
  findDisplacedRequest,
  findRunningTimes,
  isFailedExtraRun,
  requested,
} from '../../../../lib/jobs/record/requested-runs.js';
import { findRunningSince } from '../../../../lib/jobs/record/run-durations.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { after, DAY, entry, HOUR, record, T } from '../record-fixtures.js';

const NOW = T + HOUR;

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

  it('counts for how long the job has been running', () => {
    const job = after([entry('running', { at: NOW })]);
    expect(findRunningSince(job)).toBe(NOW);
    expect(findRunningSince({ ...job, requests: [requestFor(1, 'running')] })).toBe(T);
  });

  it('counts as running only while it runs, like a regular run', () => {
    const job = after([entry('done', { time: T - DAY }), entry('running')], {
      requests: [requestFor(2, 'running'), requestFor(3, 'waiting')],
    });
    expect(findRunningTimes(job)).toEqual([T, T - 2 * DAY]);
  });

  it.each([
    ['waiting', false],
    ['running', false],
    ['failed', true],
    ['lost', true],
  ] as const)('that is %s for a completed time is a failed extra run: %s', (state, isFailed) => {
    expect(isFailedExtraRun(after([entry('done')]), requestFor(0, state))).toBe(isFailed);
  });

  it.each(['running', 'failed', 'done'] as const)('that is %s does not wait again because of an old copy', (state) => {
    const [old, current] = [requestFor(1, 'waiting'), requestFor(1, state)].map((each) => record({ requests: [each] }));
    expect(merge(old!, [current!], NOW).requests).toMatchObject([{ state }]);
    expect(merge(current!, [old!], NOW).requests).toMatchObject([{ state }]);
  });

  it('with `ifIncomplete` ends when the completion of its time is stored', () => {
    const outcomes = { keptFrom: 0, spans: [{ ...spanAt(T - DAY), outcome: 'done' }] } as const;
    const job = requested(after([]), T - DAY, NOW, { ifIncomplete: true });
    expect(merge(job, [{ outcomes }], NOW).requests).toMatchObject([{ state: 'done' }]);
  });

  it('has the same order of simultaneous requests on all instances', () => {
    const requestFor = (time: number) =>
      record({ requests: [{ time, requestedAt: T, state: 'waiting', at: T, token: 0 }] });
    const [earlier, later] = [requestFor(T - 2 * DAY), requestFor(T - DAY)];
    const expected = [...earlier.requests!, ...later.requests!];
    expect(merge(later, [earlier], NOW).requests).toEqual(expected);
    expect(merge(earlier, [later], NOW).requests).toEqual(expected);
  });
});
