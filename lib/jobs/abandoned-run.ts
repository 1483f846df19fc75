import type { IncompleteRun } from './incomplete-run.js';
import { merge, type JobRecord } from './job-record.js';
import { isFrequent } from './job-transitions.js';
import type { JobSchedule } from './job.js';

/**
 * With `times: 'all'`, a later run does not cover an earlier one. So the record keeps the last run of a rare job that has
 * started and was given up, until an operator resolves it.
 * @param earlier the incomplete runs whose times are about to be settled, oldest first
 */
export function withAbandonedRun(
  record: JobRecord,
  earlier: readonly IncompleteRun[],
  { timeAfter }: JobSchedule,
  now: number,
): JobRecord {
  const run = earlier.findLast(({ attempts }) => attempts > 0);
  if (!run || !record.schedules[0]?.catchesUpAll) return record;
  const time = Number(run.scheduledAt);
  if (!timeAfter || isFrequent(time, timeAfter(time))) return record;
  const state = run.result === 'failed' ? 'failed' : 'lost';
  return merge(record, [{ abandoned: { at: time, time, state, executions: run.attempts } }], now);
}

export function withResolvedRun(record: JobRecord, now: number): JobRecord {
  const { abandoned } = record;
  return abandoned
    ? merge(record, [{ abandoned: { ...abandoned, at: abandoned.time + 1, isResolved: true } }], now)
    : record;
}

export function findAbandonedRun({ abandoned }: JobRecord): IncompleteRun | undefined {
  if (!abandoned || abandoned.isResolved) return undefined;
  const { time, state, executions } = abandoned;
  return { scheduledAt: new Date(time), result: state, attempts: executions, resolveOnly: true };
}
