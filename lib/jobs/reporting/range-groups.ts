import { findStartableSpans } from '../planning/waiting-runs.js';
import { currentScheduleOf, type JobRecord } from '../record/job-record.js';
import { isDoneOrResolved } from '../record/past-runs.js';
import { findRangeRetriesUnderWay, hasRetryableRuns } from '../record/range-retries.js';
import { findRequests } from '../record/requested-runs.js';
import { contains, spanAt, type Span } from '../record/span.js';
import { isWaiting } from '../record/time-entry.js';
import type { WatchedJob } from './job-attention.js';
import type { NotDoneRange } from './not-done.js';

/* Which of the times that are not done a report names together. */

export interface MissedSpan extends Span {
  /** Whether `catchUp` or a request starts the last of these times. */
  readonly startsAgain: boolean;
}

export type Miss = MissedSpan & { readonly job: WatchedJob };

/** The latest time of a job has its own report, although it usually continues a range or a backlog. */
export function joinMisses(misses: readonly Miss[]): Miss[] {
  const joined: Miss[] = [];
  for (const miss of misses.map(withBacklog)) {
    const previous = joined.at(-1);
    const both = previous?.job.name === miss.job.name && { first: previous.first, last: miss.last };
    if (both && spansOf(miss.job).some((span) => contains(span, both))) joined.splice(-1, 1, { ...miss, ...both });
    else joined.push(miss);
  }
  return joined;
}

/** With `times: 'all'`, the oldest time that still waits has an entry. */
function withBacklog(miss: Miss): Miss {
  const { record } = miss.job;
  if (!miss.startsAgain || !currentScheduleOf(record).catchesUpAll) return miss;
  const oldest = record.times.find((entry) => isWaiting(entry) && !isDoneOrResolved(record, entry));
  return oldest && oldest.time < miss.first ? { ...miss, first: oldest.time } : miss;
}

/** One command also completes the latest time, if that continues the range. */
export function withListedEnd(job: WatchedJob, span: Span): Span {
  const { last } = spansOf(job).find((listed) => contains(listed, span)) ?? span;
  return { first: span.first, last };
}

/** Separates the listed ranges that begin with a run which is under way from those that need an operator. */
export function groupListedRanges(job: WatchedJob, now: number): { waiting: NotDoneRange[]; open: NotDoneRange[] } {
  const { record } = job;
  // The retry of a range has its own report.
  const isRetried = (span: Span): boolean =>
    findRangeRetriesUnderWay(record).some((retry) => contains(retry, span)) && hasRetryableRuns(record, span);
  const notDone = (job.notDone ?? []).filter((range) => !isRetried(toSpan(range)));
  const underWay = findTimesUnderWay(record, now);
  const waiting = notDone.filter(({ first }) => underWay.some((span) => contains(span, spanAt(Number(first)))));
  return { waiting, open: notDone.filter((range) => !waiting.includes(range)) };
}

/** Returns the times that are running, or that a request or `catchUp` starts. */
function findTimesUnderWay(record: JobRecord, now: number): Span[] {
  const running = record.times.filter(({ state }) => state === 'running');
  const requested = [...findRequests(record, 'waiting'), ...findRequests(record, 'running')];
  return [...[...running, ...requested].map(({ time }) => spanAt(time)), ...findStartableSpans(record, now)];
}

function spansOf({ notDone = [] }: WatchedJob): Span[] {
  return notDone.map(toSpan);
}

export function toSpan({ first, last }: NotDoneRange): Span {
  return { first: Number(first), last: Number(last) };
}
