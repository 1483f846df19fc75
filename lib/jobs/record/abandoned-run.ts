import { isFrequent } from '../schedule/job-periods.js';
import type { JobSchedule } from '../job.js';
import { findCurrentSchedule, type JobRecord } from './job-record.js';
import { merge } from './record-merge.js';
import type { TimeEntry } from './time-entry.js';

/**
 * Releases without a ledger report only the last run of a rare job with `times: 'all'` that has started and was given up.
 * The record keeps that run for them, so that a rollback does not end the alert.
 * @param earlier the entries of the incomplete runs whose times are about to be settled, oldest first
 */
export function withAbandonedRun(
  record: JobRecord,
  earlier: readonly TimeEntry[],
  { timeAfter }: JobSchedule,
  now: number,
): JobRecord {
  const run = earlier.findLast(({ executions }) => executions > 0);
  if (!run || !findCurrentSchedule(record)?.catchesUpAll) return record;
  const { time, executions } = run;
  if (!timeAfter || isFrequent(time, timeAfter(time))) return record;
  const state = run.state === 'failed' ? 'failed' : 'lost';
  return merge(record, [{ abandoned: { at: time, time, state, executions } }], now);
}

export function withResolvedRun(record: JobRecord, now: number): JobRecord {
  const { abandoned } = record;
  if (!abandoned) return record;
  return merge(record, [{ abandoned: { ...abandoned, at: abandoned.time + 1, isResolved: true } }], now);
}
