import { spanOf, type IncompleteRun } from '../planning/incomplete-run.js';
import { findTime } from '../record/job-record.js';
import { hasUnknownTimes, outcomeOf } from '../record/past-runs.js';
import { findRangeRetriesUnderWay, findRemainingSpans, hasRetryableRuns } from '../record/range-retries.js';
import { findRequest, findStartableRequests, isFailedExtraRun } from '../record/requested-runs.js';
import { contains, within, type Span } from '../record/span.js';
import { hasNextRun, type ReportedJob, type WatchedJob } from './job-attention.js';
import { isUnattended, type JobRun } from './job-status.js';
import { findOpenCalls } from './open-calls.js';

/** Decides the advice for runs that are not done. `texts/advice.ts` has the words for each situation. */
export type RunSituation =
  /** An instance still tries to start it, or the process that reports it is going to. */
  | 'under way'
  /** Shutdowns keep interrupting it, and `catchUp` keeps repeating it. */
  | 'restarting'
  /** It was skipped for a long run, which has succeeded since. */
  | 'harmless'
  /** It should start again, but an earlier attempt has lost its lock and has not returned. */
  | 'behind a hanging attempt'
  /** It should start again, and an instance has recorded another reason why it does not. */
  | 'blocked'
  /** No instance may have the job any more. */
  | 'unattended'
  | 'in a retried range'
  /** `catchUp` or a request starts it, but this process can't tell whether an instance has the job. */
  | 'needs an instance'
  /** The next run of a frequent job follows within minutes. The command line skips this one, to give a person the choice. */
  | 'replaced soon'
  /** An operator has asked to repeat a completed time, and that run has not succeeded. */
  | 'failed repetition'
  /** No retry can start it, because of the kind of its job, or because the job is off. */
  | 'resolve only'
  /** A run may have completed it without a trace. */
  | 'unknown'
  /** The retry of a range leaves these runs out, because a run of the current schedule may have done their work. */
  | 'replaced schedule'
  | 'retry';

/** The job must have an incomplete run. */
export function situationOfRun(job: ReportedJob): RunSituation {
  const { record, hasJob, overdue, isFrequent, givenUp, paused } = job;
  const run = job.incomplete!;
  if (run.retry === 'delayed') return 'under way';
  if (job.interruptions) return 'restarting';
  if (hasFailedExtraRun(job)) return 'failed repetition';
  if (run.harmless && !overdue) return 'harmless';
  if (run.blockedBy) return run.blockedBy === 'hanging' ? 'behind a hanging attempt' : 'blocked';
  if (isUnattended(job)) return 'unattended';
  if (isInRetriedRange(job)) return 'in a retried range';
  if (run.retry && hasJob) return 'under way';
  if (run.retry) return overdue || hasJob === false ? 'unattended' : 'needs an instance';
  if (isFrequent && !overdue && !run.requested && !givenUp) return 'replaced soon';
  if (run.resolveOnly || (!hasNextRun(job) && !paused)) return 'resolve only';
  if (run.range && record) return situationOfTimes({ record, canRetry: true }, spanOf(run));
  return isUnknown(job) ? 'unknown' : 'retry';
}

/** For a run that a later scheduled time has replaced. */
export function situationOfEarlierRun(job: ReportedJob, run: IncompleteRun): RunSituation {
  if (run.resolveOnly) return 'resolve only';
  return isUnknown({ ...job, incomplete: run }) ? 'unknown' : 'retry';
}

/** Whether the incomplete run is a request for a time that another run has completed. */
export function hasFailedExtraRun({ record, incomplete }: ReportedJob): boolean {
  const request = record && incomplete?.requested && findRequest(record, Number(incomplete.scheduledAt));
  return request ? isFailedExtraRun(record, request) : false;
}

/** For times that no instance will start by itself. */
export function situationOfTimes(
  { record, canRetry }: Pick<WatchedJob, 'record' | 'canRetry'>,
  span: Span,
): RunSituation {
  if (canRetry && hasRetryableRuns(record, span)) return 'retry';
  if (hasUnknownTimes(record, span)) return 'unknown';
  return canRetry ? 'replaced schedule' : 'resolve only';
}

/** Whether a pause holds back what the job would start next. */
export function waitsForResume({ paused, record }: ReportedJob): boolean {
  return paused !== undefined && !(record && findStartableRequests(record).length > 0);
}

/** Whether the retry of a range is going to start the incomplete run. */
export function isInRetriedRange({ record, incomplete }: ReportedJob): boolean {
  if (!record || !incomplete) return false;
  return findRangeRetriesUnderWay(record).some(
    (retry) =>
      contains(retry, spanOf(incomplete)) && within(findRemainingSpans(record, retry), spanOf(incomplete)).length > 0,
  );
}

/** Whether the store may have lost a completion of the incomplete run, so that `--if-incomplete` refuses it. */
export function isUnknown({ record, incomplete, isLoop }: ReportedJob): boolean {
  if (isLoop) return false;
  const { scheduledAt, range, requested, attempts, resolveOnly } = incomplete!;
  const isUnstartedRequest = requested && attempts === 0;
  if (!record || range || isUnstartedRequest || resolveOnly) return false;
  return outcomeOf(record, Number(scheduledAt)) === 'unknown';
}

/** `catchUp` starts an interrupted loop again at once, although a call has failed. */
export function isLoopInterrupted({ record, incomplete }: ReportedJob): boolean {
  const entry = record && findTime(record, Number(incomplete!.scheduledAt));
  return entry?.type === 'loop' && entry.state === 'lost';
}

/** Returns the incomplete run as the history has it. The history may lack it. */
export function findRun({ runs, record }: ReportedJob, incomplete: IncompleteRun): JobRun | undefined {
  const { scheduledAt, result } = incomplete;
  const openCalls = findOpenCalls(runs, record, incomplete).runs;
  return runs
    .filter((run) => run.key === undefined || openCalls.includes(run))
    .find((run) => run.result === result && Number(run.scheduledAt ?? scheduledAt) === Number(scheduledAt));
}
