import { JOB_KINDS } from '../job-kind.js';
import type { JobSchedule } from '../job.js';
import type { TimeAfter } from '../schedule/scheduled-times.js';
import { withoutOtherKeys } from './changing-keys.js';
import {
  CLOCK_TOLERANCE_MS,
  findCurrentSchedule,
  findSuspensions,
  findTime,
  isPaused,
  nextStamp,
  scheduleIdOf,
  type Decision,
  type JobRecord,
  type Obstacle,
  type RecordedSchedule,
} from './job-record.js';
import { toLedger } from './ledger-facts.js';
import { spanAt } from './span.js';
import { toOutcomes } from './outcome-facts.js';
import { withTidyOutcomes } from './outcome-transitions.js';
import { merge } from './record-merge.js';
import { confirmed, newSchedule, overdueTime, takenOver, withPassedTimes, type ScheduledJob } from './registration.js';
import { findSchedule, seemsNew } from './schedule-states.js';
import {
  asLost,
  firstKeyOf,
  handoversOf,
  hasFailure,
  lockKeyOf,
  retryTimeOf,
  tokenOf,
  type EndState,
  type LoopEntry,
  type MethodEntry,
  type MissCause,
  type TimeEntry,
  type UnstartedEntry,
} from './time-entry.js';

/* Each function takes a record and a fact, and returns the next record. `now` is the time of the store. */

export type Transition = (record: JobRecord, now: number) => JobRecord;

/** An execution that holds the key of a job. */
export interface Execution {
  readonly time: number;
  readonly token: number;
  readonly key: string;
  readonly holder: string;
}

/** Returns the entry of the execution that follows those in the record. */
export function nextExecution(record: JobRecord, own: ScheduledJob, execution: Execution, now: number): MethodEntry {
  const last = findTime(record, execution.time);
  const firstKey = last && firstKeyOf(last);
  return {
    ...newEntry(record, own, execution.time, now),
    ...execution,
    type: 'method',
    state: 'running',
    executions: (last?.executions ?? 0) + 1,
    handovers: last ? handoversOf(last) : 0,
    hasFailed: (last && hasFailure(last)) || undefined,
    retryAt: last && retryTimeOf(last),
    ...(firstKey !== execution.key && { firstKey }),
    ...(last?.backlog !== undefined && { backlog: last.backlog }),
  };
}

/** Returns the entry of a time for which this instance has started nothing. */
export function newEntry(record: JobRecord, own: ScheduledJob, time: number, now: number): UnstartedEntry {
  const { job, schedule } = own;
  return {
    type: 'unstarted',
    time,
    state: 'missed',
    at: nextStamp(record, now),
    schedule: scheduleIdOf(schedule),
    executions: 0,
    catchUpUntil: job.catchUpMs && time + job.catchUpMs,
    backlog: job.catchUpRules?.isForAllTimes ? findBacklog(record, own, now) : undefined,
  };
}

function findBacklog(record: JobRecord, own: ScheduledJob, now: number): number {
  // An instance that has started in an outage has no record yet. Its ticks form one backlog, which needs only two entries.
  const known = record.schedules.length === 0 ? record.times[0]?.backlog : findSchedule(record, own.schedule)?.since;
  // A run can come before the first check, and then registers its schedule itself.
  return known ?? now;
}

/** An execution has started, or a loop shows that it still runs. */
export function started(record: JobRecord, own: ScheduledJob, entry: TimeEntry, now: number): JobRecord {
  const withLosses = withInterruptedRunsLost(record, entry, now);
  const before = withTimesMissedBefore(withLosses, own, entry.time, now);
  const schedule = scheduleAfterStart(before, own.schedule, entry.time, now);
  const withSchedule = confirmed(before, own, now, schedule);
  const withStart = withEntry(withSchedule, entry, now);
  // The entry replaces that of the previous time, whose outcome extends its span in the same write.
  return withTidyOutcomes(withStart, own.schedule, now);
}

/** The execution of this entry holds its key, so each other one that still runs with that key has lost its lock. */
function withInterruptedRunsLost(record: JobRecord, entry: TimeEntry, now: number): JobRecord {
  const key = lockKeyOf(entry);
  if (key === undefined) return record;
  const interrupted = record.times.filter((each) => each.state === 'running' && lockKeyOf(each) === key);
  return interrupted.reduce((current, run) => lost(current, run, now), record);
}

/** The start moves the schedule past `time`. So the earlier times without a run come first, also those of a replaced schedule. */
function withTimesMissedBefore(record: JobRecord, own: ScheduledJob, time: number, now: number): JobRecord {
  const until = Math.min(time - 1, now);
  const afterTakeover = takenOver(record, own, own.switch?.since ?? until, now);
  return withPassedTimes(afterTakeover, own.schedule, until, now);
}

/** Returns the schedule with `time` as its last run. A run can come before the first check has registered the schedule. */
function scheduleAfterStart(record: JobRecord, schedule: JobSchedule, time: number, now: number): RecordedSchedule {
  const found = findSchedule(record, schedule);
  const stored = found && !found.isOff ? found : newSchedule(schedule, now, now);
  // A wrong clock must not move the schedule past the times that are still to come.
  const isInFuture = time > now + CLOCK_TOLERANCE_MS;
  if (isInFuture) return stored;
  const next = schedule.timeAfter?.(time);
  return {
    ...stored,
    knownSince: knownSinceAfterStart(record, stored, time),
    lastRun: time,
    // A repeated run for an earlier time does not move the next time back.
    nextAt: next && Math.max(next, stored.nextAt ?? 0),
  };
}

/** Only the first run of a job that seemed new changes from when on the record knows its times. */
function knownSinceAfterStart(record: JobRecord, stored: RecordedSchedule, time: number): number | undefined {
  const { since, knownSince, lastRun = 0 } = stored;
  const isFirstRun = seemsNew(record) || (knownSince === since && lastRun < since);
  if (!isFirstRun) return knownSince;
  // The first run can be for a time before the registration. But if it has begun under a lost registration, the new one
  // knows nothing about the times after it.
  const hasBegun = record.schedules.some((each) => (each.lastRun ?? 0) >= time);
  return hasBegun ? since : Math.min(time, since);
}

/** A shutdown has begun during the execution. If it does not end in time, it uses no attempt of `catchUp`. */
export function handedOver<Entry extends MethodEntry | LoopEntry>(entry: Entry): Entry {
  return { ...entry, handovers: entry.handovers + 1, at: entry.at + 1 };
}

export function ended(record: JobRecord, entry: MethodEntry | LoopEntry, state: EndState, now: number): JobRecord {
  const at = Math.max(entry.at + 1, nextStamp(record, now));
  return withEntry(record, { ...entry, state, at, ...(entry.type === 'method' && { holder: undefined }) }, now);
}

/** The job has done its work, which postpones the time at which it is overdue. */
export function succeeded(record: JobRecord, schedule: JobSchedule, durationMs: number, now: number): JobRecord {
  const success = { at: nextStamp(record, now), overdueAt: overdueTime(schedule, now, durationMs) };
  return merge(record, [{ success }], now);
}

/** The lock of a running execution is gone, or the lease of a loop has ended. */
export function lost(record: JobRecord, entry: TimeEntry, now: number): JobRecord {
  return merge(record, [{ times: [asLost(entry)] }], now);
}

/** The work of this entry has ended, although the record has no such run: its mark exists. */
export function marked(record: JobRecord, entry: TimeEntry, now: number, state: 'done' | 'failed' = 'done'): JobRecord {
  return merge(record, [{ times: [{ ...asDone(record, entry), state }] }], now);
}

/** A mark does not say when its run has ended, so the start counts. */
export function succeededUnseen(record: JobRecord, entry: TimeEntry, timeAfter: TimeAfter, now: number): JobRecord {
  const at = entry.type === 'unstarted' ? entry.time : entry.at;
  return merge(record, [{ success: { at, overdueAt: overdueTime({ timeAfter }, at, 0) } }], now);
}

function asDone({ label }: JobRecord, entry: TimeEntry): Exclude<TimeEntry, UnstartedEntry> {
  const done = { state: 'done', executions: entry.executions || 1 } as const;
  if (entry.type === 'loop') return { ...entry, ...done };
  // After a failure, only a later holder can have completed the work.
  if (entry.type !== 'unstarted') return { ...entry, ...done, token: entry.token + Number(entry.state === 'failed') };
  const { time, at, schedule, catchUpUntil, backlog } = entry;
  const execution = { time, at, schedule, catchUpUntil, backlog, ...done, handovers: 0 };
  return JOB_KINDS[label.kind].isLoop ? { ...execution, type: 'loop' } : { ...execution, type: 'method', token: 0 };
}

/** A tick has found the work that the job names with `once` done. */
export function foundDone(record: JobRecord, own: ScheduledJob, time: number, now: number): JobRecord {
  const entry = findTime(record, time) ?? newEntry(record, own, time, now);
  if (entry.state === 'done') return record;
  return succeeded(marked(started(record, own, entry, now), entry, now), own.schedule, 0, now);
}

/** A time that is done stays done, also for a job that runs on each instance. Only a loop can have calls left. */
export function withEntry(record: JobRecord, entry: TimeEntry, now: number): JobRecord {
  const last = findTime(withoutOtherKeys(record, entry.time, firstKeyOf(entry)), entry.time);
  const isDone = last?.type === 'method' && last.state === 'done' && entry.type !== 'call';
  return isDone && last.token !== tokenOf(entry) ? record : merge(record, [{ times: [entry] }], now);
}

/**
 * The method has not been called for this time, because the store was unavailable, or other work had the key.
 * @param aliveUntil until when this instance tries again. Undefined if it has given up.
 */
export function delayed(
  record: JobRecord,
  own: ScheduledJob,
  time: number,
  aliveUntil: number | undefined,
  now: number,
  cause: MissCause = 'unavailable',
): JobRecord {
  const entry = findTime(record, time) ?? newEntry(record, own, time, now);
  const change = { aliveUntil, at: Math.max(entry.at + 1, now) };
  if (entry.type === 'unstarted') return withEntry(record, { ...entry, ...change, cause }, now);
  const hasNotStarted = entry.state === 'lost' && entry.handovers === entry.executions;
  return hasNotStarted ? withEntry(record, { ...entry, ...change }, now) : record;
}

/** An instance is starting the run for this entry. Its record of the start replaces the entry. */
export function startAwaited(record: JobRecord, entry: UnstartedEntry, aliveUntil: number, now: number): JobRecord {
  return merge(record, [{ times: [{ ...entry, aliveUntil, at: entry.at + 1 }] }], now);
}

/** Records that this entry or request is due, but has not started. */
export function blocked(
  record: JobRecord,
  { time, at }: Pick<TimeEntry, 'time' | 'at'>,
  reason: Obstacle['reason'],
  now: number,
): JobRecord {
  return merge(record, [{ obstacle: { at: Math.max(at + 1, nextStamp(record, now)), time, reason } }], now);
}

/** The record has room for one decision. So the ledger keeps a time of a backlog that the previous decision has resolved. */
export function decided(record: JobRecord, decision: Omit<Decision, 'at'>, now: number): JobRecord {
  const previous = record.decision;
  const isDisplaced = previous?.kind === 'resolved' && previous.time !== decision.time;
  const mustStayResolved = isDisplaced && findTime(record, previous.time)?.backlog !== undefined;
  const ledger = mustStayResolved ? { open: [], closed: [spanAt(previous.time)] } : undefined;
  return merge(record, [{ decision: { ...decision, at: nextStamp(record, now) }, ledger }], now);
}

export function paused(record: JobRecord, by: string, now: number): JobRecord {
  if (isPaused(record)) return record;
  const current = findCurrentSchedule(record);
  const first = (current && findSuspensions(record, current)[0]) ?? record.pause;
  const earlier = { earlierSince: first?.since, earlierUntil: record.pause?.until };
  return merge(record, [{ pause: { at: nextStamp(record, now), by, since: now, ...earlier } }], now);
}

export function resumed(record: JobRecord, now: number): JobRecord {
  if (!isPaused(record)) return record;
  return merge(record, [{ pause: { ...record.pause!, at: nextStamp(record, now), until: now } }], now);
}

/** Records that all incomplete runs before `settledBefore` have been reported. */
export function settled(record: JobRecord, settledBefore: number, now: number): JobRecord {
  const ledger = toLedger(record, record.ledger ? [record.ledger] : [], settledBefore);
  const outcomes = toOutcomes({ ...record, ledger }, record.outcomes ? [record.outcomes] : [], settledBefore);
  return merge(record, [{ settledBefore, ledger, outcomes }], now);
}

export function forgotten(record: JobRecord, now: number): JobRecord {
  const forgottenAt = Math.max(nextStamp(record, now), ...record.times.map(({ at }) => at + 1));
  return merge(record, [{ forgottenAt }], now);
}

/** The store has lost its latest data, which can have had the end of each execution that still runs in this copy. */
export function withRunsInDoubt(record: JobRecord): JobRecord {
  return {
    ...record,
    // The later `at` replaces the entry in the copies of instances that have not seen the loss.
    times: record.times.map((entry) =>
      entry.type === 'method' && entry.state === 'running' ? { ...entry, isInDoubt: true, at: entry.at + 1 } : entry,
    ),
    requests: record.requests?.map((each) => (each.state === 'running' ? { ...each, isInDoubt: true } : each)),
  };
}

/**
 * The store has lost the record, so the job counts as new. `catchUp` still repeats a run that has begun, and a backlog keeps
 * the times at which this instance has found the store unavailable. Another instance may have completed any other time that
 * was waiting, and a loop has lost the marks of its completed calls.
 * @param readAt the last read of the record. Later entries are those of this instance.
 */
export function emptied(record: JobRecord, readAt: number, now: number): JobRecord {
  const afterLoss = (entry: TimeEntry): TimeEntry => {
    if (entry.type === 'method') return entry;
    const isOfOutage = entry.type === 'unstarted' && entry.cause === 'unavailable' && entry.time > readAt;
    if (!isOfOutage || entry.backlog === undefined) return { ...entry, catchUpUntil: undefined };
    // The earlier backlog would also owe the times between the last run that this instance has seen and the outage. The
    // merge moves an entry with a later value into the backlog of the next registration.
    return { ...entry, backlog: now + CLOCK_TOLERANCE_MS };
  };
  return {
    ...record,
    schedules: record.schedules.map(({ text, zone, lastRun }) => ({ text, zone, lastRun, since: 0, seenAt: 0 })),
    times: record.times.map(afterLoss),
  };
}
