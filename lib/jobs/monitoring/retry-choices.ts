import { canRetry, latestEntry, type IncompleteRun } from '../planning/incomplete-run.js';
import { findUndecidedRun, latestUndecidedTime } from '../planning/open-decisions.js';
import { findTime, type JobRecord } from '../record/job-record.js';
import { isClosed, outcomeOf } from '../record/past-runs.js';
import { findRequest, isOpenRequest } from '../record/requested-runs.js';
import type { ListedJob } from './job-overview.js';

/* Which run an operator means. `OperatorCommands` has one case for each answer. */

/**
 * The run that `--retry` without `--at` starts, or the retry of a run that the status shows.
 * - `request`: an operator has asked for this time before, so the new request replaces that one.
 * - `given-up run`: `times: 'all'` has given it up, and it is earlier than the latest time or begins a range.
 * - `latest run`: the latest scheduled time has no completed run.
 * - `nothing`: the job reports no incomplete run for this time.
 */
export type ShownRun = 'request' | 'given-up run' | 'latest run' | 'nothing';

export function classifyShownRun(job: ListedJob, time: number): ShownRun {
  const { record, now } = job;
  const isLatest = time === latestEntry(record, now)?.time;
  // The status shows only one request, which need not be that of the latest time.
  if (isShownRequest(job, time) || (isLatest && hasUnfulfilledRequest(record, time))) return 'request';
  const givenUp = findGivenUpRun(job, time);
  if (givenUp && (givenUp.range || !isLatest)) return 'given-up run';
  return isOpenLatestRun(job, time) ? 'latest run' : 'nothing';
}

/**
 * The time of `--retry --at`. Only `--if-incomplete` leads to the first two.
 * - `needless`: it is completed or resolved, or lies between two scheduled times.
 * - `unknown`: a run may have completed it without a trace.
 * - `latest run`: it is the latest scheduled time, and has no completed run.
 * - `other time`: any other time, also a completed one.
 */
export type RequestedTime = 'needless' | 'unknown' | 'latest run' | 'other time';

export function classifyRequestedTime(job: ListedJob, time: number, ifIncomplete: boolean): RequestedTime {
  const { record } = job;
  if (ifIncomplete && isClosedForRetry(record, time)) return 'needless';
  if (ifIncomplete && canRetry(record) && outcomeOf(record, time) === 'unknown') return 'unknown';
  return isOpenLatestRun(job, time) ? 'latest run' : 'other time';
}

export function isShownRequest({ status: { incomplete } }: ListedJob, time: number): boolean {
  return incomplete?.requested === true && Number(incomplete.scheduledAt) === time;
}

/** Returns the run or the range that begins at this time. */
export function findGivenUpRun({ status }: ListedJob, time: number): IncompleteRun | undefined {
  return status.givenUp?.find(({ scheduledAt }) => Number(scheduledAt) === time);
}

/** Only another request replaces the request of a range retry. */
function isOpenLatestRun({ record, now }: ListedJob, time: number): boolean {
  if (time !== latestUndecidedTime(record, now) || findRequest(record, time)) return false;
  return findUndecidedRun(record, time, now) !== undefined;
}

/** A resolved request counts too, because it may have been resolved by mistake. */
function hasUnfulfilledRequest(record: JobRecord, time: number): boolean {
  const request = findRequest(record, time);
  const isRunning = [request, findTime(record, time)].some((run) => run?.state === 'running');
  return request !== undefined && !isRunning && outcomeOf(record, time) !== 'done';
}

/** A resolved time is open again once an operator has retried it without a condition. */
function isClosedForRetry(record: JobRecord, time: number): boolean {
  const outcome = outcomeOf(record, time);
  const request = findRequest(record, time);
  const isRequested = request !== undefined && isOpenRequest(request);
  return outcome === 'done' || outcome === 'empty' || (isClosed(record, time) && !isRequested);
}
