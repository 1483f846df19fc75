import type { JobSchedule } from '../job.js';
import { latestTime } from '../schedule/scheduled-times.js';
import {
  currentScheduleOf,
  MOST_RANGE_RETRIES,
  nextStamp,
  scheduleIdOf,
  type JobRecord,
  type Obstacle,
  type RequestedRun,
  type RangeRetry,
} from './job-record.js';
import type { Execution } from './job-transitions.js';
import { contains, spanAt, subtract, within, type Span } from './span.js';
import { isNotDone, type OutcomeSpan } from './outcomes.js';
import { findNotDoneSpans, findOutcomes } from './past-runs.js';
import { merge } from './record-merge.js';
import { findRequest, findRequests, requested, requestStarted, withRoomFor } from './requested-runs.js';
import type { TimeEntry } from './time-entry.js';

/*
 * A range retry stores only its range, and the regular times that it has delayed. The outcomes show how far it has come, so any
 * instance can continue it. Each of its runs is recorded as a request.
 */

/** Returns the range retry that a request for this span would start. */
export function newRangeRetry(record: JobRecord, { first, last }: Span, now: number): RangeRetry {
  // The failures before the request must not end it, also if clocks differ a little.
  const starts = (record.requests ?? []).map(({ at }) => at + 1);
  const requestedAt = Math.max(nextStamp(record, now), (record.rangeRetries?.at(-1)?.requestedAt ?? 0) + 1, ...starts);
  return { first, last, schedule: scheduleIdOf(currentScheduleOf(record)), requestedAt };
}

export function withRangeRetry(record: JobRecord, retry: RangeRetry, now: number): JobRecord {
  return merge(record, [{ rangeRetries: [retry] }], now);
}

/** Returns the range retries that have not ended, the one with the oldest range first. */
export function findOpenRangeRetries({ rangeRetries = [] }: JobRecord): RangeRetry[] {
  return rangeRetries.filter(({ endedAt }) => endedAt === undefined).sort((one, other) => one.first - other.first);
}

/** Leaves out a range retry that has failed, also before an instance has stored its end. */
export function findRangeRetriesUnderWay(record: JobRecord): RangeRetry[] {
  return findOpenRangeRetries(record).filter((retry) => !findFailedRun(record, retry));
}

/** Returns the open range retry that a further one would push out of the record. */
export function findDisplacedRangeRetry({ rangeRetries = [] }: JobRecord): RangeRetry | undefined {
  return rangeRetries.length >= MOST_RANGE_RETRIES && rangeRetries[0]!.endedAt === undefined
    ? rangeRetries[0]
    : undefined;
}

/** Returns the spans whose scheduled times the range retry has yet to complete, oldest first. */
export function findRemainingSpans(record: JobRecord, retry: RangeRetry): Span[] {
  const open = findRetryableOutcomes(record, retry.schedule);
  // The operator has not checked the delayed runs, so none that has started is repeated.
  const unstarted = open.filter(({ outcome }) => outcome === 'missed' || outcome === 'skipped');
  const delayed = delayedSpansOf(retry).flatMap((span) => within(unstarted, span));
  return withoutCompletedRequests(record, [...within(open, retry), ...delayed]);
}

/** Whether a retry of this range would start a run. It leaves out unknown runs, and those of a replaced schedule. */
export function hasRetryableRuns(record: JobRecord, range: Span): boolean {
  const open = findRetryableOutcomes(record, scheduleIdOf(currentScheduleOf(record)));
  return withoutCompletedRequests(record, within(open, range)).length > 0;
}

function findRetryableOutcomes(record: JobRecord, schedule: string): OutcomeSpan[] {
  return findOutcomes(record).filter(
    (span) => isNotDone(span) && span.outcome !== 'unknown' && span.schedule === schedule,
  );
}

/** A request can outlast the stored outcome of its time. */
function withoutCompletedRequests(record: JobRecord, spans: readonly Span[]): Span[] {
  const completed = findRequests(record, 'done').map(({ time }) => spanAt(time));
  return spans.flatMap((span) => subtract(span, completed));
}

/** Returns the spans whose missed regular runs a range retry is going to start, including those behind its present run. */
export function findDelayedSpans(record: JobRecord): Span[] {
  return findRangeRetriesUnderWay(record).flatMap((retry) => {
    const run = findRequests(record, 'running').find(({ time }) => contains(retry, spanAt(time)));
    return run ? { first: run.at + 1, last: Infinity } : delayedSpansOf(retry);
  });
}

function delayedSpansOf({ delayedFrom: first, delayedUntil: last }: RangeRetry): Span[] {
  return first === undefined || last === undefined ? [] : [{ first, last }];
}

/** Returns the run of the range retry that has failed or was interrupted. */
export function findFailedRun({ requests = [] }: JobRecord, retry: RangeRetry): RequestedRun | undefined {
  const spans = [retry, ...delayedSpansOf(retry)];
  return requests.find(
    ({ time, state, at }) =>
      (state === 'failed' || state === 'lost') &&
      at >= retry.requestedAt &&
      spans.some((span) => contains(span, spanAt(time))),
  );
}

/** Returns why the next run of a range retry does not start, if an instance has recorded that. */
export function findObstacleOfRangeRetry(record: JobRecord): Obstacle | undefined {
  const { obstacle, requests = [] } = record;
  if (!obstacle || requests.some(({ at }) => at >= obstacle.at)) return undefined;
  const remaining = findRangeRetriesUnderWay(record).flatMap((retry) => findRemainingSpans(record, retry));
  return remaining.some((span) => contains(span, spanAt(obstacle.time))) ? obstacle : undefined;
}

/** Whether a regular run has missed its time during a range retry, whose runs take the same key. */
export function isMissedDuringRangeRetry({ rangeRetries, times }: JobRecord, entry: TimeEntry): boolean {
  if (!rangeRetries || entry.type !== 'unstarted' || entry.state !== 'missed') return false;
  if (entry.cause === 'absent' || entry.cause === 'unavailable' || entry.time < times.at(-1)!.time) return false;
  return rangeRetries.some(
    ({ schedule, requestedAt, endedAt = Infinity }) =>
      schedule === entry.schedule && requestedAt <= entry.time && entry.time <= endedAt,
  );
}

/** A run of a range retry has its lock. It never waits in the record, so two instances can't both ask for it. */
export function rangeRetryRunStarted(record: JobRecord, execution: Execution, now: number): JobRecord {
  const { time } = execution;
  const next = requested(withRoomFor(record, time, now), time, now, { ifIncomplete: true });
  const startedAt = Math.max(now, record.rangeRetries?.at(-1)?.requestedAt ?? 0);
  return requestStarted(next, findRequest(next, time)!, execution, startedAt);
}

/**
 * A regular run waits for the key only until the next one is due, so the retry takes over the times that have passed during
 * its run. Only the runs of the range count. Otherwise, the range retry of a job that outlasts its period would never end.
 */
export function rangeRetryRunEnded(
  record: JobRecord,
  run: RequestedRun,
  { timeAfter }: JobSchedule,
  now: number,
): JobRecord {
  const retry = findOpenRangeRetries(record).find((each) => contains(each, spanAt(run.time)));
  if (!retry || !timeAfter || timeAfter(run.at) > now) return record;
  return withRangeRetry(
    record,
    { ...retry, delayedFrom: timeAfter(run.at), delayedUntil: latestTime(timeAfter, now) },
    now,
  );
}

/**
 * A delayed run starts late, so it can have the key at the next regular time too. The range retry takes that time over, unless the
 * run has outlasted its period, and so would have displaced a run anyway.
 */
export function delayedRunEnded(
  record: JobRecord,
  { time, at }: Pick<RequestedRun, 'time' | 'at'>,
  { timeAfter }: JobSchedule,
  now: number,
): JobRecord {
  const retry = findOpenRangeRetries(record).find((each) => within(delayedSpansOf(each), spanAt(time)).length > 0);
  if (!retry || !timeAfter || now - at >= timeAfter(time) - time) return record;
  const next = timeAfter(at);
  // The span must not grow over a downtime, because nobody has asked for its runs.
  const between = { first: timeAfter(retry.delayedUntil!), last: at };
  const passesOpenTimes = between.first <= at && within(findNotDoneSpans(record), between).length > 0;
  return next > now || passesOpenTimes ? record : withRangeRetry(record, { ...retry, delayedUntil: next }, now);
}
