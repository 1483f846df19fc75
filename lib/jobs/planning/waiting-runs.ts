import { currentScheduleOf, findCurrentSchedule, type JobRecord } from '../record/job-record.js';
import { enclosesBacklog } from '../record/ledger-facts.js';
import { spanAt, subtract, within, type Span } from '../record/span.js';
import { isWaiting } from '../record/time-entry.js';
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
    // During a downtime, the entry is that of the first missed time, so none lies before it.
    const isFirstMiss = entry.time === currentScheduleOf(record).nextAt;
    const hasInnerTimes =
      previous !== undefined && !isFirstMiss && enclosesBacklog(record, previous, entry) && isWaiting(entry);
    return [
      ...(hasInnerTimes ? [{ first: previous.time + 1, last: entry.time - 1 }] : []),
      ...(findRetry(record, entry, now) === 'catchUp' ? [spanAt(entry.time)] : []),
    ];
  });
  return spans.flatMap((span) => subtract(span, record.ledger?.closed ?? []));
}

/** Returns the parts of a backlog that an operator has resolved, oldest first. */
export function findResolvedSpans({ decision, ledger }: JobRecord, backlog: Span): Span[] {
  const closed = ledger?.closed ?? [];
  const decided = decision?.kind === 'resolved' ? subtract(spanAt(decision.time), closed) : [];
  return within([...closed, ...decided], backlog).sort((one, other) => one.first - other.first);
}
