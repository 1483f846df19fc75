import { JOB_KINDS } from '../job-kind.js';
import { IDLE_CHECK_MS, isFrequent, URGENT_CHECK_MS } from '../schedule/job-periods.js';
import type { JobSchedule, TimedTick } from '../job.js';
import { asRepeatSeesIt } from '../record/changing-keys.js';
import {
  currentScheduleOf,
  findCurrentSchedule,
  findTime,
  hasCommonTimes,
  isInPause,
  isPaused,
  recordIdOf,
  START_GRACE_MS,
  type JobRecord,
  type RequestedRun,
} from '../record/job-record.js';
import { givenUpSpansOf, isDoneOrResolved } from '../record/past-runs.js';
import { findOtherInCharge, findPredecessor } from '../record/schedule-states.js';
import { findRequests, findRunningTimes, findStartableRequests } from '../record/requested-runs.js';
import { findFailedRun, findOpenRangeRetries } from '../record/range-retries.js';
import {
  asLost,
  handoversOf,
  hasFailure,
  isWaiting,
  retryTimeOf,
  tokenOf,
  type MethodEntry,
  type TimeEntry,
} from '../record/time-entry.js';
import {
  canRetryLoop,
  decidingEntry,
  findRetry,
  lastExecutionOf,
  latestEntry,
  owedEntries,
  toIncompleteRun,
  type IncompleteRun,
} from './incomplete-run.js';
import { findRangeRetryRun } from './range-retry-progress.js';

/** How often an instance asks for a key that another instance holds for a job. */
export const WATCH_MS = 2000;
/** Instances check a resolved run for a retry every few seconds, for this long after the decision and before the next time. */
const RECONSIDER_MS = 900_000;

/** A job whose scheduler runs on this instance. */
export interface ActiveJob {
  readonly schedule: JobSchedule;
  readonly lagMs: number;
  /** The first key that an execution would lock now. */
  readonly key?: string | undefined;
  /** This instance has seen that the times before this one are done. */
  readonly doneBefore: number;
}

/** An execution that holds a key. */
export type Holding = Pick<MethodEntry, 'token' | 'key' | 'holder' | 'at'>;

export interface Plan {
  /** The execution that this instance can start. */
  readonly start: TimedTick | undefined;
  /** The entry or the request whose start is due on any instance. If it does not start, that is reported. */
  readonly due: Pick<TimeEntry, 'time' | 'at'> | undefined;
  /** The problem of the latest scheduled time. */
  readonly incomplete: IncompleteRun | undefined;
  /** The problems of earlier times. After their report, the times before `settledBefore` are settled. */
  readonly earlier: readonly IncompleteRun[];
  readonly settledBefore: number;
  /** The executions that are lost if their lock ends. */
  readonly running: readonly Holding[];
  /** When to read the record again. Infinity if the next read of all jobs is enough. */
  readonly checkAt: number;
}

/** @param active undefined if this instance does not have the job, or has stopped it */
export function planJob(record: JobRecord, active: ActiveJob | undefined, now: number): Plan {
  const entries = owedEntries(record, now);
  const latest = latestEntry(record, now);
  const incomplete = latest && toIncompleteRun(record, latest, now);
  const next = findNextCatchUp(record, now);
  const firstOwed = next ?? findBacklogWhileOff(record, entries, now);
  const settledBefore = Math.min(findSettledTime(record, entries, now), firstOwed?.time ?? Infinity);
  const earlierTimes = new Set(entries.map(({ time }) => time).filter((time) => time < settledBefore));
  const earlier = [...earlierTimes].flatMap((time) => toIncompleteRun(record, decidingEntry(entries, time), now) ?? []);
  const [request] = findStartableRequests(record);
  const mayBeRetried = (latest && awaitsOperator(record, latest, now)) || isBeingRepaired(record, now);
  const checks = [
    nextDueCheck(record, active),
    ...entries.map(({ aliveUntil = Infinity }) => aliveUntil),
    // One instance could not start the run, but another one still can until the grace period ends.
    ...record.times.map(({ time, executions }) => (executions === 0 ? time + START_GRACE_MS : Infinity)),
    active && (request || (!isPaused(record) && (next || mayBeRetried))) ? now + URGENT_CHECK_MS : Infinity,
    (next && retryTimeOf(next)) ?? Infinity,
  ];
  const start =
    active && (isPaused(record) ? toRequestedRun(record, request, active.schedule) : findStart(record, active, now));
  const dueInRangeRetry = start?.repeat?.isInRangeRetry && { time: start.time, at: start.repeat.requestedAt! };
  return {
    start,
    due: isPaused(record) ? undefined : (findDue(record, now) ?? dueInRangeRetry),
    incomplete,
    earlier,
    settledBefore,
    running: findHoldings({ ...record, times: entries }),
    checkAt: Math.min(...checks.filter((at) => at > now)),
  };
}

/** Returns the executions that are lost if their lock ends. */
export function findHoldings(record: JobRecord): Holding[] {
  const entries = record.times.filter((entry) => entry.type === 'method').filter(({ state }) => state === 'running');
  return [...entries, ...findRequests(record, 'running')];
}

/** Whether a pause keeps the job from starting for this time. */
export function isHeldBack(record: JobRecord, time: number): boolean {
  return isPaused(record) || isInPause(record, time);
}

/** Whether `catchUp` has to run an earlier time first. The caller holds the key, so no execution is still running. */
export function hasEarlierWork(record: JobRecord, time: number, now: number): boolean {
  const times = record.times.map(asLost);
  const next = findNextCatchUp({ ...record, times }, now);
  return next !== undefined && next.time < time && isInBacklog(record, next);
}

/**
 * Decides under the lock whether an execution can start, because another instance or an operator may have acted since the
 * tick. An execution that is still running in the record has lost its lock.
 * @param mayRerun whether the method asks for another execution after a crash, with `onBusy: 'rerun'`
 */
export function mayStart(record: JobRecord, tick: TimedTick, mayRerun: boolean, now: number): boolean {
  const found = findTime(record, tick.time);
  const reason = tick.repeat?.reason;
  if (!JOB_KINDS[record.label.kind].hasOneRun || tick.isSimulated) return true;
  if (!found) return reason === undefined || reason === 'decorator';
  const entry = asLost(found);
  const retry = findRetry(record, entry, now);
  if (reason === 'decorator') return !isDoneOrResolved(record, entry);
  if (!toIncompleteRun(record, entry, now)) return false;
  // A run for a later time may have covered the work, for example in another time zone.
  if (reason === 'catchUp' && !isInBacklog(record, entry) && latestEntry(record, now)?.time !== tick.time) return false;
  if (reason !== undefined) return retry === reason && tokenOf(entry) === tick.repeat!.afterToken;
  if (entry.executions === 0 || retry === 'catchUp') return true;
  // Without `catchUp`, an execution is handed over only if its method was not called.
  const hasNotStarted = handoversOf(entry) === entry.executions;
  return (mayRerun || hasNotStarted) && entry.state === 'lost' && entry.catchUpUntil === undefined;
}

function isInBacklog(record: JobRecord, { backlog }: TimeEntry): boolean {
  return backlog !== undefined && findCurrentSchedule(record)?.catchesUpAll === true;
}

/** Returns the oldest entry that `catchUp` repeats. Without a backlog, it repeats only the latest time. */
export function findNextCatchUp(record: JobRecord, now: number): TimeEntry | undefined {
  const latestTime = latestEntry(record, now)?.time;
  // The grace period leaves a due time to the scheduler. But the scheduler has already fired for a time in a backlog,
  // so waiting would only let a later time start first.
  const graceMs = findCurrentSchedule(record)?.catchesUpAll ? 0 : START_GRACE_MS;
  return owedEntries(record, now, graceMs).find(
    (entry) => (entry.time === latestTime || isInBacklog(record, entry)) && findRetry(record, entry, now) === 'catchUp',
  );
}

/** The times that the job owes come before the earlier ones that an operator has asked for. */
export function findStart(
  record: JobRecord,
  { key, schedule }: Pick<ActiveJob, 'key' | 'schedule'>,
  now: number,
): TimedTick | undefined {
  const entry = findOwnRepeat(record, key, now);
  const repeat = entry && toRepeat(record, entry, schedule, now);
  if (repeat || !schedule.timeAfter) return repeat;
  const [request] = findRequests(record, 'waiting');
  if (request) return toRequestedRun(record, request, schedule);
  const run = toRequestedRun(record, findRangeRetryRun(record, schedule, now), schedule);
  return run && { ...run, repeat: { ...run.repeat!, isInRangeRetry: true } };
}

function toRequestedRun(
  record: JobRecord,
  request: Pick<RequestedRun, 'time' | 'requestedAt'> | undefined,
  schedule: JobSchedule,
): TimedTick | undefined {
  if (!request || !schedule.timeAfter) return undefined;
  const { time, requestedAt } = request;
  const tick = { time, nextTime: schedule.timeAfter(time), schedule };
  const repeat = { reason: 'requested', afterToken: 0, requestedAt } as const;
  if (!JOB_KINDS[record.label.kind].isLoop) return { ...tick, repeat };
  // A loop has no key that would keep two of its runs apart.
  if (findRunningTimes(record).length > 0) return undefined;
  return { ...tick, repeat: { ...repeat, loop: { recordId: recordIdOf(record.label), execution: 0 } } };
}

/** Nothing is due while an execution runs, or during the pause after an error. */
function findDue(record: JobRecord, now: number): Plan['due'] {
  if (findRunningTimes(record).length > 0) return undefined;
  const latest = latestEntry(record, now);
  const isRequested = latest !== undefined && findRetry(record, latest, now) === 'requested';
  const entry = findNextCatchUp(record, now) ?? (isRequested ? latest : undefined);
  if (!entry) return findRequests(record, 'waiting')[0];
  // The report about a loop can come from any of its entries.
  const at = Math.max(...record.times.filter(({ time }) => time === entry.time).map((each) => each.at));
  return now < Math.max(entry.time, retryTimeOf(entry) ?? 0) ? undefined : { time: entry.time, at };
}

/** Returns the entry that an instance with this key would repeat. It leaves the runs of other regions to their instances. */
function findOwnRepeat(record: JobRecord, key: string | undefined, now: number): TimeEntry | undefined {
  const times = record.times.filter((entry) => asRepeatSeesIt(record, entry.time, key).times.includes(entry));
  const own = { ...record, times };
  return findNextCatchUp(own, now) ?? latestEntry(own, now);
}

function toRepeat(record: JobRecord, entry: TimeEntry, schedule: JobSchedule, now: number): TimedTick | undefined {
  const [{ time }, afterToken, retryAt = 0] = [entry, tokenOf(entry), retryTimeOf(entry)];
  const reason = findRetry(record, entry, now);
  if (!reason || reason === 'delayed' || !schedule.timeAfter || now < time) return undefined;
  const nextTime = schedule.timeAfter(time);
  const loop = JOB_KINDS[record.label.kind].isLoop
    ? { recordId: recordIdOf(record.label), execution: lastExecutionOf(record, entry) + 1 }
    : undefined;
  // The run by hand may complete the calls that are open.
  if (loop && findRequests(record, 'running').length > 0) return undefined;
  // A request can be for a run of an earlier schedule, so the next time of the current one does not limit it.
  if (reason === 'requested' && !loop) return { time, nextTime, schedule, repeat: { reason, afterToken } };
  // After a pause, the time can still be the latest one, although the marks of its calls have expired.
  if (reason === 'requested')
    return now < nextTime ? { time, nextTime, schedule, repeat: { reason, afterToken: 0, loop: loop! } } : undefined;
  const isInTurn = isInBacklog(record, entry)
    ? !record.times.some((other) => other.time < time && other.state === 'running')
    : now < nextTime || isInPause(record, nextTime);
  if (!isInTurn || now < retryAt) return undefined;
  // The run of a canary would do the work of the period a second time. A frequent job does not wait for that answer,
  // because its later times would have to wait too.
  const mayBeCanary = findOtherInCharge(record, now) && findPredecessor(record, now);
  if (mayBeCanary && entry.executions === 0 && !isFrequent(time, nextTime)) return undefined;
  if (!loop)
    return { time, nextTime, schedule, repeat: { reason, afterToken, ...(hasFailure(entry) && { hasFailed: true }) } };
  return { time, nextTime, schedule, repeat: { reason, afterToken: 0, loop } };
}

/** Returns the oldest entry of a backlog that can still start if the job is turned on again. */
function findBacklogWhileOff(record: JobRecord, entries: readonly TimeEntry[], now: number): TimeEntry | undefined {
  if (!findCurrentSchedule(record)?.isOff) return undefined;
  // A waiting entry also stands for the times after it, whose windows end later.
  const canStart = (entry: TimeEntry): boolean => isWaiting(entry) || now < (entry.catchUpUntil ?? 0);
  return entries.find((entry) => entry.backlog !== undefined && !isDoneOrResolved(record, entry) && canStart(entry));
}

/** Until its schedule is in charge, a time without a run settles nothing, because it can belong to a removed canary. */
function findSettledTime(record: JobRecord, entries: readonly TimeEntry[], now: number): number {
  const past = entries.filter(({ time }) => time <= now);
  const last = past.findLast(({ executions }) => executions > 0 || !findOtherInCharge(record, now));
  if (!last) return 0;
  const firstRunning = past.find(({ state }) => state === 'running');
  return Math.min(last.time + 1, past.at(-1)!.time, firstRunning?.time ?? Infinity);
}

/** Returns when the next scheduled time is missed if no run has started. */
function nextDueCheck(record: JobRecord, active: ActiveJob | undefined): number {
  const current = findCurrentSchedule(record);
  if (current?.nextAt === undefined || !hasCommonTimes(record, current)) return Infinity;
  if (active) return Math.max(current.nextAt, active.doneBefore) + START_GRACE_MS + active.lagMs;
  // Instances without the job don't read the record for each time of a frequent one.
  const runsBetweenChecks = current.lastRun !== undefined && current.nextAt - current.lastRun < IDLE_CHECK_MS;
  return runsBetweenChecks ? Infinity : current.nextAt + START_GRACE_MS;
}

/** An operator who has retried a range, or one of several runs that were given up, is likely to act on the rest. */
function isBeingRepaired(record: JobRecord, now: number): boolean {
  const { rangeRetries = [], requests = [] } = record;
  if (findOpenRangeRetries(record).length > 0) return true;
  const hasRest = givenUpSpansOf(record).length > 0 || rangeRetries.some((each) => findFailedRun(record, each));
  return hasRest && requests.some(({ at }) => now - at < RECONSIDER_MS);
}

/** Whether an operator is likely to ask for another execution. */
function awaitsOperator(record: JobRecord, latest: TimeEntry, now: number): boolean {
  const isRepeatable = JOB_KINDS[record.label.kind].hasOneRun || canRetryLoop(record, latest.time, now);
  if (!isRepeatable || latest.state === 'done' || latest.state === 'running') return false;
  if (!isDoneOrResolved(record, latest)) return true;
  const { nextAt = Infinity } = currentScheduleOf(record);
  return Math.min(now - (record.decision?.at ?? 0), nextAt - now) < RECONSIDER_MS;
}
