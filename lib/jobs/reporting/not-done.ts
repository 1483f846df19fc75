import type { JobRecord } from '../record/job-record.js';
import type { NotDoneSpan } from '../record/outcomes.js';
import { findNotDoneSpans } from '../record/past-runs.js';

/** Successive scheduled times of a `@Cron` method that are neither completed nor resolved, and have the same result. */
export interface NotDoneRange {
  /** The first of these times. */
  readonly first: Date;
  /** The last of these times. */
  readonly last: Date;
  /**
   * The number of these times. It is missing until an instance that has the job has checked the range, as just after a
   * part of it was resolved. Until then, `first` and `last` need not be scheduled times.
   */
  readonly count?: number;
  /** There were too many times to count, so `count` is a lower limit. */
  readonly hasMore?: true;
  /** As in `JobRun` and `MissedTimes`. `unknown`: these times may be completed, as when the lock store has lost data. */
  readonly result: 'missed' | 'skipped' | 'lost' | 'failed' | 'unknown';
}

export function findNotDoneRanges(record: JobRecord): NotDoneRange[] {
  return findNotDoneSpans(record).map(toNotDoneRange);
}

export function toNotDoneRange({ first, last, count, hasMore, outcome }: NotDoneSpan): NotDoneRange {
  return {
    first: new Date(first),
    last: new Date(last),
    ...(count !== undefined && { count }),
    ...(hasMore && { hasMore }),
    result: outcome,
  };
}
