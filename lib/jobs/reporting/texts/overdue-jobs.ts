import { formatTime } from '../../../common/errors.js';
import { HANGING_ADVICE } from '../../hanging-advice.js';
import { OVERDUE_GRACE_MS } from '../../schedule/job-periods.js';
import type { ReportedJob } from '../job-attention.js';
import type { JobRun } from '../job-status.js';
import { hasFailedExtraRun } from '../run-situation.js';
import { findUnlistedRun } from '../last-run.js';
import { advise, adviseOnIncomplete, CLI, linkTo } from './advice.js';
import { describeError, describeFirstTime, explainIncomplete } from './incomplete-runs.js';
import { spanAt } from '../../record/span.js';

/* Why a job has had no success for too long, and that it has one again. */

/** Returns why a job is overdue and what to do, without its name. */
export function explainOverdue(job: ReportedJob, flags: string): string {
  const { lastSuccess, incomplete, runs } = job;
  const hasLaterRetry = job.record?.requests?.some(
    ({ state, token, at }) => state === 'done' && token > 0 && at > Number(lastSuccess ?? 0),
  );
  const since = lastSuccess ? `since ${formatTime(lastSuccess)}` : 'yet';
  const summary = `${hasLaterRetry ? 'apart from retries of earlier runs, ' : ''}no run has succeeded ${since}.`;
  if (!incomplete || hasFailedExtraRun(job) || (runs[0]?.result === 'running' && !job.interruptions))
    return `${summary} ${describeLastRun(job, flags)}`;
  const run = `The run for ${describeFirstTime(incomplete)} is not completed`;
  return `${summary} ${run}: ${explainIncomplete(job)}${adviseOnIncomplete(job, flags)}`;
}

function describeLastRun(job: ReportedJob, flags: string): string {
  const unlisted = findUnlistedRun(job);
  const run = unlisted ?? job.runs[0];
  const lastRun = unlisted ? `The last run has started at ${formatTime(unlisted.startedAt)}.` : describeListedRun(job);
  if (run?.result === 'running') {
    // A run that has only just started is not the reason why the job is overdue.
    const mayHang = (job.runningMs ?? Infinity) >= OVERDUE_GRACE_MS;
    const advice = mayHang
      ? HANGING_ADVICE + linkTo('lockjobhanging')
      : 'If it succeeds, the job is no longer overdue.';
    return `${describeEarlierFailure(job)}${lastRun} ${advice}`;
  }
  if (!job.hasJob) return lastRun + advise('unattended', job.name, spanAt(0), flags);
  return `${lastRun} This instance has the job, and starts it at its next time if its key is free, which \`${CLI} ls${flags}\` shows.${linkTo('lockjoboverdue')}`;
}

function describeListedRun(job: ReportedJob): string {
  const [run] = job.runs;
  return run ? `The last run ${describeStartAndEnd(job, run)}` : 'It has never started.';
}

/** A job that keeps failing can become overdue just after another run has started. Ends with a space, or is empty. */
function describeEarlierFailure(job: ReportedJob): string {
  const run = job.runs.find(({ result }) => result === 'failed' || result === 'lost');
  if (!run || Number(run.startedAt) < Number(job.lastSuccess ?? 0)) return '';
  return `An earlier run ${describeStartAndEnd(job, run)} `;
}

/** Continues a sentence whose subject is the run. */
function describeStartAndEnd(job: ReportedJob, run: JobRun): string {
  const start = `started at ${formatTime(run.startedAt)} on ${run.pod} (pid ${run.pid})`;
  switch (run.result) {
    case 'running':
      return `${start}, and has not ended.`;
    case 'failed':
      return `${start}, and failed${run.error === undefined ? '' : ` (${run.error})`}. ${describeError(job, undefined)}`;
    case 'lost':
      return `${start}, and was interrupted.`;
    case 'done':
      return `${start}. Since then, no instance has started it.`;
  }
}

export function describeRecovery(name: string): string {
  return `The scheduled job ${name} runs again.`;
}
