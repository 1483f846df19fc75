import type { JobSchedule } from '../job.js';
import { latestTime } from '../schedule/scheduled-times.js';
import {
  currentScheduleOf,
  MOST_REQUESTS,
  MOST_SERIES,
  nextStamp,
  scheduleIdOf,
  type JobRecord,
  type Obstacle,
  type RequestedRun,
  type RetrySeries,
} from './job-record.js';
import type { Execution } from './job-transitions.js';
import { contains, spanAt, subtract, within, type Span } from './span.js';
import { findNotDoneSpans, findOutcomes } from './outcome-facts.js';
import { isNotDone, type OutcomeSpan } from './outcomes.js';
import { merge } from './record-merge.js';
import { findDisplacedRequest, findRequest, findRequests, requested, requestStarted } from './requested-runs.js';
import type { TimeEntry } from './time-entry.js';

/*
 * A series stores only its range, and the regular times that it has delayed. The outcomes show how far it has come, so any
 * instance can continue it. Each of its runs is recorded as a request, which releases without series understand too.
 */

/** Returns the series that a request for this span would start. */
export function newSeries(record: JobRecord, { first, last }: Span, now: number): RetrySeries {
  // The failures before the request must not end it, also if clocks differ a little.
  const starts = (record.requests ?? []).map(({ at }) => at + 1);
  const requestedAt = Math.max(nextStamp(record, now), (record.series?.at(-1)?.requestedAt ?? 0) + 1, ...starts);
  return { first, last, schedule: scheduleIdOf(currentScheduleOf(record)), requestedAt };
}

export function withSeries(record: JobRecord, series: RetrySeries, now: number): JobRecord {
  return merge(record, [{ series: [series] }], now);
}

/** Returns the series that have not ended, the one with the oldest range first. */
export function findOpenSeries({ series = [] }: JobRecord): RetrySeries[] {
  return series.filter(({ endedAt }) => endedAt === undefined).sort((one, other) => one.first - other.first);
}

/** Leaves out a series that has failed, also before an instance has stored its end. */
export function findSeriesUnderWay(record: JobRecord): RetrySeries[] {
  return findOpenSeries(record).filter((series) => !findFailedRun(record, series));
}

/** Returns the open series that a further one would push out of the record. */
export function findDisplacedSeries({ series = [] }: JobRecord): RetrySeries | undefined {
  return series.length >= MOST_SERIES && series[0]!.endedAt === undefined ? series[0] : undefined;
}

/** Returns the spans whose scheduled times the series has yet to complete, oldest first. */
export function findRemainingSpans(record: JobRecord, series: RetrySeries): Span[] {
  const open = findRetryableOutcomes(record, series.schedule);
  // The operator has not checked the delayed runs, so none that has started is repeated.
  const unstarted = open.filter(({ outcome }) => outcome === 'missed' || outcome === 'skipped');
  const delayed = delayedSpansOf(series).flatMap((span) => within(unstarted, span));
  return withoutCompletedRequests(record, [...within(open, series), ...delayed]);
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

/** Returns the spans whose missed regular runs a series is going to start, including those behind its present run. */
export function findDelayedSpans(record: JobRecord): Span[] {
  return findSeriesUnderWay(record).flatMap((series) => {
    const run = findRequests(record, 'running').find(({ time }) => contains(series, spanAt(time)));
    return run ? { first: run.at + 1, last: Infinity } : delayedSpansOf(series);
  });
}

function delayedSpansOf({ delayedFrom: first, delayedUntil: last }: RetrySeries): Span[] {
  return first === undefined || last === undefined ? [] : [{ first, last }];
}

/** Returns the run of the series that has failed or was interrupted. */
export function findFailedRun({ requests = [] }: JobRecord, series: RetrySeries): RequestedRun | undefined {
  const spans = [series, ...delayedSpansOf(series)];
  return requests.find(
    ({ time, state, at }) =>
      (state === 'failed' || state === 'lost') &&
      at >= series.requestedAt &&
      spans.some((span) => contains(span, spanAt(time))),
  );
}

/** Returns the spans that the series under way have yet to complete. */
function findRetriedSpans(record: JobRecord): Span[] {
  return findSeriesUnderWay(record).flatMap((series) => findRemainingSpans(record, series));
}

/** Returns why the next run of a series does not start, if an instance has recorded that. */
export function findObstacleOfSeries(record: JobRecord): Obstacle | undefined {
  const { obstacle, requests = [] } = record;
  if (!obstacle || requests.some(({ at }) => at >= obstacle.at)) return undefined;
  return findRetriedSpans(record).some((span) => contains(span, spanAt(obstacle.time))) ? obstacle : undefined;
}

/** Whether a regular run has missed its time during a series, whose runs take the same key. */
export function isMissedDuringSeries({ series, times }: JobRecord, entry: TimeEntry): boolean {
  if (!series || entry.type !== 'unstarted' || entry.state !== 'missed') return false;
  if (entry.cause === 'absent' || entry.cause === 'unavailable' || entry.time < times.at(-1)!.time) return false;
  return series.some(
    ({ schedule, requestedAt, endedAt = Infinity }) =>
      schedule === entry.schedule && requestedAt <= entry.time && entry.time <= endedAt,
  );
}

/** A run of a series has its lock. It never waits in the record, so two instances can't both ask for it. */
export function seriesRunStarted(record: JobRecord, execution: Execution, now: number): JobRecord {
  const { time } = execution;
  const next = requested(withRoomFor(record, time, now), time, now, true);
  const startedAt = Math.max(now, record.series?.at(-1)?.requestedAt ?? 0);
  return requestStarted(next, findRequest(next, time)!, execution, startedAt);
}

/**
 * A regular run waits for the key only until the next one is due, so the series takes over the times that have passed during
 * its run. Only the runs of the range count. Otherwise, the series of a job that outlasts its period would never end.
 */
export function seriesRunEnded(
  record: JobRecord,
  run: RequestedRun,
  { timeAfter }: JobSchedule,
  now: number,
): JobRecord {
  const series = findOpenSeries(record).find((each) => contains(each, spanAt(run.time)));
  if (!series || !timeAfter || timeAfter(run.at) > now) return record;
  return withSeries(
    record,
    { ...series, delayedFrom: timeAfter(run.at), delayedUntil: latestTime(timeAfter, now) },
    now,
  );
}

/**
 * A delayed run starts late, so it can have the key at the next regular time too. The series takes that time over, unless the
 * run has outlasted its period, and so would have displaced a run anyway.
 */
export function delayedRunEnded(
  record: JobRecord,
  { time, at }: Pick<RequestedRun, 'time' | 'at'>,
  { timeAfter }: JobSchedule,
  now: number,
): JobRecord {
  const series = findOpenSeries(record).find((each) => within(delayedSpansOf(each), spanAt(time)).length > 0);
  if (!series || !timeAfter || now - at >= timeAfter(time) - time) return record;
  const next = timeAfter(at);
  // The span must not grow over a downtime, because nobody has asked for its runs.
  const between = { first: timeAfter(series.delayedUntil!), last: at };
  const passesOpenTimes = between.first <= at && within(findNotDoneSpans(record), between).length > 0;
  return next > now || passesOpenTimes ? record : withSeries(record, { ...series, delayedUntil: next }, now);
}

/** Moves open requests to the end of the list, because the runs of a series would push their failures out of the record. */
function withRoomFor(record: JobRecord, time: number, now: number): JobRecord {
  let current = record;
  for (let moves = 0; moves < MOST_REQUESTS; moves++) {
    const displaced = findDisplacedRequest(current, time);
    if (!displaced) break;
    const requestedAt = current.requests!.at(-1)!.requestedAt + 1;
    current = merge(current, [{ requests: [{ ...displaced, requestedAt }] }], now);
  }
  return current;
}
