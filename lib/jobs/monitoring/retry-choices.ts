import { type IncompleteRun } from '../planning/incomplete-run.js';
import { findUndecidedRun, latestUndecidedTime } from '../planning/open-decisions.js';
import { findTime, type JobRecord } from '../record/job-record.js';
import { isClosed, outcomeOf } from '../record/past-runs.js';
import { findRequest, isOpenRequest } from '../record/requested-runs.js';
import type { ListedJob } from './job-overview.js';

/* Which run an operator means. */

export function isShownRequest({ status: { incomplete, requested } }: ListedJob, time: number): boolean {
  if (!incomplete) return Number(requested) === time;
  return incomplete.requested === true && Number(incomplete.scheduledAt) === time;
}

/** Returns the run or the range that begins at this time. */
export function findGivenUpRun({ status }: ListedJob, time: number): IncompleteRun | undefined {
  return status.givenUp?.find(({ scheduledAt }) => Number(scheduledAt) === time);
}

/** Only another request replaces the request of a range retry. */
export function isOpenLatestRun({ record, now }: ListedJob, time: number): boolean {
  if (time !== latestUndecidedTime(record, now) || findRequest(record, time)) return false;
  return findUndecidedRun(record, time, now) !== undefined;
}

/** A resolved request counts too, because it may have been resolved by mistake. */
export function hasUnfulfilledRequest(record: JobRecord, time: number): boolean {
  const request = findRequest(record, time);
  const isRunning = [request, findTime(record, time)].some((run) => run?.state === 'running');
  return request !== undefined && !isRunning && outcomeOf(record, time) !== 'done';
}

/** A resolved time is open again once an operator has retried it without a condition. */
export function isClosedForRetry(record: JobRecord, time: number): boolean {
  const outcome = outcomeOf(record, time);
  const request = findRequest(record, time);
  const isRequested = request !== undefined && isOpenRequest(request);
  return outcome === 'done' || outcome === 'empty' || (isClosed(record, time) && !isRequested);
}
