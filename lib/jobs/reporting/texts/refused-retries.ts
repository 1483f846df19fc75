import { formatTime } from '../../../common/errors.js';
import { MOST_REQUESTS, type JobRecord } from '../../record/job-record.js';
import { latestTimeOf } from '../../record/schedule-states.js';
import type { Attention } from '../job-attention.js';

/* Why the retry that an operator asks for is refused. */

export function describeFullRequests(oldestTime: number): string {
  return `a job keeps ${MOST_REQUESTS} requests, and the one for ${formatTime(new Date(oldestTime))} is still open. Wait for its run, or resolve it.`;
}

export function describeUnknownRetry(record: JobRecord, time: number, now: number): string {
  const nearest = describeNearestTime(record, time, now);
  // With several schedules, the time can belong to an earlier one.
  const isUnscheduled = nearest !== '' && record.schedules.length === 1;
  return (isUnscheduled ? 'it is not in the schedule of the job.' : UNKNOWN_RETRY) + nearest;
}

/** For a time in the future, or outside the schedule, as in a wrong zone. Begins with a space, or is empty. */
export function describeNearestTime(record: JobRecord, time: number, now: number): string {
  const nearest = time > 0 ? latestTimeOf(record, Math.min(time, now)) : 0;
  return nearest > 0 && nearest < time
    ? ` The last scheduled time before it that has passed is ${formatTime(new Date(nearest))}.`
    : '';
}

export const SUMMARY_RETRY =
  'completed runs lie between those that were given up. Ask for each open run by its time, with `--at` or `{ at }`, and then mark the range as resolved.';

export const UNCOUNTED_RETRY =
  'only an instance that has the job can find the first open run of this range. Try again in a few seconds, or give the time with `--at` or `{ at }`.';

const UNKNOWN_RETRY =
  'it is unknown whether a run has completed this time. It is too old, its schedule was off or not deployed yet, or the lock store has lost data or could not record runs. Look at your own data. If the work is not done, ask again without `--if-incomplete` or `ifIncomplete`.';

export const REFUSED_RUN =
  'a job with an interval or a date, or a `@Cron` method with its own `once` or `oncePerTick: false`, cannot be started in this way. Call the method yourself.';

export function describeRefusedRetry({ isLoop }: Attention): string {
  const rule = isLoop
    ? 'a loop can be repeated only for its latest scheduled time, within the `catchUp` that it had then, and before any run by hand. Otherwise, the marks of its completed calls may have expired, or may not exist.'
    : 'only a `@Cron` method with an expression, and without its own `once` or `oncePerTick`, can be repeated.';
  return `${rule} Do the work in another way, and mark the run as resolved.`;
}
