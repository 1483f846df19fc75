import { currentScheduleOf, enclosesBacklog, findCurrentSchedule, type JobRecord } from '../record/job-record.js';
import { isNotDone } from '../record/outcomes.js';
import { closedSpansOf } from '../record/past-runs.js';
import { overlaps, spanAt, subtract, type Span } from '../record/span.js';
import { isWaiting, type TimeEntry } from '../record/time-entry.js';
import { decidingEntry, findRetry, owedEntries } from './incomplete-run.js';

/**
 * With `times: 'all'`: returns the spans in which `catchUp` has yet to start each scheduled time. The record has no
 * entries for the inner times of a backlog, so a span between two entries can also be without a scheduled time.
 */
export function findWaitingSpans(record: JobRecord, now: number): Span[] {
  if (!findCurrentSchedule(record)?.catchesUpAll) return [];
  const owed = owedEntries(record, now, 0);
  const entries = [...new Set(owed.map(({ time }) => time))].map((time) => decidingEntry(owed, time));
  const spans = entries.flatMap((entry, index) => {
    const previous = entries[index - 1];
    return [
      ...(previous ? findInnerSpan(record, previous, entry) : []),
      ...(findRetry(record, entry, now) === 'catchUp' ? [spanAt(entry.time)] : []),
    ];
  });
  return spans.flatMap((span) => subtract(span, closedSpansOf(record)));
}

/** Returns the span between two successive entries, if times can wait in it. */
function findInnerSpan(record: JobRecord, previous: TimeEntry, entry: TimeEntry): Span[] {
  if (!enclosesBacklog(record, previous, entry) || !isWaiting(entry)) return [];
  const inner = { first: previous.time + 1, last: entry.time - 1 };
  // During a downtime, the entry is that of the first missed time. Only a backlog from before the downtime lies before it.
  const isFirstMiss = entry.time === currentScheduleOf(record).nextAt;
  const hasOpenTimes = record.outcomes?.spans.some((span) => isNotDone(span) && overlaps(span, inner));
  return isFirstMiss && !hasOpenTimes ? [] : [inner];
}

/**
 * Returns the parts of the waiting spans that can still start. Only an instance gives up the inner times of a backlog, so
 * in a downtime, they go on waiting after their window has ended.
 */
export function findStartableSpans(record: JobRecord, now: number): Span[] {
  return findWaitingSpans(record, now).flatMap((span) => {
    const isEntry = span.first === span.last;
    if (isEntry) return span;
    // Inner times have the window of the entry after them, unless a deployment has shortened it.
    const next = record.times.find((entry) => entry.time > span.last && isWaiting(entry))!;
    const windowMs = Math.min(next.catchUpUntil! - next.time, currentScheduleOf(record).catchUpMs ?? 0);
    return subtract(span, [{ first: -Infinity, last: now - windowMs }]);
  });
}
