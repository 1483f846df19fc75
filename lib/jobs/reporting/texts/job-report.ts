import { formatTime } from '../../../common/errors.js';
import { formatCompactDuration } from '../../../common/format-duration.js';
import { HANGING_ADVICE } from '../../hanging-advice.js';
import type { ReportedJob } from '../job-attention.js';
import type { JobStatus } from '../job-status.js';
import { hasFailedExtraRun, isUnknown } from '../run-situation.js';
import { adviseOnIncomplete, linkTo } from './advice.js';
import { describeFirstTime, describeRuns, explainIncomplete } from './incomplete-runs.js';
import { explainOverdue } from './overdue-jobs.js';

/* The report about a job in the log, on the command line and on the dashboard. */

/** Returns the one report about a job, with the cause and what to do. Undefined if the job has no problem. */
export function describeProblem(job: ReportedJob, flags: string): string | undefined {
  const subject = `${job.name} (${job.schedule})`;
  if (job.paused && !job.givenUp) return undefined;
  if (job.overdue) return `The scheduled job ${subject} is overdue: ${explainOverdue(job, flags)}`;
  if (!job.incomplete) return undefined;
  const time = describeFirstTime(job.incomplete);
  const { requested, retry } = job.incomplete;
  const details = explainIncomplete(job) + adviseOnIncomplete(job, flags);
  if (requested && retry) return `A run of ${subject} for ${time} is waiting: ${details}`;
  if (hasFailedExtraRun(job)) return `An extra run of ${subject} for ${time} has not succeeded: ${details}`;
  return `No run of ${subject} is ${isUnknown(job) ? 'known to be ' : ''}completed for ${time}: ${details}`;
}

/** A request that is the incomplete run has its report in `describeProblem`. */
export function describeWaitingRequest({ name, schedule, requested, incomplete }: JobStatus): string | undefined {
  if (!requested || Number(requested) === Number(incomplete?.scheduledAt)) return undefined;
  return `A run of ${name} (${schedule}) for ${formatTime(requested)} is waiting: an operator has asked for it.`;
}

/** Lists the runs that were given up, except for the one that `describeProblem` explains. */
export function describeOtherGivenUpRuns({
  name,
  incomplete,
  givenUp = [],
}: Pick<JobStatus, 'name' | 'incomplete' | 'givenUp'>): string | undefined {
  const others = givenUp.filter(
    (run) => Number(run.scheduledAt) !== Number(incomplete?.scheduledAt) || (run.range && !incomplete?.range),
  );
  if (others.length === 0) return undefined;
  return `These runs of ${name} were given up too, and each needs a retry or has to be marked as resolved: ${others.map(describeRuns).join(', ')}.`;
}

/** A job can have this problem beside the one of `describeProblem`. Undefined if no run hangs. */
export function describeHangingRun({ name, hanging, runs }: JobStatus): string | undefined {
  if (!hanging) return undefined;
  const run = runs.findLast(({ result }) => result === 'running');
  const place = run ? ` on ${run.pod} (pid ${run.pid})` : '';
  const { startedAt, runningMs, usualMs } = hanging;
  const usual =
    usualMs === undefined ? '' : `, although its recent runs took at most ${formatCompactDuration(usualMs)}`;
  return `The run of ${name} that started at ${formatTime(startedAt)}${place} has not ended after ${formatCompactDuration(runningMs)}${usual}. ${HANGING_ADVICE}${linkTo('lockjobhanging')}`;
}
