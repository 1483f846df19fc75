import { DEFAULT_ATTEMPTS } from '../catch-up.options.js';
import { JOB_KINDS } from '../job-kind.js';
import { DATE_SCHEDULE } from '../job.js';
import {
  currentScheduleOf,
  findCurrentSchedule,
  findTime,
  hasCommonTimes,
  isInPause,
  runOf,
  scheduleIdOf,
  START_GRACE_MS,
  type JobRecord,
  type Obstacle,
  type ScheduleName,
} from '../record/job-record.js';
import { isDoneOrResolved, outcomeOf } from '../record/past-runs.js';
import type { Span } from '../record/span.js';
import { describeDifference, findOtherInCharge, findSchedule, standingOf } from '../record/schedule-states.js';
import { isFailedExtraRun, isOpenRequest } from '../record/requested-runs.js';
import { findObstacleOfRangeRetry, isMissedDuringRangeRetry } from '../record/range-retries.js';
import {
  handoversOf,
  hasFailure,
  isOfDowntime,
  retryTimeOf,
  RUN_STATES,
  tokenOf,
  type TimeEntry,
} from '../record/time-entry.js';

/** A scheduled time that a job still owes, usually the latest one. */
export interface IncompleteRun {
  /** For an `@Interval` method, the start of the run. */
  readonly scheduledAt: Date;
  /**
   * With `times: 'all'`: set if this stands for several successive runs that were given up, from `scheduledAt` on.
   * Successive runs that have not started share one entry, and so do six or more successive runs that have failed or
   * were interrupted. The latest run always has its own entry.
   * `retryJob()` starts the first of them, and `resolveJob()` resolves all of them.
   */
  readonly range?: {
    /** The scheduled time of the last run. */
    readonly last: Date;
    /** The number of runs. After a part of the range was resolved, it is missing until an instance has checked the job. */
    readonly count?: number;
    /** `count` has stopped at about 1,000 runs, so it is a lower limit. */
    readonly hasMore?: true;
    /**
     * Beyond 50 entries, the oldest ones are joined into this range, which therefore also contains completed runs. Look
     * in your log or your data for the runs that are not done, and retry each of them without `ifIncomplete`. Then call
     * `resolveJob()`, because nothing else ends the report.
     */
    readonly includesCompleted?: true;
  };
  /** As in `JobRun` and `MissedTimes`. */
  readonly result: 'failed' | 'lost' | 'missed' | 'skipped';
  /**
   * Why the time was missed, if that is known:
   * - `absent`: no instance with the job was ready to run it and connected to the lock store.
   * - `busy`: its key was taken.
   * - `unavailable`: the lock store was unavailable.
   */
  readonly cause?: 'absent' | 'busy' | 'unavailable';
  /**
   * The expression of another schedule that can also do the work of this period, followed by its time zone if that
   * differs. Set if the run belonged to that schedule, or if the time has had no run and that schedule is in charge.
   */
  readonly otherSchedule?: string;
  /** How often the job has started for this time. */
  readonly attempts: number;
  /**
   * Why an instance will start an attempt. Undefined if none will.
   * - `catchUp`: the option asks for it.
   * - `requested`: an operator has asked for it with `retryJob()`, or it became due during the retry of a range.
   * - `delayed`: an instance still tries to start the run, or has not recorded its start yet.
   */
  readonly retry?: 'catchUp' | 'requested' | 'delayed';
  /**
   * Why an attempt does not start, although `catchUp` or an operator asks for it:
   * - `hanging`: an earlier attempt of the job has lost its lock and has not returned, and no other instance has taken over yet.
   * - `unscheduled`: the requested time is not a scheduled time of the job.
   * - `unknown`: no attempt has started for two minutes, although the key is free.
   */
  readonly blockedBy?: 'hanging' | 'unscheduled' | 'unknown';
  /**
   * An operator has asked for this time with `runJob()` or `retryJob(name, { at })`. Until that run starts, `attempts` is
   * 0, and `result` is `missed`, unless an earlier run for this time has failed or was lost. The request for a time that
   * had no problem is incomplete only if it has not started after about a minute.
   */
  readonly requested?: true;
  /** The job has no `catchUp`, and the long run for which this time was skipped has succeeded. Nobody has to act. */
  readonly harmless?: true;
  /**
   * `retryJob()` can't complete this run: the job is an `@Interval` method, or has a date, its own `once`, or
   * `oncePerTick: false`. A loop can be retried only for its latest time, and within its `catchUp`.
   */
  readonly resolveOnly?: true;
}

export function spanOf({ scheduledAt, range }: IncompleteRun): Span {
  return { first: Number(scheduledAt), last: Number(range?.last ?? scheduledAt) };
}

/**
 * Returns the entries that count, oldest first. A time without a run counts only for the current schedule or on request,
 * and only when no run can start for it any more. A time in a pause does not count.
 */
export function owedEntries(record: JobRecord, now: number, graceMs = START_GRACE_MS): TimeEntry[] {
  const current = findCurrentSchedule(record);
  const schedule = current && scheduleIdOf(current);
  const requestedTime = record.decision?.kind === 'retry' ? record.decision.time : undefined;
  const isOwed = (entry: TimeEntry): boolean =>
    (entry.schedule === schedule || entry.time === requestedTime) &&
    entry.time + graceMs <= now &&
    !isInPause(record, entry.time);
  return record.times.filter((entry) => entry.executions > 0 || isOwed(entry));
}

/** Returns the entries of other schedules that have had no run. An instance starts only the times of its own schedule. */
export function findLeftEntries(record: JobRecord, own: ScheduleName, now: number): TimeEntry[] {
  const stored = findSchedule(record, own);
  // After the takeover, an instance with the other schedule reports what it skips.
  const tookOverAt = stored ? standingOf(record, stored, now).tookOverAt : now;
  return record.times
    .filter((entry) => entry.executions === 0 && entry.schedule !== scheduleIdOf(own))
    .filter((entry) => entry.time < tookOverAt || isOfDowntime(entry))
    .filter(
      ({ time, aliveUntil = 0 }) => !isInPause(record, time) && now >= Math.max(time + START_GRACE_MS, aliveUntil),
    );
}

/** Returns the entry that decides the state of a time: a running one, or else the one with the worst problem. */
export function decidingEntry(entries: readonly TimeEntry[], time: number): TimeEntry {
  const rank = ({ state, type }: TimeEntry): number => {
    if (state === 'done') return -1;
    return state === 'running' ? Infinity : RUN_STATES.indexOf(state) + (type === 'call' && state === 'lost' ? 0.5 : 0);
  };
  return entries.filter((entry) => entry.time === time).reduce((one, other) => (rank(other) > rank(one) ? other : one));
}

/** A time in the future comes from a clock that is ahead. It is returned only if it has a problem and the present time has none. */
export function latestEntry(record: JobRecord, now: number): TimeEntry | undefined {
  const entries = owedEntries(record, now);
  const [present, last] = [entries.findLast(({ time }) => time <= now), entries.at(-1)].map(
    (entry) => entry && decidingEntry(entries, entry.time),
  );
  const hasProblem = (entry: TimeEntry | undefined): boolean =>
    entry !== undefined && entry.state !== 'running' && !isDoneOrResolved(record, entry);
  return !hasProblem(present) && hasProblem(last) ? last : (present ?? last);
}

export function findIncompleteRun(record: JobRecord, now: number): IncompleteRun | undefined {
  const entry = latestEntry(record, now);
  const run = entry && toIncompleteRun(record, entry, now);
  if (run?.result !== 'skipped' || run.retry || run.blockedBy) return run;
  const isHarmless = !hasCatchUp(record) && (record.success?.at ?? 0) > Number(run.scheduledAt);
  return isHarmless ? { ...run, harmless: true } : run;
}

/** Whether the owner of the job wants each run completed. */
export function hasCatchUp(record: JobRecord): boolean {
  return findCurrentSchedule(record)?.catchUpMs !== undefined;
}

/** Returns undefined if the time is completed, resolved, or still running. */
export function toIncompleteRun(record: JobRecord, entry: TimeEntry, now: number): IncompleteRun | undefined {
  const { time, state, executions } = entry;
  if (state === 'running' || state === 'done' || !isIncomplete(record, entry, now)) return undefined;
  const otherSchedule = describeOtherSchedule(record, entry, now);
  return {
    scheduledAt: new Date(time),
    // A loop that is lost before its first call has started nothing.
    result: entry.type === 'loop' && state === 'lost' && executions === 0 ? 'missed' : state,
    ...(entry.type === 'unstarted' && entry.cause && state === 'missed' && { cause: entry.cause }),
    ...(otherSchedule && { otherSchedule }),
    attempts: executions,
    ...toOutlook(record, entry, findRetry(record, entry, now)),
    ...(!canRetry(record) && !isWorthRetrying(record, time, now) && { resolveOnly: true }),
  };
}

/** Returns why an instance starts this time again. Both the planner and all reports take their answer from here. */
export function findRetry(record: JobRecord, entry: TimeEntry, now: number): IncompleteRun['retry'] {
  if (!isIncomplete(record, entry, now)) return undefined;
  const isCatchingUp = isCaughtUp(record, entry, now);
  // A request ends at the next scheduled time, so it must not take a run that is due out of its backlog.
  if (isCatchingUp && entry.backlog !== undefined && now >= (retryTimeOf(entry) ?? 0)) return 'catchUp';
  if (isRequested(record, entry) && (canRetry(record) || canRetryLoop(record, entry.time, now))) return 'requested';
  if (isCatchingUp) return 'catchUp';
  if (isMissedDuringRangeRetry(record, entry)) return 'requested';
  return now < (entry.aliveUntil ?? 0) ? 'delayed' : undefined;
}

/** Whether an operator can ask for a run of this job for any time. */
export function canRetry(record: JobRecord): boolean {
  return JOB_KINDS[record.label.kind].hasOneRun && findCurrentSchedule(record)?.text !== DATE_SCHEDULE;
}

/** Whether an operator can ask for a run for the latest time. For a loop, an instance must be able to find its cron job. */
export function canRunNow(record: JobRecord): boolean {
  const { kind, variant } = record.label;
  if (!JOB_KINDS[kind].isLoop) return canRetry(record);
  return variant !== undefined && hasCommonTimes(record, currentScheduleOf(record));
}

/** Only marks keep a loop from repeating its completed calls, and they are sure to last only as long as `catchUp`. */
export function canRetryLoop(record: JobRecord, time: number, now: number): boolean {
  const current = findCurrentSchedule(record);
  if (!JOB_KINDS[record.label.kind].isLoop || current?.catchUpMs === undefined) return false;
  if (!hasCommonTimes(record, current) || current.text === DATE_SCHEDULE) return false;
  return record.times
    .filter((entry) => entry.time === time)
    .every(({ schedule, catchUpUntil = 0 }) => schedule === scheduleIdOf(current) && now < catchUpUntil);
}

/** Returns what a decision stores about the last execution for the time of this entry. A loop has no token of its own. */
export function lastExecutionOf(record: JobRecord, entry: TimeEntry): number {
  return JOB_KINDS[record.label.kind].isLoop ? (findTime(record, entry.time) ?? entry).executions : tokenOf(entry);
}

/** Returns the reason that an instance has recorded for why this entry or request does not start. */
export function findObstacle(
  { obstacle }: JobRecord,
  { time, at }: Pick<TimeEntry, 'time' | 'at'>,
): Obstacle['reason'] | undefined {
  return obstacle?.time === time && obstacle.at > at ? obstacle.reason : undefined;
}

/** Returns the first request for an earlier time that has a problem, or else the first one that waits. */
export function findRequestedRun(record: JobRecord): IncompleteRun | undefined {
  const open = record.requests?.filter((each) => isOpenRequest(each) && each.state !== 'running') ?? [];
  const owed = open.filter((each) => !isFailedExtraRun(record, each));
  const { lastRun = 0 } = findCurrentSchedule(record) ?? {};
  // An extra run can have had new work to do, so its failure counts until the next scheduled run.
  const request = owed.find(({ state }) => state !== 'waiting') ?? owed[0] ?? open.findLast(({ at }) => at > lastRun);
  const blocked = owed.length === 0 ? findBlockedRangeRetryRun(record) : undefined;
  if (blocked || !request) return blocked;
  const { time, state } = request;
  const run = toUnstartedRetry(record, time);
  if (state === 'failed' || state === 'lost') return { ...run, result: state, attempts: 1 };
  const outlook = state === 'waiting' ? toOutlook(record, request, 'requested') : { blockedBy: 'unscheduled' as const };
  return { ...run, ...outlook };
}

function findBlockedRangeRetryRun(record: JobRecord): IncompleteRun | undefined {
  const obstacle = findObstacleOfRangeRetry(record);
  return obstacle && { ...toUnstartedRetry(record, obstacle.time), blockedBy: obstacle.reason };
}

function toUnstartedRetry(record: JobRecord, time: number): IncompleteRun {
  const outcome = outcomeOf(record, time);
  const result = outcome === 'failed' || outcome === 'lost' ? outcome : 'missed';
  // The run by hand of a loop leaves no marks, so a retry would repeat its completed calls.
  const { isLoop } = JOB_KINDS[record.label.kind];
  return { scheduledAt: new Date(time), requested: true, result, attempts: 0, ...(isLoop && { resolveOnly: true }) };
}

function isIncomplete(record: JobRecord, entry: TimeEntry, now: number): boolean {
  if (entry.state === 'running' || isDoneOrResolved(record, entry)) return false;
  // An instance that waits for the store has not started the run, so its time stays visible.
  const isDelayed = entry.type === 'unstarted' || (entry.type === 'method' && entry.state === 'lost');
  return isDelayed || now >= (entry.aliveUntil ?? 0);
}

/** Returns the obstacle in place of the promise of a retry, if an instance has recorded one. */
function toOutlook(
  record: JobRecord,
  owed: Pick<TimeEntry, 'time' | 'at'>,
  retry: IncompleteRun['retry'],
): Pick<IncompleteRun, 'retry' | 'blockedBy'> {
  if (!retry) return {};
  const blockedBy = findObstacle(record, owed);
  return blockedBy ? { blockedBy } : { retry };
}

function describeOtherSchedule(record: JobRecord, { state, schedule }: TimeEntry, now: number): string | undefined {
  const current = findCurrentSchedule(record);
  const hasNoRun = state === 'missed' || state === 'skipped';
  const other = hasNoRun
    ? findOtherInCharge(record, now)
    : record.schedules.find((each) => scheduleIdOf(each) === schedule);
  return other && describeDifference(other, current!);
}

/** Whether an operator has asked for another execution after this one. */
function isRequested(record: JobRecord, entry: TimeEntry): boolean {
  return record.decision?.time === entry.time && record.decision.afterToken === lastExecutionOf(record, entry);
}

function isWorthRetrying(record: JobRecord, time: number, now: number): boolean {
  return canRetryLoop(record, time, now) && latestEntry(record, now)?.time === time && !hasUnreachedCalls(record, time);
}

/**
 * Whether a retry has come through the loop without repeating the failures that are left. Either the loop does not make
 * these calls any more, or their marks don't tell a failure from a success.
 */
export function hasUnreachedCalls(record: JobRecord, time: number): boolean {
  const { decision, times } = record;
  const loop = findTime(record, time);
  if (decision?.kind !== 'retry' || decision.time !== time || loop?.type !== 'loop') return false;
  const open = times.filter((entry) => entry.time === time && entry.state !== 'done');
  // A later execution proves nothing, because it may not have continued an interrupted retry.
  const retry = decision.afterToken + 1;
  return loop.executions === retry && open.length > 0 && open.every(({ executions }) => executions < retry);
}

function isCaughtUp(record: JobRecord, entry: TimeEntry, now: number): boolean {
  const { time, catchUpUntil } = entry;
  const current = findCurrentSchedule(record);
  if (current?.catchUpMs === undefined || catchUpUntil === undefined || entry.schedule !== scheduleIdOf(current))
    return false;
  // No instance can start a cron job with a date again.
  if (current.text === DATE_SCHEDULE) return false;
  // A clock that is ahead can have started a run for a time in a pause. Later times must not wait for its repetition.
  if (isInPause(record, time)) return false;
  if (hasFinalError(record, entry, now) || !hasAttemptsLeft(record, entry)) return false;
  const outlastsWindow = runOf(record, entry).executions > 0 && current.catchUpAttempts !== undefined;
  return outlastsWindow || now < Math.min(catchUpUntil, time + current.catchUpMs);
}

/** Whether `catchUp` would repeat this entry if it had more `attempts`. */
export function isOutOfAttempts(record: JobRecord, entry: TimeEntry, now: number): boolean {
  return hasCatchUp(record) && !hasFinalError(record, entry, now) && !hasAttemptsLeft(record, entry);
}

function hasAttemptsLeft(record: JobRecord, entry: TimeEntry): boolean {
  const run = runOf(record, entry);
  return run.executions - handoversOf(run) < (currentScheduleOf(record).catchUpAttempts ?? DEFAULT_ATTEMPTS);
}

/** An operator's retry overrides the errors before it, until an execution has come to its end. */
function hasFinalError(record: JobRecord, entry: TimeEntry, now: number): boolean {
  if (!hasFailure(entry) || retryTimeOf(entry) !== undefined) return false;
  const { decision } = record;
  const run = runOf(record, entry);
  const isRetry =
    decision?.kind === 'retry' && decision.time === entry.time && decision.afterToken < lastExecutionOf(record, entry);
  return !(isRetry && run.state === 'lost' && isIncomplete(record, run, now));
}
