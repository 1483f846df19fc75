import { MAX_LOG_ENTRIES } from '../../stores/support/shared-logs.js';
import { pausedSpansOf, type JobRecord } from '../record/job-record.js';
import { Scopes } from '../record/outcome-scopes.js';
import type { NotDoneSpan } from '../record/outcomes.js';
import { findNotDoneSpans, findOutcomes } from '../record/past-runs.js';
import { overlaps } from '../record/span.js';
import type { JobEvents } from '../storage/job-events.js';
import { findGaps } from '../storage/old-formats/history-import.js';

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

/** One or more successive scheduled times of a `@Cron` method at which no instance started a run. */
export interface MissedTimes {
  /**
   * - `skipped`: the previous run had not ended.
   * - `missed`: no instance was running, the lock store was unavailable, or the lock was not free again after a crash.
   */
  readonly result: 'skipped' | 'missed';
  /** The first of these times. */
  readonly scheduledAt: Date;
  /** The first scheduled time after them. Undefined if no run has started since. */
  readonly until?: Date;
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

/** Returns the times without a run between the runs that the history shows, latest first. */
export function findMissedTimes(record: JobRecord, events: JobEvents): MissedTimes[] {
  const starts = events.filter(({ type }) => type === 'running').flatMap(({ run }) => run?.scheduledAt ?? []);
  const shownFrom = starts.length < MAX_LOG_ENTRIES ? 0 : Math.min(...starts);
  const known = findOutcomes(record).filter(({ outcome }) => outcome !== 'empty');
  const later = [...starts, ...known.filter(({ outcome }) => outcome !== 'paused').map(({ first }) => first)];
  const missed = findNotDoneSpans(record).flatMap(({ first, last, outcome, schedule = '' }): MissedTimes[] => {
    if ((outcome !== 'missed' && outcome !== 'skipped') || last < shownFrom) return [];
    const next = Math.min(...later.filter((time) => time > last));
    const until = Math.min(next, new Scopes(record.schedules).timesOf(schedule)?.(last) ?? Infinity);
    return [{ result: outcome, scheduledAt: new Date(first), ...(next < Infinity && { until: new Date(until) }) }];
  });
  const gaps = record.outcomes?.keptFrom ? [] : findGaps(events);
  // The times of a pause get their outcome only at its end, and a run by hand can come before that.
  const explained = [...known, ...pausedSpansOf(record)];
  const older = gaps
    .filter((gap) => gap.first > shownFrom && !explained.some((span) => overlaps(span, gap)))
    .map(({ result, first, last }) => ({ result, scheduledAt: new Date(first), until: new Date(last + 1) }));
  return [...older, ...missed].sort((one, other) => Number(other.scheduledAt) - Number(one.scheduledAt));
}
