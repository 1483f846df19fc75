import { spanOf, type IncompleteRun } from '../planning/incomplete-run.js';
import { findTime } from '../record/job-record.js';
import { hasUnknownTimes, outcomeOf } from '../record/past-runs.js';
import { findRangeRetriesUnderWay, findRemainingSpans, hasRetryableRuns } from '../record/range-retries.js';
import { contains, within } from '../record/span.js';
import { hasNextRun, type ReportedJob } from './job-attention.js';
import { isUnattended, type JobRun } from './job-status.js';
import { findOpenCalls } from './open-calls.js';

/* The situation of an incomplete run decides its advice. `texts/incomplete-run-advice.ts` has the words for each one. */

/** Something else matters more than the question of whether to repeat the run. */
type Circumstance =
  /** An instance still tries to start it. */
  | 'delayed'
  /** Shutdowns keep interrupting it, and `catchUp` keeps repeating it. */
  | 'restarting'
  /** It was skipped for a long run, which has succeeded since. */
  | 'harmless'
  /** It should start again, and an instance has recorded why it does not. */
  | 'blocked'
  /** No instance has had the job since its time. */
  | 'unattended';

/** The run is repeated or replaced without an operator. */
type Outlook =
  | 'in a retried range'
  /** `catchUp` or a request starts it, and the process that reports it has the job. */
  | 'starts again'
  /** The same, but the job may be gone: the process that reports it lacks the job, or the job is overdue. */
  | 'starts unless removed'
  /** The same on the command line, which can't tell whether an instance has the job. */
  | 'starts if an instance runs'
  /** The next run of a frequent job follows within minutes. The command line skips this one, to give a person the choice. */
  | 'replaced soon';

/** The run stays incomplete until an operator acts. */
type Choice =
  /** An operator has asked to repeat a completed time, and that run has not succeeded. */
  | 'failed repetition'
  /** No retry can start it, because of the kind of its job, or because the job is off. */
  | 'resolve only'
  | 'range'
  /** Runs may have completed these times without a trace, so the retry of a range would leave them out. */
  | 'unknown range'
  /** The retry of a range would leave these runs out too. */
  | 'range of a replaced schedule'
  /** A run may have completed it without a trace. */
  | 'unknown'
  | 'single run';

export type RunSituation = Circumstance | Outlook | Choice;

/** The job must have an incomplete run. If several situations fit, the first one in the lists above counts. */
export function situationOfRun(job: ReportedJob): RunSituation {
  return findCircumstance(job) ?? findOutlook(job) ?? choiceOf(job);
}

function findCircumstance(job: ReportedJob): Circumstance | undefined {
  const { retry, harmless, blockedBy } = job.incomplete!;
  if (retry === 'delayed') return 'delayed';
  if (job.interruptions) return 'restarting';
  if (harmless && !job.overdue) return 'harmless';
  if (blockedBy) return 'blocked';
  return isUnattended(job) ? 'unattended' : undefined;
}

function findOutlook(job: ReportedJob): Outlook | undefined {
  const { hasJob, overdue, isFrequent, givenUp } = job;
  const { retry, requested } = job.incomplete!;
  if (isInRetriedRange(job)) return 'in a retried range';
  if (!retry) return isFrequent && !overdue && !requested && !givenUp ? 'replaced soon' : undefined;
  if (hasJob) return 'starts again';
  return overdue || hasJob === false ? 'starts unless removed' : 'starts if an instance runs';
}

function choiceOf(job: ReportedJob): Choice {
  const { record, paused } = job;
  const run = job.incomplete!;
  const isOff = !hasNextRun(job) && !paused;
  if (run.requested && record && outcomeOf(record, Number(run.scheduledAt)) === 'done') return 'failed repetition';
  if (run.resolveOnly || isOff) return 'resolve only';
  if (!run.range) return isUnknown(job) ? 'unknown' : 'single run';
  if (record && hasRetryableRuns(record, spanOf(run))) return 'range';
  return record && hasUnknownTimes(record, spanOf(run)) ? 'unknown range' : 'range of a replaced schedule';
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
  const { scheduledAt, range, requested, resolveOnly } = incomplete!;
  return (
    record !== undefined && !range && !requested && !resolveOnly && outcomeOf(record, Number(scheduledAt)) === 'unknown'
  );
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
