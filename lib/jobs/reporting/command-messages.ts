import { formatTime } from '../../common/errors.js';
import { MOST_REQUESTS } from '../record/job-record.js';
import { adviseOnEarlierTime } from './advised-commands.js';
import type { Attention } from './job-attention.js';
import type { JobStatus } from './job-status.js';

/* The answers to an operator who pauses or resumes a job, or whose retry is refused. */

export function describeFullRequests(oldestTime: number): string {
  return `a job keeps ${MOST_REQUESTS} requests, and the one for ${formatTime(new Date(oldestTime))} is still open. Wait for its run, or resolve it.`;
}

export function describePause({ name, paused }: JobStatus): string {
  return `${name} is paused since ${formatTime(paused!.since)}, by ${paused!.by}. To let it run again, use \`--resume\`.`;
}

/** Must get the job as it was before the end of its pause. Only an instance with the job can list each time. */
export function describeDroppedTimes(job: JobStatus & Attention, now: Date, flags: string): string {
  const { name, schedule, droppedFrom, paused, canRetry } = job;
  if (!droppedFrom) return 'No scheduled time was dropped.';
  const first = droppedFrom > paused!.since ? Number(droppedFrom) : undefined;
  return (
    `The pause has dropped the scheduled times (${schedule}) from ${formatTime(droppedFrom)} until ${formatTime(now)}. ` +
    `If their work is needed, ${adviseOnEarlierTime(name, first, canRetry, flags)}, and do the same for each other scheduled time of that period.`
  );
}

export function describeIgnoredPause(name: string): string {
  return `An earlier release of nestjs-fenced-lock has run ${name} last. Its instances ignore the pause, so update or stop them.`;
}

export const SUMMARY_RETRY =
  'completed runs lie between those that were given up. Ask for each open run by its time, with `--at` or `{ at }`, and then mark the range as resolved.';
export const UNCOUNTED_RETRY =
  'only an instance that has the job can find the first open run of this range. Try again in a few seconds, or give the time with `--at` or `{ at }`.';

export const UNKNOWN_RETRY =
  'it is unknown whether a run has completed this time. It is too old, its schedule was off or not deployed yet, an earlier release has handled it or has had the job since, or the lock store has lost data or could not record runs. Look at your own data. If the work is not done, ask again without `--if-incomplete` or `ifIncomplete`.';

export function describeRefusedRetry({ isLoop }: Attention): string {
  const rule = isLoop
    ? 'a loop can be repeated only for its latest scheduled time, and within the `catchUp` that it had then. Otherwise, the marks of its completed calls may have expired.'
    : 'only a `@Cron` method with an expression, and without its own `once` or `oncePerTick`, can be repeated.';
  return `${rule} Do the work in another way, and mark the run as resolved.`;
}
