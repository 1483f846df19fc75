import { JOB_KINDS } from '../job-kind.js';
import { isFrequent, LONGEST_DEPLOYMENT_MS, OVERDUE_GRACE_MS } from '../job-periods.js';
import type { Job, JobSchedule, Switch } from '../job.js';
import { latestTime } from '../scheduled-times.js';
import { withoutOtherKeys } from './changing-keys.js';
import { advanceBacklog, findBacklogStart, leftOut, LONGEST_BACKLOG } from './job-backlog.js';
import {
  CLOCK_TOLERANCE_MS,
  emptyRecord,
  findSuspensions,
  findTime,
  hasCommonTimes,
  isHandled,
  isInPause,
  isPaused,
  isSameSchedule,
  isSuspended,
  scheduleIdOf,
  START_GRACE_MS,
  type Decision,
  type JobRecord,
  type Obstacle,
  type RecordedSchedule,
  type RecordPart,
  type ScheduleName,
} from './job-record.js';
import { toLedger } from './ledger-facts.js';
import { spanAt } from './ledger.js';
import { merge } from './record-merge.js';
import { findOffSchedules, findRival, isInCharge, findTimeAfter, isReplaced } from './replaced-schedules.js';
import {
  asLost,
  firstKeyOf,
  handoversOf,
  hasFailure,
  isWaiting,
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

type CauseOf = (time: number) => MissCause | undefined;

/** A job with its schedule on one instance. */
export interface ScheduledJob {
  readonly job: Job;
  readonly schedule: JobSchedule;
  /** `since` is on the clock of the store. Undefined while it is not known whether the job is meant to run. */
  readonly switch?: Switch | undefined;
  /** How far the clock of the instance is behind that of the store. Its ticks come so much later. */
  readonly lagMs?: number;
  /** The last scheduled time at which the instance has not got the lock, and why. */
  readonly refusal?: { readonly time: number; readonly cause: MissCause } | undefined;
}

/** An instance has the job. Adds the times of its schedule that have passed without a run, and confirms the schedule. */
export function observed(record: JobRecord, own: ScheduledJob, { isOn, since }: Switch, now: number): JobRecord {
  const dueUntil = now - START_GRACE_MS - (own.lagMs ?? 0);
  if (!isOn) {
    const isNews = record.schedules[0]?.isOff === undefined && now - since < LONGEST_DEPLOYMENT_MS;
    if (record.schedules.length === 0 || !isNews) return record;
    const before = withPassedTimes(takenOver(record, own, since, now), own.schedule, Math.min(since, dueUntil), now);
    const schedules = [...findOffSchedules(before, own.schedule, now), own.schedule];
    return schedules.reduce((each, schedule) => switchedOff(each, schedule, now), before);
  }
  // Another instance can have switched the job off, while this one has had it on all the time.
  const stored = findSchedule(record, own.schedule);
  const from = stored?.isOff ? Math.max(since, stored.since) : now;
  const knownSince = seemsNew(record) ? now : undefined;
  const before = takenOver(record, own, since, now);
  const registered =
    stored && !stored.isOff
      ? before
      : confirmed(before, own, now, { ...newSchedule(own.schedule, from, now), knownSince });
  const causeOf: CauseOf = (time) =>
    time === own.refusal?.time ? own.refusal.cause : time < since ? 'absent' : undefined;
  const passed = withPassedTimes(afterDowntime(registered, own, since, now), own.schedule, dueUntil, now, causeOf);
  const next = withCurrentBacklog(passed, own, now);
  const [current] = next.schedules;
  const hasRules = Object.entries(toRules(own)).every(([name, value]) => Reflect.get(current!, name) === value);
  const isCurrent = current === findSchedule(next, own.schedule) && hasRules;
  const hasOutlastedRival = findRival(next) !== undefined && findRival(next, now) === undefined;
  return isCurrent && !hasOutlastedRival ? next : confirmed(next, own, now, findSchedule(next, own.schedule)!);
}

/** No instance is known to have the job, so only its stored next time shows a missed run. */
export function presumed(record: JobRecord, now: number): JobRecord {
  const [current] = record.schedules;
  if (current?.nextAt === undefined || !hasCommonTimes(record, current)) return record;
  if (isPaused(record) || isInPause(record, current.nextAt)) return record;
  const isDue = ({ nextAt = 0 }: RecordedSchedule): boolean => nextAt + START_GRACE_MS <= now;
  if (![current, findRival(record) ?? current].every(isDue)) return record;
  return merge(record, [{ times: toMissedEntries(record, current, [current.nextAt], now, () => 'absent') }], now);
}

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

/** The scheduler has come to this time, so the record must cover the times up to it. */
export function reached(record: JobRecord, own: ScheduledJob, time: number, now: number): JobRecord {
  // A changed schedule can be due before the first check of its instance has registered it. Its run would then wait for
  // the backlog of the previous schedule, and get no entry.
  const isChangedSchedule = !findSchedule(record, own.schedule) && !seemsNew(record);
  const from = Math.max(time, now - START_GRACE_MS);
  const before = takenOver(record, own, own.switch?.since ?? time, now);
  const registered = isChangedSchedule ? confirmed(before, own, now, newSchedule(own.schedule, from, now)) : before;
  return withCurrentBacklog(withPassedTimes(registered, own.schedule, time, now), own, now);
}

/** An execution has started, or a loop shows that it still runs. */
export function started(record: JobRecord, own: ScheduledJob, entry: TimeEntry, now: number): JobRecord {
  const [{ time }, key] = [entry, lockKeyOf(entry)];
  const interrupted = record.times.filter(
    (each) => each.state === 'running' && key !== undefined && lockKeyOf(each) === key,
  );
  const withLosses = interrupted.reduce((each, run) => lost(each, run, now), record);
  const until = Math.min(time - 1, now);
  const before = withPassedTimes(takenOver(withLosses, own, own.switch?.since ?? until, now), own.schedule, until, now);
  const found = findSchedule(before, own.schedule);
  const stored = found && !found.isOff ? found : newSchedule(own.schedule, now, now);
  const isPresent = time <= now + CLOCK_TOLERANCE_MS;
  const next = isPresent ? own.schedule.timeAfter?.(time) : undefined;
  const isFirst = seemsNew(before) || (stored.knownSince === stored.since && (stored.lastRun ?? 0) < stored.since);
  // The first run can be for a time before the registration. But if it has begun under a lost registration, the new one
  // knows nothing about the times after it.
  const hasBegun = before.schedules.some(({ lastRun = 0 }) => lastRun >= time);
  const firstKnownTime = hasBegun ? stored.since : Math.min(time, stored.since);
  const knownSince = isFirst ? firstKnownTime : stored.knownSince;
  const schedule = isPresent
    ? { ...stored, knownSince, lastRun: time, nextAt: next && Math.max(next, stored.nextAt ?? 0) }
    : stored;
  return withEntry(confirmed(before, own, now, schedule), entry, now);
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

/** The work of this entry is done, although the record has no such run: its mark exists. */
export function marked(record: JobRecord, entry: TimeEntry, now: number): JobRecord {
  return merge(record, [{ times: [asDone(record, entry)] }], now);
}

function asDone({ label }: JobRecord, entry: TimeEntry): TimeEntry {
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
 * The store was unavailable at this time, and the method has not been called.
 * @param aliveUntil until when this instance tries again. Undefined if it has given up.
 */
export function delayed(
  record: JobRecord,
  own: ScheduledJob,
  time: number,
  aliveUntil: number | undefined,
  now: number,
): JobRecord {
  const entry = findTime(record, time) ?? newEntry(record, own, time, now);
  const change = { aliveUntil, at: Math.max(entry.at + 1, now) };
  if (entry.type === 'unstarted') return withEntry(record, { ...entry, ...change, cause: 'unavailable' }, now);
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
  const [current] = record.schedules;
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
  return merge(record, [{ settledBefore, ledger }], now);
}

export function forgotten(record: JobRecord, now: number): JobRecord {
  const forgottenAt = Math.max(nextStamp(record, now), ...record.times.map(({ at }) => at + 1));
  return merge(record, [{ forgottenAt }], now);
}

/** The store has lost the record, so the job counts as new. The owed times in memory are reported, but not caught up. */
export function emptied(record: JobRecord): JobRecord {
  return {
    ...record,
    schedules: record.schedules.map(({ text, zone, lastRun }) => ({ text, zone, lastRun, since: 0, seenAt: 0 })),
    times: record.times.map((entry) => ({ ...entry, catchUpUntil: undefined })),
  };
}

/** A schedule is not registered if the store has lost it, or if only a wrong clock has confirmed it. */
function findSchedule({ schedules }: JobRecord, schedule: ScheduleName): RecordedSchedule | undefined {
  return schedules.find((each) => isSameSchedule(each, schedule) && each.seenAt > 0);
}

/** The store may have lost the job, or may have answered with only a part of its data. */
function seemsNew({ schedules }: JobRecord): boolean {
  return schedules.every(({ seenAt }) => seenAt === 0);
}

function newSchedule(schedule: JobSchedule, from: number, now: number): RecordedSchedule {
  const { text, zone, timeAfter } = schedule;
  return { text, zone, since: now, seenAt: now, nextAt: timeAfter?.(from), overdueAt: overdueTime(schedule, now, 0) };
}

function toRules({ job: { catchUpMs, catchUpRules }, schedule }: ScheduledJob): Partial<RecordedSchedule> {
  return {
    catchUpMs,
    catchUpAttempts: catchUpRules?.attempts,
    catchesUpAll: catchUpRules?.isForAllTimes || undefined,
    isInterval: schedule.intervalMs !== undefined || undefined,
  };
}

/** Makes this schedule the current one. */
function confirmed(record: JobRecord, own: ScheduledJob, now: number, schedule: RecordedSchedule): JobRecord {
  const at = nextStamp(record, now);
  const part: RecordPart = {
    label: { ...emptyRecord(own.job).label, at },
    schedules: [{ ...schedule, seenAt: at, ...toRules(own) }],
  };
  return merge(record, [part], now);
}

function switchedOff(record: JobRecord, { text, zone }: ScheduleName, now: number): JobRecord {
  const at = nextStamp(record, now);
  return merge(record, [{ schedules: [{ text, zone, since: at, seenAt: at, isOff: true }] }], now);
}

/**
 * Must be called before an instance registers or confirms its schedule. Only the schedule that was deployed last shows
 * which times were due in a downtime, so the record gets these times before that schedule is replaced.
 * @param since when the instance has started to run its schedule
 */
function takenOver(record: JobRecord, own: ScheduledJob, since: number, now: number): JobRecord {
  const [current] = record.schedules;
  const stored = findSchedule(record, own.schedule);
  if (!current || (stored === current && !stored.isOff)) return record;
  const rival = findRival(record);
  // After a visit or a rollback, the schedule in charge owes the same periods itself.
  const isRollback =
    stored &&
    !stored.isOff &&
    isInCharge(record, stored, now) &&
    (stored === rival || (stored.nextAt ?? Infinity) < since);
  const previous = isRollback ? [] : [...(rival ? [rival] : []), current].filter((each) => each !== stored);
  const before = previous.reduce((each, other) => withTimesOfPrevious(each, other, own, since - 1, now), record);
  if (!stored || stored.isOff) return before;
  return confirmed(before, own, now, toReturned(record, stored, own.schedule, since, now));
}

function withTimesOfPrevious(
  record: JobRecord,
  previous: RecordedSchedule,
  own: ScheduledJob,
  until: number,
  now: number,
): JobRecord {
  const { text, zone, nextAt = Infinity } = previous;
  if (nextAt > until || !hasCommonTimes(record, previous)) return record;
  const timeAfter = findTimeAfter(record, own.schedule, scheduleIdOf(previous));
  if (timeAfter) return withPassedTimes(record, { text, zone: zone!, timeAfter }, until, now, () => 'absent');
  // This instance can't read the schedule, so it knows only the first time.
  return merge(record, [{ times: toMissedEntries(record, previous, [nextAt], now, () => 'absent') }], now);
}

/** A replaced schedule owes no time of its absence. Another one had those days, also if it was paused or down. */
function toReturned(
  record: JobRecord,
  stored: RecordedSchedule,
  schedule: JobSchedule,
  since: number,
  now: number,
): RecordedSchedule {
  if (!schedule.timeAfter || !isReplaced(record, stored, schedule.timeAfter, now)) return stored;
  const startsAnew =
    (stored.nextAt ?? Infinity) < since && !isInCharge(record, stored, now) && stored !== findRival(record);
  return { ...(startsAnew ? newSchedule(schedule, since - 1, now) : stored), returnedAt: now };
}

/**
 * A frequent job is not overdue only because no instance was running. Each success allows this once, so that an
 * application that restarts again and again is still reported.
 */
function afterDowntime(record: JobRecord, own: ScheduledJob, since: number, now: number): JobRecord {
  const stored = findSchedule(record, own.schedule)!;
  const { nextAt = Infinity, overdueAt = Infinity } = stored;
  if (isSuspended(record, stored) || nextAt >= since || overdueAt > (record.success?.overdueAt ?? 0)) return record;
  if (!isFrequent(now, own.schedule.timeAfter!(now))) return record;
  return confirmed(record, own, now, { ...stored, overdueAt: overdueTime(own.schedule, now, 0) });
}

/** Adds the times of this schedule until `until` that the record does not cover. The end of a pause is a new registration. */
function withPassedTimes(
  record: JobRecord,
  schedule: JobSchedule,
  until: number,
  now: number,
  causeOf?: CauseOf,
): JobRecord {
  const stored = findSchedule(record, schedule);
  if (!stored || stored.isOff) return record;
  const pauses = findSuspensions(record, stored);
  let current = record;
  for (const pause of pauses) {
    current = withMisses(current, schedule, Math.min(until, pause.since), now, causeOf);
    if (pause.until === undefined) return current;
    const since = pause === pauses.at(-1) ? Math.max(pause.until, now) : pause.until;
    const from = Math.max(pause.until, (stored.nextAt ?? 0) - 1);
    const resumed = { ...stored, ...newSchedule(schedule, from, now), since, seenAt: nextStamp(current, now) };
    current = merge(current, [{ schedules: [resumed] }], now);
  }
  return withMisses(current, schedule, until, now, causeOf);
}

/** Records only the first and the last missed time. If a backlog is too long, also records the two times at its limit. */
function withMisses(
  record: JobRecord,
  schedule: JobSchedule,
  until: number,
  now: number,
  causeOf?: CauseOf,
): JobRecord {
  const stored = findSchedule(record, schedule);
  const { timeAfter } = schedule;
  if (stored?.nextAt === undefined || stored.nextAt > until || !timeAfter || !hasCommonTimes(record, stored))
    return record;
  const last = timeAfter(stored.nextAt) > until ? stored.nextAt : latestTime(timeAfter, until);
  // A run of another schedule, or one that only the history shows, has not moved the next time on.
  const lastStart = record.times.findLast(({ time, executions }) => executions > 0 && time <= now)?.time ?? 0;
  const first = lastStart < stored.nextAt ? stored.nextAt : Math.min(timeAfter(lastStart), last);
  // An operator can act on the first times during the downtime. Their entries then say nothing about the later ones.
  let firstOpen = first;
  while (firstOpen < last && isHandled(record, firstOpen)) firstOpen = timeAfter(firstOpen);
  const { start, before } = stored.catchesUpAll
    ? findBacklogStart(timeAfter, first, last)
    : { start: first, before: first };
  const entries = toMissedEntries(record, stored, [first, firstOpen, before, start, last], now, causeOf);
  const times = entries.map((entry) => (entry.time < start ? leftOut(entry) : entry));
  const passed = { ...stored, nextAt: timeAfter(last), seenAt: nextStamp(record, now) };
  return merge(record, [{ times, schedules: [passed] }], now);
}

/** Leaves out the times that `catchUp` must not start, until the oldest one that remains has an entry. */
function withCurrentBacklog(record: JobRecord, own: ScheduledJob, now: number): JobRecord {
  let current = withoutCoveredTimes(record, own, now);
  // Each time can take two steps: one adds its entry, and one leaves it out.
  for (let step = 0; step <= 2 * LONGEST_BACKLOG; step++) {
    const next = advanceBacklog(current, own.schedule, now);
    if (!next) break;
    current = withoutCoveredTimes(next, own, now);
  }
  return current;
}

/**
 * A run of another schedule since the previous time may have done the work of the same period, so `catchUp` must not.
 * Neither must it start a time from before the return of a replaced schedule.
 */
function withoutCoveredTimes(record: JobRecord, own: ScheduledJob, now: number): JobRecord {
  const { schedule } = own;
  const returnedAt = findSchedule(record, own.schedule)?.returnedAt ?? 0;
  const otherRuns = record.schedules.flatMap((other) => (isSameSchedule(other, schedule) ? [] : (other.lastRun ?? [])));
  const followsOtherRun = (time: number): boolean =>
    otherRuns.some((lastRun) => lastRun <= now + CLOCK_TOLERANCE_MS && schedule.timeAfter!(lastRun - 1000) >= time);
  const isCovered = (entry: TimeEntry): boolean =>
    isWaiting(entry) &&
    entry.schedule === scheduleIdOf(schedule) &&
    (entry.time < returnedAt || followsOtherRun(entry.time));
  return merge(record, [{ times: record.times.filter(isCovered).map(leftOut) }], now);
}

/** Leaves out times that the record has, or that a later one has replaced. */
function toMissedEntries(
  record: JobRecord,
  stored: RecordedSchedule,
  times: readonly number[],
  now: number,
  causeOf: CauseOf | undefined,
): TimeEntry[] {
  const schedule = scheduleIdOf(stored);
  const known = record.times.filter(
    (entry) => entry.time <= now && (entry.executions > 0 || (entry.schedule === schedule && !stored.catchesUpAll)),
  );
  return times
    .filter((time) => known.every((entry) => entry.time < time))
    .map((time) => {
      const overlaps = known.some(({ executions, state, at }) => state === 'running' || (executions > 0 && at > time));
      return {
        type: 'unstarted',
        time,
        state: overlaps ? 'skipped' : 'missed',
        at: nextStamp(record, now),
        schedule,
        executions: 0,
        catchUpUntil: stored.catchUpMs && time + stored.catchUpMs,
        cause: causeOf?.(time),
        backlog: stored.catchesUpAll ? stored.since : undefined,
      };
    });
}

/** Returns when the job is overdue: two periods from now, plus the grace period and the duration of the last run. */
function overdueTime({ timeAfter }: JobSchedule, now: number, durationMs: number): number | undefined {
  return timeAfter && timeAfter(timeAfter(now)) + OVERDUE_GRACE_MS + durationMs;
}

/** Returns a time that makes a new fact replace those in the record, also if clocks differ a little. */
export function nextStamp(record: JobRecord, now: number): number {
  const { label, schedules, success, decision, pause, obstacle, forgottenAt } = record;
  const stamps = [label.at, schedules[0]?.seenAt, success?.at, decision?.at, pause?.at, obstacle?.at, forgottenAt];
  return Math.max(now, ...stamps.map((stamp = 0) => stamp + 1));
}
