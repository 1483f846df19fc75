import { formatTime } from '../common/errors.js';
import { formatSpacedDuration } from '../common/format-duration.js';
import type { IncompleteRun } from '../jobs/planning/incomplete-run.js';
import { describeRuns } from '../jobs/reporting/texts/incomplete-runs.js';
import type { ReportedJob } from '../jobs/reporting/job-attention.js';
import { isInRetriedRange, isUnknown, waitsForResume } from '../jobs/reporting/run-situation.js';
import { isUnattended, type JobRun } from '../jobs/reporting/job-status.js';

const RESULTS: Readonly<Record<IncompleteRun['result'], string>> = {
  failed: 'has failed',
  lost: 'was interrupted or could not begin',
  missed: 'was missed',
  skipped: 'was skipped because the previous run had not ended',
};

const OBSTACLES: Readonly<Record<NonNullable<IncompleteRun['blockedBy']>, string>> = {
  hanging: 'an earlier attempt that hangs keeps one instance from starting it',
  unknown: 'it does not start although its key is free',
  unscheduled: 'that time is not in the schedule',
};

/** Says in one sentence what is wrong with a job. It has no advice, because the page has a button for each action. */
export function summarizeProblem(job: ReportedJob): string | undefined {
  const { hanging, overdue, incomplete, lastSuccess, runs } = job;
  const running = runs.findLast(({ result }) => result === 'running');
  if (hanging) {
    const { runningMs, usualMs } = hanging;
    const usual = usualMs === undefined ? '' : `, although recent runs took at most ${formatSpacedDuration(usualMs)}`;
    return `The run${placeOf(running)} has not ended after ${formatSpacedDuration(runningMs)}${usual}.`;
  }
  if (incomplete && !incomplete.retry && isUnknown(job))
    return `The result of the run for ${formatTime(incomplete.scheduledAt)} is unknown, so only your own data shows whether it is completed.`;
  // The buttons act on this run, so the sentence names it also if the job is overdue.
  if (incomplete) return `${describeRun(job, incomplete)}${describeOutlook(job, incomplete)}.`;
  if (!overdue) return undefined;
  const noSuccess = `No regular run has succeeded ${lastSuccess ? `since ${formatTime(lastSuccess)}` : 'yet'}`;
  return running ? `${noSuccess}, and the run${placeOf(running)} has not ended.` : `${noSuccess}.`;
}

function describeRun({ runs, isLoop, interruptions }: ReportedJob, incomplete: IncompleteRun): string {
  const { scheduledAt, range, result, attempts, requested, retry } = incomplete;
  if (range?.includesCompleted) return `\`catchUp\` has given up some of ${describeRuns(incomplete)}`;
  if (range) return `\`catchUp\` has given up ${describeRuns(incomplete)}`;
  const subject = `The run for ${formatTime(scheduledAt)}`;
  if (retry === 'delayed') return `${subject} is delayed`;
  if (interruptions) return `${subject} was interrupted by ${interruptions} shutdowns`;
  if (requested && attempts === 0) return `${subject} is requested`;
  // Naming one call would hide the others.
  if (isLoop && attempts > 0) return `${subject} has not completed all of its calls`;
  const run = runs.find(
    (each) => each.result === result && Number(each.scheduledAt ?? each.startedAt) === Number(scheduledAt),
  );
  const error = run?.error === undefined || run.error === 'Error' ? '' : ` with ${run.error}`;
  return `${subject} ${RESULTS[result]}${error}${placeOf(run)}`;
}

/** Returns the end of the sentence, from its comma on. It is empty if the run just waits for an operator. */
function describeOutlook(job: ReportedJob, { blockedBy, retry, otherSchedule }: IncompleteRun): string {
  if (blockedBy) return `, and ${OBSTACLES[blockedBy]}`;
  if (isUnattended(job)) return ', and no instance with this job has been running since';
  if (waitsForResume(job) && (retry || isInRetriedRange(job))) return ', and its retry waits for “Resume”';
  if (isInRetriedRange(job)) return ', and a retry is under way';
  if (retry) return ', and is waiting for an instance to start it';
  if (otherSchedule) return `, but a run of another schedule (${otherSchedule}) may cover the same work`;
  return '';
}

function placeOf(run: JobRun | undefined): string {
  return run ? ` on ${run.pod} (pid ${run.pid})` : '';
}
