import { describe, expect, it } from '@jest/globals';
import { findTime, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import {
  failureRepeated,
  failuresEnded,
  findCoveringFailure,
  findFailedCalls,
  isLoopDone,
  loopEnded,
  loopHandedOver,
  loopMissed,
  loopRenewed,
} from '../../../../lib/jobs/record/loop-transitions.js';
import { FURTHER_CALLS, merge } from '../../../../lib/jobs/record/record-merge.js';
import { findRunningSince, longestDurationOf } from '../../../../lib/jobs/record/run-durations.js';
import { isLostExecution, type TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { after, DAILY, DAY, entry, HOUR, JOB, SECOND, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const OWN = { job: { ...JOB, kind: 'called' }, schedule: DAILY } as const;
const loop = (...times: TimeEntry[]) => after(times, {}, { kind: 'called' });
const execution = (number: number) => ({ own: OWN, time: T, execution: number });
const renew = (job: JobRecord, number: number, now: number) => loopRenewed(job, execution(number), 5 * SECOND, now);

describe('The entry of a loop', () => {
  const running = renew(loop(), 1, T);

  it('is not written again if another instance has just renewed it', () => {
    expect(renew(running, 1, T + SECOND)).toBe(running);
  });

  it('is not lost just after its renewal', () => {
    expect(isLostExecution(renew(loop(), 1, T).times[0]!, new Set(), T + SECOND)).toBe(false);
  });

  it('is done only for the executions up to the one that has completed it', () => {
    const job = loop(entry('done', { executions: 2 }));
    expect([1, 2, 3].filter((number) => isLoopDone(job, execution(number)))).toEqual([1, 2]);
  });

  it.each<[string, (job: JobRecord) => JobRecord]>([
    ['renews it', (job) => renew(job, 1, NOW)],
    ['fails', (job) => loopEnded(job, execution(1), { state: 'failed' }, NOW)],
    ['was refused', (job) => loopMissed(job, execution(1), NOW)],
  ])('is not written again after its success, if a slower instance %s', (_, change) => {
    const job = loop(entry('done'));
    expect(change(job)).toEqual(job);
  });

  it('has the next execution at once, with its own start', () => {
    const next = renew(running, 2, T + SECOND);
    expect([findTime(next, T)!.executions, findRunningSince(next)]).toEqual([2, T + SECOND]);
  });

  it('keeps its backlog and its hand-overs in the next execution', () => {
    const kept = { backlog: 1, handovers: 1 };
    expect(renew(loop(entry('lost', kept)), 2, NOW).times).toMatchObject([{ executions: 2, ...kept }]);
  });

  it('gets one further attempt if two instances hand over its first execution', () => {
    const handOver = (job: JobRecord) => loopHandedOver(job, execution(1), NOW);
    expect(handOver(handOver(running)).times).toMatchObject([{ handovers: 1 }]);
  });

  it.each([
    ['done', HOUR],
    ['failed', undefined],
  ] as const)('gives the usual duration only after a success (%s)', (state, durationMs) => {
    expect(longestDurationOf(loopEnded(running, execution(1), { state }, NOW))).toBe(durationMs);
  });

  it.each([
    ['a success replaces the failure of another instance', entry('failed'), entry('done')],
    ['the next execution replaces a success', entry('done'), entry('running', { executions: 2 })],
  ])('is the same in each order of two copies: %s', (_, loser, winner) => {
    expect(merge(loop(loser), [loop(winner)], NOW).times).toEqual(loop(winner).times);
    expect(merge(loop(winner), [loop(loser)], NOW).times).toEqual(loop(winner).times);
  });

  it('gives no further attempt to a loop for the hand-over of an earlier execution', () => {
    const job = after([entry('running', { executions: 2 })], {}, { kind: 'called' });
    const handOver = (execution: number) => loopHandedOver(job, { own: OWN, time: T, execution }, NOW).times;
    expect(handOver(1)).toMatchObject([{ handovers: 0 }]);
    expect(handOver(2)).toMatchObject([{ handovers: 1 }]);
  });

  it('counts a running loop as lost unless it has a lease', () => {
    const isLost = (aliveUntil: number | undefined) => {
      const [loop] = after([entry('running', { aliveUntil })], {}, { kind: 'called' }).times;
      return isLostExecution(loop!, new Set(), NOW);
    };
    expect([undefined, NOW, NOW + 1].map(isLost)).toEqual([true, true, false]);
  });
});

describe('A failed call without a key', () => {
  const earlier = entry('failed', { isCall: true, key: 'removed', time: T - DAY });
  const job = loop(earlier, entry('done'), entry('failed', { isCall: true }));

  it.each<[string, Record<string, boolean>, number]>([
    ['ends if a retry has completed all calls, whatever has failed at other times', { a: true }, 0],
    ['stays if the retry has made no call', {}, 1],
  ])('%s', (_, completed, failures) => {
    const next = failuresEnded(job, execution(2), new Map(Object.entries(completed)), NOW);
    expect(findFailedCalls(next, T)).toHaveLength(failures);
  });
});

describe('A failed call with a key', () => {
  const failure = (key: string, time = T) => entry('failed', { isCall: true, key, time });

  it('ends only if a retry for its own time has completed that key', () => {
    const job = loop(entry('done'), failure('a'), failure('b'), failure('c', T + DAY));
    const completed = new Map(Object.entries({ a: true, b: false, c: true }));
    const { times } = failuresEnded(job, execution(2), completed, NOW + DAY);
    const calls = times.filter((each) => each.type === 'call').map(({ key, state }) => `${key} ${state}`);
    expect(calls.sort()).toEqual(['a done', 'b failed', 'c failed']);
  });

  it('stands for no call of another time', () => {
    expect(findCoveringFailure(loop(failure('a', T + DAY)), T, 'a')).toBeUndefined();
  });

  it('can be one of those for which the record has no room', () => {
    expect(findCoveringFailure(loop(failure('a'), failure(FURTHER_CALLS)), T, 'z')?.key).toBe(FURTHER_CALLS);
  });

  it('counts a retry only for the call that has failed', () => {
    const job = after([entry('failed', { isCall: true, key: 'a' })], {}, { kind: 'called' });
    const repeat = (key: string) => failureRepeated(job, { own: OWN, time: T, execution: 2 }, key, NOW).times;
    expect(repeat('a')).toMatchObject([{ key: 'a', executions: 2 }]);
    expect(repeat('b')).toMatchObject([{ key: 'a', executions: 1 }]);
  });
});
