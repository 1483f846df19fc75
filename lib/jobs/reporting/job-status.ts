import { JOB_KINDS } from '../job-kind.js';
import { CHECK_ROUND_MS, OVERDUE_GRACE_MS } from '../schedule/job-periods.js';
import { findGivenUpRuns } from '../planning/given-up-runs.js';
import { findIncompleteRun, findRequestedRun, latestEntry, type IncompleteRun } from '../planning/incomplete-run.js';
import { findRestartingRun } from '../planning/restarting-run.js';
import {
  currentScheduleOf,
  findCurrentSchedule,
  isPaused,
  isSuspended,
  recordIdOf,
  START_GRACE_MS,
  type JobRecord,
  type RecordedSchedule,
} from '../record/job-record.js';
import { isResolved } from '../record/past-runs.js';
import { findRequests, isWaitingExtraRun } from '../record/requested-runs.js';
import { findObstacleOfRangeRetry, findRangeRetriesUnderWay } from '../record/range-retries.js';
import { findRunningSince, longestDurationOf } from '../record/run-durations.js';
import { readStoredSchedule } from '../schedule/stored-schedule.js';
import { runsOf, type JobEvents, type RunEvent } from '../storage/job-events.js';
import { findMissedTimes, findNotDoneRanges, type MissedTimes, type NotDoneRange } from './not-done.js';

/** A run hangs if it takes this many times as long as the longest recent one. */
const HANGING_FACTOR = 3;
/** It must also exceed that one by this time, because a run of seconds can easily take ten times as long. */
const HANGING_MARGIN_MS = 600_000;
/** Without an earlier run to compare with, a run hangs after half its period, but not before this time. */
const FIRST_HANGING_MS = 1_800_000;

/** A run that has not ended, and takes far longer than expected. */
export interface HangingRun {
  readonly startedAt: Date;
  /** How long it has run so far. */
  readonly runningMs: number;
  /** The duration of the longest recent run that has succeeded. Undefined if none has. */
  readonly usualMs?: number | undefined;
}

/**
 * - `started`: this instance starts the run at once.
 * - `requested`: the run starts when an instance that has the job sees the request, and the key is free.
 * - `running`, `paused`: the job is in this state, so nothing was requested.
 */
export type RunJobResult = 'started' | 'requested' | 'running' | 'paused';

/** The options of `LockManager.runJob()`. */
export interface RunJobOptions {
  /** Runs the job once although it is paused, for example to check a repair. It stays paused. Default: false. */
  readonly evenIfPaused?: boolean;
}

/** One run of a scheduled job. */
export interface JobRun {
  /** `lost`: the lock was lost during the run, for example because the process was killed, or a shutdown has interrupted the run. */
  readonly result: 'running' | 'done' | 'failed' | 'lost';
  /** The scheduled time of a `@Cron` method. */
  readonly scheduledAt?: Date;
  readonly startedAt: Date;
  /** The host name of the process. On Kubernetes this is the name of the pod. */
  readonly pod: string;
  readonly pid: number;
  /** Unknown while the job runs, and if its process was killed. */
  readonly durationMs?: number;
  /** The class of the error that a failed run has thrown. */
  readonly error?: string;
  /** The first line of its message, shortened, and with secrets hidden as in the log. */
  readonly errorMessage?: string;
  /** The class and the `code` of the innermost `cause` of that error, as in `DatabaseError 23505`. Never has its message. */
  readonly errorCause?: string;
  /** Counts the runs for one scheduled time, from 1. Only with `catchUp`, and after `retryJob()`. */
  readonly attempt?: number;
  /** An operator has started the run, with `runJob()` or with the retry of a range or of an earlier time. */
  readonly byHand?: true;
  /** The run has passed its lock to another process with `lock.transfer()`. */
  readonly transferred?: true;
  /** The first key of the call, for a method with `oncePerTick`. Missing if it is too long for the history. */
  readonly key?: string;
}

/** A `@Cron` or `@Interval` method with `@WithLock`, with its runs on all instances. */
export interface JobStatus {
  /** The class and the method. If several jobs have the same ones, the key or the calling job follows in parentheses. */
  readonly name: string;
  /** The cron expression, or the interval. */
  readonly schedule: string;
  /** The next scheduled time. If it is in the past, no run has started then. Undefined while the job is off or paused. */
  readonly nextAt?: Date;
  /** No run has succeeded for two periods and a minute, and no operator has resolved the latest one. */
  readonly overdue: boolean;
  /**
   * Set if the latest scheduled time has no completed run, and none is running. Otherwise, it can be an earlier time that
   * an operator has asked for. If neither needs a person, the first of `givenUp` takes their place. A run that
   * shutdowns have interrupted ten times stays here until it is completed, also while it runs.
   */
  readonly incomplete?: IncompleteRun;
  /**
   * With `times: 'all'`: the runs that are not completed, and that no instance will start, oldest first. Each stays here
   * until it is retried or resolved. Undefined if there are none.
   */
  readonly givenUp?: readonly IncompleteRun[];
  /**
   * The scheduled times that are neither completed nor resolved, oldest first. A range stays here until it is, or until
   * about ten later ones have replaced it. Most of them cause no alert. Undefined if there are none.
   */
  readonly notDone?: readonly NotDoneRange[];
  /** The scheduled time of the first run that waits for its start after `runJob()` or the retry of an earlier time. */
  readonly requested?: Date;
  /** The ranges whose retry with `until` is under way, oldest first. Undefined if there are none. */
  readonly retrying?: readonly { readonly first: Date; readonly last: Date }[];
  /**
   * Set while a run has taken three times as long as the longest recent one that succeeded, and 10 minutes longer. Before
   * the first success, the limit is half the period, and at least 30 minutes.
   */
  readonly hanging?: HangingRun;
  /** An operator has marked the run for the latest scheduled time as resolved. */
  readonly resolved?: true;
  /** Set while an operator has paused the job. */
  readonly paused?: { readonly by: string; readonly since: Date };
  /** The application has disabled or stopped the job. */
  readonly off?: true;
  /** When the last successful run has ended. */
  readonly lastSuccess?: Date;
  /** The last runs, latest first. */
  readonly runs: readonly JobRun[];
  /** The scheduled times without a run among the last 20 runs, latest first, unless they are resolved. Always empty for an `@Interval` method. */
  readonly missed: readonly MissedTimes[];
}

/** A job as it was found at a time of the store. */
export interface JobState {
  readonly record: JobRecord;
  readonly events: JobEvents;
  readonly now: number;
}

/** Returns a different name for each job. */
export function toUniqueNames(records: readonly JobRecord[]): string[] {
  const choices = records.map(({ label }) => {
    const { name, variant, key, hasChangingKey, givenName } = label;
    const detail = hasChangingKey ? givenName : (variant ?? key);
    return [name, `${name} (${detail ?? label.id})`, `${name} #${recordIdOf(label)}`];
  });
  const uses = new Map<string, number>();
  for (const name of choices.flat()) uses.set(name, (uses.get(name) ?? 0) + 1);
  return choices.map((names) => names.find((name) => uses.get(name) === 1) ?? names.at(-1)!);
}

/** The state comes from the record. The history adds the past runs. The job must have a schedule. */
export function toStatus(name: string, { record, events, now }: JobState): JobStatus {
  const current = currentScheduleOf(record);
  const nextAt = isSuspended(record, current) ? undefined : current.nextAt;
  const runs = runsOf(events);
  // Metrics and warnings need this without the history.
  const success = record.success ?? events.findLast(({ type }) => type === 'done');
  const givenUp = findGivenUpRuns(record, now);
  const recent = findRecentProblem(withoutNewExtraRuns(record, now), now);
  const [request] = findRequests(record, 'waiting');
  // A range includes its first run until the retry of that run has succeeded.
  const oldest = givenUp.find(({ scheduledAt }) => Number(scheduledAt) !== Number(recent?.scheduledAt));
  const incomplete = recent && !recent.retry ? recent : (oldest ?? findRestartingRun(record, now) ?? recent);
  const notDone = findNotDoneRanges(record);
  const hanging = findHangingRun(record, now);
  const latest = latestEntry(record, now);
  const retrying = findRangeRetriesUnderWay(record).map(({ first, last }) => ({
    first: new Date(first),
    last: new Date(last),
  }));
  const isLatestResolved = latest !== undefined && isResolved(record, latest.time);
  // The decision ends at the next time. An interval records no missed times that would end it otherwise.
  const hasCurrentDecision = isLatestResolved && now < (nextAt ?? 0) + START_GRACE_MS;
  return {
    name,
    schedule: current.text,
    ...(nextAt === undefined ? {} : { nextAt: new Date(nextAt) }),
    overdue: now > overdueTimeOf(record) && !hasCurrentDecision,
    ...(incomplete ? { incomplete } : {}),
    ...(givenUp.length > 0 ? { givenUp } : {}),
    ...(notDone.length > 0 ? { notDone } : {}),
    ...(request ? { requested: new Date(request.time) } : {}),
    ...(retrying.length > 0 ? { retrying } : {}),
    ...(hanging ? { hanging } : {}),
    ...(isLatestResolved ? { resolved: true } : {}),
    ...(isPaused(record) ? { paused: { by: record.pause!.by, since: new Date(record.pause!.since) } } : {}),
    ...(current.isOff ? { off: true } : {}),
    ...(success ? { lastSuccess: new Date(success.at) } : {}),
    runs: runs.map(toRun).reverse(),
    missed: findMissedTimes(record, events),
  };
}

/** A request for a time that had no problem is none either, until each instance can have read it. */
function withoutNewExtraRuns(record: JobRecord, now: number): JobRecord {
  const requests = record.requests?.filter(
    (each) => now >= each.at + CHECK_ROUND_MS || !isWaitingExtraRun(record, each),
  );
  return { ...record, requests };
}

/** Returns the problem of the latest scheduled time, or else that of a time that an operator has asked for. */
export function findRecentProblem(record: JobRecord, now: number): IncompleteRun | undefined {
  const latest = findIncompleteRun(record, now);
  const requested = findRequestedRun(record);
  // The entry of the latest time does not show the run that a range retry has made for it.
  const isSameTime = !latest?.retry && Number(latest?.scheduledAt) === Number(requested?.scheduledAt);
  const isBehindBlockedRun = requested?.blockedBy !== undefined && findObstacleOfRangeRetry(record) !== undefined;
  return latest && !isSameTime && !isBehindBlockedRun ? latest : requested;
}

/**
 * Whether no instance has had the job since it was missed. Any such instance would have advanced `nextAt`. Nobody has
 * stored that miss, so the reader adds it with `presumed`.
 */
export function isUnattended({ incomplete, nextAt }: JobStatus): boolean {
  return incomplete?.cause === 'absent' && nextAt !== undefined && nextAt <= incomplete.scheduledAt;
}

/** The last success decides, or a later change of the schedule. Infinity if the job is off or paused, or has a date. */
export function overdueTimeOf(record: JobRecord): number {
  const current = findCurrentSchedule(record);
  const { success } = record;
  if (current?.overdueAt === undefined || isPaused(record)) return Infinity;
  // During a deployment, an instance with the previous schedule can run the job after the change.
  const afterSuccess = success && success.at >= current.since ? (success.overdueAt ?? Infinity) : 0;
  const overdueAt = Math.max(current.overdueAt, afterSuccess);
  return isSuspended(record, current) ? estimateTimeAfterPause(record, current) + CHECK_ROUND_MS : overdueAt;
}

/** Only an instance with the job can calculate its times. If none has seen the end of a pause, they count as regular. */
function estimateTimeAfterPause({ pause, times }: JobRecord, schedule: RecordedSchedule): number {
  const { nextAt = Infinity, overdueAt = Infinity, since } = schedule;
  const resumedAt = pause!.until!;
  if (nextAt >= resumedAt) return nextAt;
  const previous = times.findLast(({ time }) => since <= time && time < nextAt);
  // Until the first time has passed, `overdueAt` has the second one.
  const periodMs = previous ? nextAt - previous.time : overdueAt - OVERDUE_GRACE_MS - nextAt;
  return periodMs > 0 ? nextAt + Math.ceil((resumedAt - nextAt) / periodMs) * periodMs : resumedAt;
}

function findHangingRun(record: JobRecord, now: number): HangingRun | undefined {
  const [since, usualMs] = [findRunningSince(record), longestDurationOf(record)];
  if (since === undefined) return undefined;
  const runningMs = now - since;
  const limitMs =
    usualMs === undefined
      ? Math.max(periodOf(currentScheduleOf(record)) / 2, FIRST_HANGING_MS)
      : Math.max(HANGING_FACTOR * usualMs, usualMs + HANGING_MARGIN_MS);
  return runningMs > limitMs ? { startedAt: new Date(since), runningMs, usualMs } : undefined;
}

/** `nextAt` moves on with each time that a long run skips, so the expression comes first. Infinity for a date. */
function periodOf({ text, zone = 'UTC', since, nextAt, lastRun = nextAt ?? since }: RecordedSchedule): number {
  return (readStoredSchedule(text, zone)?.(lastRun) ?? nextAt ?? Infinity) - lastRun;
}

function toRun({ type, run, mode }: RunEvent): JobRun {
  const { key, pod, pid, scheduledAt, startedAt, durationMs, attempt, transferred } = run;
  const [error, errorMessage] = run.error?.split(/: (.*)/s) ?? [];
  return {
    result: type as JobRun['result'],
    ...(scheduledAt === undefined ? {} : { scheduledAt: new Date(scheduledAt) }),
    startedAt: new Date(startedAt),
    pod,
    pid,
    ...(durationMs === undefined ? {} : { durationMs }),
    ...(error === undefined ? {} : { error }),
    ...(errorMessage ? { errorMessage } : {}),
    ...(run.cause ? { errorCause: run.cause } : {}),
    ...(attempt === undefined ? {} : { attempt }),
    ...(run.nextTime === undefined ? {} : { byHand: true }),
    ...(transferred ? { transferred } : {}),
    ...(mode && JOB_KINDS[mode]?.isLoop && key ? { key } : {}),
  };
}
