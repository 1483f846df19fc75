import { currentScheduleOf } from '../record/job-record.js';
import { isDoneOrResolved } from '../record/past-runs.js';
import { contains, type Span } from '../record/span.js';
import { isWaiting } from '../record/time-entry.js';
import type { WatchedJob } from './job-attention.js';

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

export function spansOf({ notDone = [] }: WatchedJob): Span[] {
  return notDone.map(({ first, last }) => ({ first: Number(first), last: Number(last) }));
}
