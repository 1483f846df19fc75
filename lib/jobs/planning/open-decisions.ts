import { currentScheduleOf, type JobRecord } from '../record/job-record.js';
import { decided } from '../record/job-transitions.js';
import { findNotDoneSpans, withoutDecisions } from '../record/past-runs.js';
import { findRunningTimes } from '../record/requested-runs.js';
import { contains, spanAt, subtract, within, type Span } from '../record/span.js';
import type { TimeEntry } from '../record/time-entry.js';
import {
  decidingEntry,
  findRetry,
  latestEntry,
  owedEntries,
  spanOf,
  toIncompleteRun,
  type IncompleteRun,
} from './incomplete-run.js';

/* What an operator can still retry or resolve. A run that was resolved by mistake can be retried, so decisions don't count. */

export interface UndecidedRun {
  readonly entry: TimeEntry;
  readonly run: IncompleteRun;
}

export function latestUndecidedTime(record: JobRecord, now: number): number | undefined {
  return latestEntry(withoutDecisions(record), now)?.time;
}

/** The record must have an entry for this time. Returns undefined if its run is completed or running. */
export function findUndecidedRun(record: JobRecord, time: number, now: number): UndecidedRun | undefined {
  const undecided = withoutDecisions(record);
  const entry = decidingEntry(owedEntries(undecided, now), time);
  const run = toIncompleteRun(undecided, entry, now);
  return run && { entry, run };
}

/** Returns the time in the span that needs a decision in the record: the latest one, or one that `catchUp` would start. */
export function findTimeToResolve(record: JobRecord, span: Span, now: number): number | undefined {
  const latest = latestUndecidedTime(record, now);
  if (latest !== undefined && contains(span, spanAt(latest))) return latest;
  // A longer span is closed as a whole. A single entry gets a decision.
  if (!currentScheduleOf(record).catchesUpAll || span.first < span.last) return undefined;
  return owedEntries(record, now).find(
    (entry) => entry.time === span.first && findRetry(record, entry, now) === 'catchUp',
  )?.time;
}

/** A range that includes completed runs can be resolved only as a whole. */
export function findResolvableParts(run: IncompleteRun, span: Span): Span[] {
  const open = spanOf(run);
  return run.range?.includesCompleted && !contains(span, open) ? [] : within([open], span);
}

/** Returns the parts of the span whose times are not done, and not running. */
export function findResolvableTimes(record: JobRecord, span: Span): Span[] {
  const runningSpans = findRunningTimes(record).map(spanAt);
  return within(findNotDoneSpans(record), span).flatMap((part) => subtract(part, runningSpans));
}

/** The decision to retry a time outlasts that retry, and would keep the time open. */
export function withResolvedRetry(record: JobRecord, resolved: readonly Span[], now: number): JobRecord {
  const { decision } = record;
  const isResolved = decision?.kind === 'retry' && resolved.some((span) => contains(span, spanAt(decision.time)));
  return isResolved ? decided(record, { ...decision, kind: 'resolved' }, now) : record;
}
