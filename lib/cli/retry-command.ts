import { formatTime } from '../common/errors.js';
import { quote } from '../common/redact.js';
import { hasNextRun, type WatchedJob } from '../jobs/reporting/job-attention.js';
import { commandFor, resolveCommand } from '../jobs/reporting/texts/advice.js';
import { describeKeyCondition, describeRange } from '../jobs/reporting/texts/incomplete-runs.js';
import { describeNearestTime } from '../jobs/reporting/texts/refused-retries.js';
import { isUnattended } from '../jobs/reporting/job-status.js';
import type { LockManager } from '../manager/lock-manager.js';
import type { CliArguments } from './usage.js';
import { hasOnlyUnknownTimes, outcomeOf } from '../jobs/record/past-runs.js';
import { describeOmissions } from './answers/range-retries.js';

/** What an action of an operator has done. */
export interface Outcome {
  readonly ok: boolean;
  readonly message: string;
  /** For `--resume`: the scheduled times in this range have had no run. */
  readonly dropped?: { readonly from: Date; readonly until: Date } | undefined;
}

/** @param message is used if the job has had a run to act on */
export function toDecision(ok: boolean, message: string): Outcome {
  return { ok, message: ok ? message : 'This job has no failed, lost or missed run for its latest scheduled time.' };
}

export async function runNow(locks: LockManager, job: WatchedJob, evenIfPaused: boolean): Promise<Outcome> {
  const result = await locks.runJob(job.name, { evenIfPaused });
  if (result === 'paused')
    return {
      ok: false,
      message: 'Nothing was requested, because this job is paused. To run it once, add --even-if-paused.',
    };
  if (result === 'running')
    return { ok: false, message: 'Nothing was requested, because this job is already running.' };
  const start =
    isUnattended(job) || (job.paused ? job.off : !hasNextRun(job))
      ? 'No instance runs this job at the moment, so the run starts only when one does.'
      : 'Within a minute, an instance that has the job starts it, or later if its key is busy.';
  const pause = job.paused ? ' The job stays paused.' : '';
  return { ok: true, message: `Requested. ${start}${pause} \`jobs\` shows the result.` };
}

export async function retryRun(
  locks: LockManager,
  job: WatchedJob,
  { at, 'if-incomplete': ifIncomplete = false }: CliArguments,
  flags: string,
): Promise<Outcome> {
  const { name, givenUp, incomplete } = job;
  if (!at) {
    // With several open runs, the operator can't know which one the command chooses.
    const choice = givenUp ? ` This is the run for ${formatTime(incomplete!.scheduledAt)}.` : '';
    return toDecision(await locks.retryJob(name), describeRequest(job, at) + choice);
  }
  const ok = await locks.retryJob(name, { at, ifIncomplete });
  const nearest = describeNearestTime(job.record, Number(at), Date.now());
  // Only an instance knows every time of a schedule, so the request is stored all the same.
  const doubt = nearest && ` But ${formatTime(at)} is not in the present schedule, so its run may not start.${nearest}`;
  if (!ifIncomplete) return toDecision(ok, describeRequest(job, at) + (doubt || warnOfRepeat(job, at, flags)));
  // A script that follows a warning has nothing left to do in either case.
  return { ok: true, message: ok ? describeRequest(job, at) + doubt : describeNeedlessRetry(job, at) + nearest };
}

export async function retryRange(
  locks: LockManager,
  job: WatchedJob,
  at: Date,
  until: Date,
  flags: string,
): Promise<Outcome> {
  const { name, record } = job;
  const range = { first: Number(at), last: Number(until) };
  const omissions = describeOmissions(record, range);
  if (await locks.retryJob(name, { at, until, ifIncomplete: true })) {
    const order = 'They run one after the other, oldest first, until one fails. `jobs` lists the runs that are left.';
    return { ok: true, message: `Requested. ${describeStartOfRangeRetry(job)} ${order}${omissions}` };
  }
  const message = `Nothing was requested, because this range has no run that can be retried.${omissions}`;
  // A script that retries the last days of a healthy job has nothing to do, which is no error.
  if (!hasOnlyUnknownTimes(record, { ...range, last: Math.min(range.last, Date.now()) })) return { ok: true, message };
  const advice = `Look at your own data. For each time whose work is not done, run \`${commandFor(name, flags)} --retry --at <time>\`.`;
  return { ok: false, message: `${message} ${advice}` };
}

function describeStartOfRangeRetry(job: WatchedJob): string {
  const subject = 'The runs of this range that are not done start';
  if (job.paused) return `${subject} after --resume.`;
  if (isUnattended(job) || !hasNextRun(job))
    return `${subject} when an instance runs this job. None does at the moment.`;
  return job.keyResult === undefined
    ? `${subject} within a minute.`
    : `${subject} on an instance whose key function returns ${quote(job.keyResult)}.`;
}

function describeRequest(job: WatchedJob, at: Date | undefined): string {
  const { incomplete, givenUp, record } = job;
  const shownTime = Number(incomplete?.scheduledAt);
  const isShownEarlier = incomplete?.requested || (givenUp && record.times.some(({ time }) => time > shownTime));
  const isForEarlierTime = isShownEarlier || (at !== undefined && Number(at) !== shownTime);
  const limit = isForEarlierTime ? '' : ', unless the next scheduled time comes first';
  if (job.paused) return `Requested. The retry starts after --resume${limit}.`;
  if (job.incomplete?.blockedBy === 'hanging')
    return 'Requested, but an earlier attempt of this job has not returned. The retry starts on another instance, or when the process of that attempt is restarted.';
  if (isUnattended(job) || !hasNextRun(job))
    return 'Requested, but no instance runs this job at the moment. The retry starts only when one does. If the job was removed on purpose, use --forget.';
  if (job.keyResult !== undefined) return `Requested. ${describeKeyCondition(job.keyResult)}`;
  if (job.isLoop) return `Requested. An instance repeats the unfinished calls${limit}.`;
  if (isForEarlierTime)
    return 'Requested. Within a minute, an instance that has the job checks the time, and starts the run when its key is free. `jobs` shows the result.';
  return 'Requested. An instance that has the job starts it when its key is free, unless its next scheduled time comes first.';
}

function describeNeedlessRetry({ record, notDone }: WatchedJob, at: Date): string {
  // The record does not tell a completed time from a moment between two of them, such as a time in a wrong zone.
  const state =
    outcomeOf(record, Number(at)) === 'resolved'
      ? 'marked as resolved'
      : 'already completed, or is not a scheduled time';
  const others = notDone ? ` Not done: ${notDone.map(describeRange).join(', ')}.` : '';
  return `Nothing was requested, because ${formatTime(at)} is ${state}.${others}`;
}

/** Begins with a space, or is empty. */
function warnOfRepeat(job: WatchedJob, at: Date, flags: string): string {
  // The runs of a loop are its calls, and a retry skips the completed ones.
  if (job.isLoop) return '';
  const outcome = outcomeOf(job.record, Number(at));
  const isCompleted = outcome === 'done';
  if (!isCompleted && outcome !== 'unknown') return '';
  const risk = isCompleted
    ? 'A run has already completed this time, so its work is done again.'
    : 'This time may have been completed. If it was, its work is done again.';
  return ` ${risk} To prevent that, run ${resolveCommand(job, Number(at), flags)} before it starts. If it has started, let it finish.`;
}
