import { formatTime } from '../../common/errors.js';
import { findRetry, latestEntry } from '../../jobs/planning/incomplete-run.js';
import { findNextCatchUp } from '../../jobs/planning/job-planner.js';
import { currentScheduleOf } from '../../jobs/record/job-record.js';
import { findRequests } from '../../jobs/record/requested-runs.js';
import type { Attention, WatchedJob } from '../../jobs/reporting/job-attention.js';
import type { JobStatus } from '../../jobs/reporting/job-status.js';
import { commandFor } from '../../jobs/reporting/texts/advice.js';
import { describeWaitingRuns } from './backlog.js';

/* The answers to an operator who pauses or resumes a job. */

export function describePause({ name, paused }: JobStatus): string {
  return `${name} is paused since ${formatTime(paused!.since)}, by ${paused!.by}. To let it run again, use \`--resume\`.`;
}

/** Must get the job as it was before the end of its pause. Only an instance with the job can list each time. */
export function describeDroppedTimes(job: JobStatus & Attention, now: Date, flags: string): string {
  const { name, schedule, droppedFrom, paused, canRetry } = job;
  if (!droppedFrom) return 'No scheduled time was dropped.';
  const first = droppedFrom > paused!.since ? droppedFrom.toISOString() : '<time>';
  const action = canRetry
    ? `run \`${commandFor(name, flags)} --retry --at ${first} --if-incomplete\``
    : 'call the method yourself with the first one';
  return `The pause has dropped the scheduled times (${schedule}) from ${formatTime(droppedFrom)} until ${formatTime(now)}. If their work is needed, ${action}, and do the same for each other one.`;
}

/** Returns what starts first after the end of a pause. */
export function describeStartAfterPause({ record }: WatchedJob, now: number): string {
  const next = findNextCatchUp(record, now)?.time;
  const runs = describeWaitingRuns(record, now) ?? (next && `the open run for ${formatTime(new Date(next))}`);
  const latest = latestEntry(record, now);
  const isLatestRequested = latest !== undefined && findRetry(record, latest, now) === 'requested';
  const retries = [...(isLatestRequested ? [latest] : []), ...findRequests(record, 'waiting')];
  const isReplaceable = Boolean(runs) && !currentScheduleOf(record).catchesUpAll;
  const starts = [
    ...(runs ? [`\`catchUp\` first starts ${runs}.`] : []),
    ...(isReplaceable ? ['If the next scheduled time comes first, only the run for that time starts.'] : []),
    ...retries.map(({ time }) => `The requested retry for ${formatTime(new Date(time))} can start now.`),
  ];
  return starts.length > 0 ? starts.join(' ') : 'The job runs at its next scheduled time.';
}
