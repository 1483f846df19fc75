import { JOB_KINDS } from '../job-kind.js';
import { CHECK_ROUND_MS, isFrequent, OVERDUE_GRACE_MS } from '../schedule/job-periods.js';
import { canRetry, hasCatchUp, hasUnreachedCalls, isOutOfAttempts, latestEntry } from '../planning/incomplete-run.js';
import { countSuspiciousInterruptions } from '../planning/restarting-run.js';
import { currentScheduleOf, isPaused, isSuspended, type JobRecord } from '../record/job-record.js';
import { findRunningSince } from '../record/run-durations.js';
import { retryTimeOf } from '../record/time-entry.js';
import type { KeptError } from '../storage/kept-errors.js';
import { isUnattended, overdueTimeOf, type JobStatus } from './job-status.js';

/** The facts that decide the alerts and the advice for a job, as one instance knows them. */
export interface Attention {
  /** The scheduler of this instance runs the job. The command line leaves it out, because it can't tell. */
  readonly hasJob: boolean;
  /** The next scheduled time follows the latest one within minutes. */
  readonly isFrequent: boolean;
  /** The job is overdue or incomplete, and only a person can end that, so health and alerts report it. */
  readonly needsAction: boolean;
  /** Its owner wants each run completed, so its alerts are critical. */
  readonly hasCatchUp: boolean;
  readonly canRetry: boolean;
  readonly isLoop: boolean;
  /** Only the number of `attempts` keeps `catchUp` from repeating the latest run. */
  readonly isOutOfAttempts: boolean;
  /** Set if `catchUp` repeats the incomplete run, and shutdowns have interrupted it more often than deploys explain. */
  readonly interruptions: number | undefined;
  /** Shows which calls of a loop are still open. */
  readonly record: JobRecord;
  /** The errors of open runs, which the history may have dropped. */
  readonly keptErrors?: readonly KeptError[];
  /** The record of a loop has incomplete calls whose keys the history may lack. */
  readonly hasUnnamedCalls: boolean;
  /** A retry of a loop has not repeated the failures that are left. */
  readonly hasUnreachedCalls: boolean;
  /** Set if the job is one result of a key function, so that only instances with the same result have it. */
  readonly keyResult: string | undefined;
  /** The age of the oldest run that has not ended, or 0. */
  readonly runningMs: number;
  /** The first time that the present pause has dropped, or the start of the pause if no instance has recorded that time. */
  readonly droppedFrom: Date | undefined;
}

export type WatchedJob = JobStatus & Attention;

/** The command line and the dashboard don't know which instances have a job. */
export type ReportedJob = JobStatus & Partial<Attention>;

export function toAttention(record: JobRecord, status: JobStatus, hasJob: boolean, now: number): Attention {
  const { overdue, incomplete, givenUp, paused, runs } = status;
  const latest = latestEntry(record, now);
  const [time, retryAt = 0] = [latest?.time ?? now, latest && retryTimeOf(latest)];
  const frequent = runsAgainSoon(record, time);
  // An instance without the job relies on a repeat only shortly after another instance has planned it.
  const isRepeated = incomplete?.retry !== undefined && (hasJob || now < retryAt + OVERDUE_GRACE_MS);
  // No later run replaces one that an operator has asked for.
  const isReplaced = frequent && !incomplete?.requested;
  // Each instance that has the job moves its next time on, also while a long run makes it skip that time.
  const isUnchecked = Number(status.nextAt ?? Infinity) + CHECK_ROUND_MS < now;
  // With `times: 'all'`, the next run replaces nothing. It only shows that an instance is there to start the missed ones.
  const lacksInstance = currentScheduleOf(record).catchesUpAll === true && (isUnattended(status) || isUnchecked);
  const healsItself =
    (isReplaced && !lacksInstance) || isRepeated || incomplete?.retry === 'delayed' || incomplete?.harmless;
  const isOff = currentScheduleOf(record).isOff === true || paused !== undefined;
  const { isLoop } = JOB_KINDS[record.label.kind];
  const openTime = Number(incomplete?.scheduledAt);
  const interruptions = incomplete?.retry === 'catchUp' ? countSuspiciousInterruptions(record, openTime) : undefined;
  const isStuck = interruptions !== undefined || !healsItself;
  const isNamed = (key: string | undefined): boolean =>
    runs.some((run) => key && run.key === key && run.result !== 'done' && Number(run.scheduledAt) === openTime);
  return {
    hasJob,
    isFrequent: frequent,
    needsAction: overdue || givenUp !== undefined || (incomplete !== undefined && isStuck && !isOff),
    hasCatchUp: hasCatchUp(record),
    canRetry: canRetry(record),
    isLoop,
    isOutOfAttempts: latest?.time === openTime && isOutOfAttempts(record, latest, now),
    interruptions,
    record,
    hasUnnamedCalls: record.times.some(
      (entry) => entry.type === 'call' && entry.time === openTime && entry.state !== 'done' && !isNamed(entry.key),
    ),
    hasUnreachedCalls: hasUnreachedCalls(record, openTime),
    keyResult: isLoop ? undefined : record.label.variant,
    runningMs: Math.max(0, now - (findRunningSince(record) ?? now)),
    droppedFrom: findDroppedFrom(record, now),
  };
}

/** The pause has ended, but no instance has noticed that yet. Only an instance can calculate the next time. */
export function isResuming({ record, paused, off }: ReportedJob): boolean {
  return record !== undefined && !paused && !off && isSuspended(record, currentScheduleOf(record));
}

export function hasNextRun(job: ReportedJob): boolean {
  return job.nextAt !== undefined || isResuming(job);
}

/** The next time of a schedule does not move on during a pause. */
function findDroppedFrom(record: JobRecord, now: number): Date | undefined {
  const { nextAt = Infinity } = currentScheduleOf(record);
  if (!isPaused(record) || nextAt > now) return undefined;
  return new Date(Math.max(nextAt, record.pause!.since));
}

function runsAgainSoon(record: JobRecord, time: number): boolean {
  const { nextAt = Infinity } = currentScheduleOf(record);
  // If no instance has recorded the time after the next one, the job is overdue shortly after it.
  const followingTime = nextAt > time ? nextAt : overdueTimeOf(record) - OVERDUE_GRACE_MS;
  return isFrequent(time, followingTime);
}
