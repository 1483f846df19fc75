import { JOB_KINDS } from '../job-kind.js';
import { CLOCK_TOLERANCE_MS, currentScheduleOf, isInPause, type JobRecord } from './job-record.js';
import { givenUpSpansOf, isDoneOrResolved } from './past-runs.js';

/**
 * Whether this is the former record of a loop whose cron job was renamed, and has nothing left to report. The times after
 * its last run look missed, but its successor has had them.
 */
export function isSuperseded(record: JobRecord, all: readonly JobRecord[]): boolean {
  const { label, times } = record;
  const { nextAt = Infinity } = currentScheduleOf(record);
  if (!JOB_KINDS[label.kind].isLoop || times.some(({ time, executions }) => executions > 0 && time >= nextAt))
    return false;
  return !hasOpenRunBefore(record, nextAt) && all.some((other) => isSuccessor(other, record));
}

/** With `times: 'all'`, no run of the successor covers an earlier one. */
function hasOpenRunBefore(record: JobRecord, nextAt: number): boolean {
  if (givenUpSpansOf(record).some(({ first }) => first < nextAt)) return true;
  const earlier = record.times.filter(({ time }) => time < nextAt && !isInPause(record, time));
  return currentScheduleOf(record).catchesUpAll === true && earlier.some((entry) => !isDoneOrResolved(record, entry));
}

/** Whether a new cron job with the same schedule has called the same method since the next time of the old one. */
function isSuccessor(record: JobRecord, old: JobRecord): boolean {
  const { label } = record;
  const { text, seenAt, nextAt = Infinity, catchesUpAll } = currentScheduleOf(old);
  const schedule = currentScheduleOf(record);
  // `since` can't replace a missing `knownSince`, because a pause moves that on.
  const { since, lastRun = 0, knownSince = 0 } = schedule;
  return (
    label.id === old.label.id &&
    label.variant !== old.label.variant &&
    schedule.text === text &&
    since > seenAt &&
    since >= nextAt - CLOCK_TOLERANCE_MS &&
    lastRun >= nextAt &&
    (!catchesUpAll || knownSince <= nextAt)
  );
}
