import { describe, expect, it } from '@jest/globals';
import { scheduleIdOf, type JobRecord, type RequestedRun } from '../../../../lib/jobs/record/job-record.js';
import { settled } from '../../../../lib/jobs/record/job-transitions.js';
import { withCompletedTimes, withOutcomes } from '../../../../lib/jobs/record/outcome-transitions.js';
import { findNotDoneSpans, outcomeOf } from '../../../../lib/jobs/record/past-runs.js';
import { hasRetryableRuns } from '../../../../lib/jobs/record/range-retries.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { requested } from '../../../../lib/jobs/record/requested-runs.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { decodeRecord, encodeRecord } from '../../../../lib/jobs/storage/record-format.js';
import { after, DAILY, DAY, entry, HOUR, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const schedule = scheduleIdOf(DAILY);
const failure = { ...spanAt(T), outcome: 'failed', schedule, count: 1, isNamed: true } as const;
const failed = withOutcomes(after([entry('failed', { token: 1 })]), [failure], NOW);

type Retry = (job: JobRecord, state: 'running' | 'lost' | 'failed' | 'done', token: number, doubt?: true) => JobRecord;
const retryInEntry: Retry = (job, state, token, isInDoubt) =>
  merge(job, [{ times: [entry(state, { token, executions: token, hasFailed: true, isInDoubt })] }], NOW);
const retryOnRequest: Retry = (job, state, token, isInDoubt) => {
  const request: RequestedRun = { time: T, state, requestedAt: T + token, at: T + token, token, isInDoubt };
  return merge(job, [{ requests: [request] }], NOW);
};

const withoutRuns = (job: JobRecord): JobRecord => ({ ...settled(job, T + 1, NOW), requests: undefined });
/** The answer for the time, and the results in the list of the times that are not done. */
const answersOf = (job: JobRecord) => [outcomeOf(job, T), ...findNotDoneSpans(job).map(({ outcome }) => outcome)];
const inBothOrders = (one: JobRecord, other: JobRecord) => [
  merge(one, decodeRecord(encodeRecord(other)), NOW),
  merge(other, decodeRecord(encodeRecord(one)), NOW),
];

describe.each([
  ['in its entry', retryInEntry],
  ['on request', retryOnRequest],
])('A failed time whose retry %s is in doubt', (_, retry) => {
  const doubted = retry(failed, 'lost', 2, true);

  it('is unknown, also after the record has dropped the run', () => {
    for (const job of [doubted, withoutRuns(doubted)]) {
      expect(answersOf(job)).toEqual(['unknown', 'unknown']);
      expect(hasRetryableRuns(job, spanAt(T))).toBe(false);
    }
  });

  it('stays unknown beside a copy that has only the failure', () => {
    for (const copy of [failed, withoutRuns(failed)])
      for (const job of inBothOrders(withoutRuns(doubted), copy))
        expect(answersOf(job)).toEqual(['unknown', 'unknown']);
  });

  it('stays unknown if an instance that has not seen the loss is the first to find the key free', () => {
    const lost = retry(failed, 'lost', 2);
    const running = retry(failed, 'running', 2, true);
    for (const job of [...inBothOrders(doubted, lost), ...inBothOrders(running, lost)])
      expect(answersOf(withoutRuns(job))).toEqual(['unknown', 'unknown']);
  });

  it('stays unknown while a further retry waits', () => {
    expect(answersOf(requested(doubted, T, NOW))).toEqual(['unknown', 'unknown']);
  });

  it.each(['failed', 'done'] as const)('is %s if that end of the retry is stored late', (state) => {
    expect(outcomeOf(withoutRuns(retry(doubted, state, 2)), T)).toBe(state);
  });

  it('has the result of a later retry, until the next one is in doubt', () => {
    const failedAgain = retry(doubted, 'failed', 3);
    for (const job of inBothOrders(withoutRuns(failedAgain), doubted))
      expect(answersOf(job)).toEqual(['failed', 'failed']);
    for (const job of inBothOrders(withoutRuns(retry(failedAgain, 'lost', 4, true)), failedAgain))
      expect(answersOf(job)).toEqual(['unknown', 'unknown']);
  });

  it.each(['done', 'resolved'] as const)('can become %s', (outcome) => {
    expect(answersOf(withOutcomes(doubted, [{ ...spanAt(T), outcome }], NOW))).toEqual([outcome]);
  });

  it('stays unknown for as long as the ledger has its failure, and leaves the other times of that range as they are', () => {
    const open = [{ first: T - DAY, last: T, schedule, result: 'failed', executions: 1, count: 2 }] as const;
    const outcomes = { keptFrom: T + DAY, spans: [{ ...spanAt(T + DAY), outcome: 'done' }] } as const;
    const later = merge(withoutRuns(doubted), [{ ledger: { open, closed: [] }, outcomes }], NOW + DAY);
    expect(answersOf(merge(later, [failed], NOW + DAY))).toEqual(['unknown', 'failed', 'unknown']);
    expect(answersOf(withoutRuns(retryOnRequest(later, 'failed', 3)))).toEqual(['failed', 'failed']);
    const resolved = merge(later, [{ ledger: { open: [], closed: [spanAt(T)] } }], NOW + DAY);
    expect(resolved.outcomes).toMatchObject(outcomes);
  });

  it('is not completed by a run with another key', () => {
    const job = merge(withoutRuns(doubted), [{ outcomes: { keptFrom: 0, spans: [], severalKeysUntil: T } }], NOW);
    expect(outcomeOf(withCompletedTimes(job, [T], NOW), T)).toBe('unknown');
  });
});
