import { isFrequent, LONGEST_DEPLOYMENT_MS, OVERDUE_GRACE_MS } from '../schedule/job-periods.js';
import type { Job, JobSchedule, Switch } from '../job.js';
import { latestTime } from '../schedule/scheduled-times.js';
import { advanceBacklog, findBacklogStart, leftOut, LONGEST_BACKLOG } from './job-backlog.js';
import {
  CLOCK_TOLERANCE_MS,
  currentScheduleOf,
  emptyRecord,
  findCurrentSchedule,
  findSuspensions,
  hasCommonTimes,
  isInPause,
  isPaused,
  isSameSchedule,
  isSuspended,
  nextStamp,
  scheduleIdOf,
  START_GRACE_MS,
  type JobRecord,
  type RecordedSchedule,
  type RecordPart,
  type ScheduleName,
} from './job-record.js';
import { toPassedSpans } from './outcome-transitions.js';
import { isHandled } from './past-runs.js';
import { merge } from './record-merge.js';
import { findOffSchedules, findPredecessor, findSchedule, findTimeAfter, seemsNew } from './schedule-states.js';
import { hasMissedTime, situationOf } from './takeover.js';
import { isWaiting, type MissCause, type TimeEntry } from './time-entry.js';

/* The transitions that register a schedule, and add the times that have passed without a run. */

type CauseOf = (time: number) => MissCause | undefined;
const ABSENT: CauseOf = () => 'absent';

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
    const isNews = findCurrentSchedule(record)?.isOff === undefined && now - since < LONGEST_DEPLOYMENT_MS;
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
  const next = withPassedTimes(afterDowntime(registered, own, since, now), own.schedule, dueUntil, now, causeOf);
  const current = findCurrentSchedule(next);
  const hasRules = Object.entries(toRules(own)).every(([name, value]) => Reflect.get(current!, name) === value);
  const isCurrent = current === findSchedule(next, own.schedule) && hasRules;
  const hasOutlastedPredecessor = findPredecessor(next) !== undefined && findPredecessor(next, now) === undefined;
  return isCurrent && !hasOutlastedPredecessor ? next : confirmed(next, own, now, findSchedule(next, own.schedule)!);
}

/** No instance is known to have the job, so only its stored next time shows a missed run. */
export function presumed(record: JobRecord, now: number): JobRecord {
  const current = findCurrentSchedule(record);
  if (current?.nextAt === undefined || isPaused(record) || isInPause(record, current.nextAt)) return record;
  const dueUntil = now - START_GRACE_MS;
  return (findPredecessor(record)?.nextAt ?? 0) > dueUntil ? record : withFirstMiss(record, current, dueUntil, now);
}

/** The scheduler has come to this time, so the record must cover the times up to it. */
export function reached(record: JobRecord, own: ScheduledJob, time: number, now: number): JobRecord {
  // A changed schedule can be due before the first check of its instance has registered it. Its run would then wait for
  // the backlog of the previous schedule, and get no entry.
  const isChangedSchedule = !findSchedule(record, own.schedule) && !seemsNew(record);
  const from = Math.max(time, now - START_GRACE_MS);
  const before = takenOver(record, own, own.switch?.since ?? time, now);
  const registered = isChangedSchedule ? confirmed(before, own, now, newSchedule(own.schedule, from, now)) : before;
  return withPassedTimes(registered, own.schedule, time, now);
}

export function newSchedule(schedule: JobSchedule, from: number, now: number): RecordedSchedule {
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
export function confirmed(record: JobRecord, own: ScheduledJob, now: number, schedule: RecordedSchedule): JobRecord {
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
export function takenOver(record: JobRecord, own: ScheduledJob, since: number, now: number): JobRecord {
  const { schedule } = own;
  switch (situationOf(record, schedule, since, now)) {
    case 'first deployment':
    case 'same schedule':
      return record;
    case 'new schedule':
    case 'switched on':
      // The caller registers the schedule, and decides from when it counts.
      return withTimesOfPrevious(record, schedule, since, now);
    case 'end of a canary':
      // The times of a canary were never owed.
      return confirmed(record, own, now, asContinued(record, schedule, now));
    case 'early rollback': {
      const before = withTimesOfPrevious(record, schedule, since, now);
      return confirmed(before, own, now, asContinued(record, schedule, now));
    }
    case 'late rollback': {
      // The schedule owes the same periods itself. But before the first run of the job, they can be those of either one.
      const hasRun = findSchedule(record, schedule)!.lastRun !== undefined;
      const before = hasRun ? record : withDoubtfulMiss(record, currentScheduleOf(record), since, now);
      return confirmed(before, own, now, asContinued(record, schedule, now));
    }
    case 'side by side': {
      const before = withTimesOfPrevious(record, schedule, since, now);
      return confirmed(before, own, now, asReturned(record, schedule, now));
    }
    case 'return': {
      const before = withTimesOfPrevious(record, schedule, since, now);
      return confirmed(before, own, now, asRestarted(record, schedule, since, now));
    }
  }
}

/**
 * Returns the stored schedule, which still owes the times that it has missed. But if the job has been off for one of them,
 * they are only reported, because the instance that has had it off can be a deployment or a canary.
 */
function asContinued(record: JobRecord, own: JobSchedule, now: number): RecordedSchedule {
  const current = currentScheduleOf(record);
  const wasOff = current.isOff && own.timeAfter && own.timeAfter(current.since) <= now;
  return wasOff ? asReturned(record, own, now) : findSchedule(record, own)!;
}

/** Returns the stored schedule, whose missed times are reported, but not caught up. */
function asReturned(record: JobRecord, own: JobSchedule, now: number): RecordedSchedule {
  const stored = findSchedule(record, own)!;
  return own.timeAfter ? { ...stored, returnedAt: now } : stored;
}

/** Returns the schedule without the times of its absence. Another one had those days, also if it was paused or down. */
function asRestarted(record: JobRecord, own: JobSchedule, since: number, now: number): RecordedSchedule {
  if (!own.timeAfter || !hasMissedTime(findSchedule(record, own)!, since)) return asReturned(record, own, now);
  return { ...newSchedule(own, since - 1, now), returnedAt: now };
}

/** Adds the times that the previous deployment has missed, until this instance started or the job was turned off. */
function withTimesOfPrevious(record: JobRecord, own: JobSchedule, since: number, now: number): JobRecord {
  const current = currentScheduleOf(record);
  const predecessor = findPredecessor(record);
  const previous = predecessor && !isSameSchedule(predecessor, own) ? predecessor : current;
  const replacedAt = current.isOff ? Math.min(current.since, since) : since;
  const withTimes = withTimesOfOther(record, previous, own, replacedAt - 1, now);
  const next = withoutTimesWhileOff(withTimes, previous, replacedAt, since, now);
  return previous === current ? next : withDoubtfulMiss(next, current, since, now);
}

function withTimesOfOther(
  record: JobRecord,
  other: RecordedSchedule,
  own: JobSchedule,
  until: number,
  now: number,
): JobRecord {
  const { text, zone } = other;
  const timeAfter = findTimeAfter(record, own, scheduleIdOf(other));
  // If this instance can't read the schedule, it knows only the first time.
  if (!timeAfter) return withFirstMiss(record, other, until, now);
  return withPassedTimes(record, { text, zone: zone!, timeAfter }, until, now, ABSENT);
}

/** It is not known whether this schedule was deployed. So a warning names its first missed time, which gets no backlog. */
function withDoubtfulMiss(record: JobRecord, schedule: RecordedSchedule, since: number, now: number): JobRecord {
  return withFirstMiss(record, { ...schedule, catchesUpAll: undefined }, since - 1, now);
}

/**
 * A schedule stays on when the job is turned off with another one, which can belong to a canary. If it has not come back
 * when the job is turned on again, the job was really off. So that schedule must not owe those times after a rollback.
 */
function withoutTimesWhileOff(
  record: JobRecord,
  previous: ScheduleName,
  offSince: number,
  offUntil: number,
  now: number,
): JobRecord {
  const { nextAt = Infinity } = findSchedule(record, previous) ?? {};
  return offSince <= nextAt && nextAt < offUntil ? switchedOff(record, previous, now) : record;
}

function withFirstMiss(record: JobRecord, schedule: RecordedSchedule, until: number, now: number): JobRecord {
  const { nextAt = Infinity } = schedule;
  if (nextAt > until || !hasCommonTimes(record, schedule)) return record;
  return merge(record, [{ times: toMissedEntries(record, schedule, [nextAt], now, ABSENT) }], now);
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

/**
 * Adds the times of this schedule until `until` that the record does not cover, and the next time of its backlog. The end
 * of a pause is a new registration.
 */
export function withPassedTimes(
  record: JobRecord,
  schedule: JobSchedule,
  until: number,
  now: number,
  causeOf?: CauseOf,
): JobRecord {
  const stored = findSchedule(record, schedule);
  if (!stored || stored.isOff) return withCurrentBacklog(record, schedule, now);
  const pauses = findSuspensions(record, stored);
  let current = record;
  for (const pause of pauses) {
    current = withMisses(current, schedule, Math.min(until, pause.since), now, causeOf);
    if (pause.until === undefined) return withCurrentBacklog(current, schedule, now);
    const since = pause === pauses.at(-1) ? Math.max(pause.until, now) : pause.until;
    const from = Math.max(pause.until, (stored.nextAt ?? 0) - 1);
    const resumed = { ...stored, ...newSchedule(schedule, from, now), since, seenAt: nextStamp(current, now) };
    current = merge(current, [{ schedules: [resumed] }], now);
  }
  return withCurrentBacklog(withMisses(current, schedule, until, now, causeOf), schedule, now);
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
  // An operator can act on the first times during the downtime. Only a backlog still owes the later ones then.
  let firstOpen = first;
  while (!stored.catchesUpAll && firstOpen < last && isHandled(record, firstOpen)) firstOpen = timeAfter(firstOpen);
  const { start, before } = stored.catchesUpAll
    ? findBacklogStart(timeAfter, first, last)
    : { start: first, before: first };
  const entries = toMissedEntries(record, stored, [first, firstOpen, before, start, last], now, causeOf);
  const times = entries.map((entry) => (entry.time < start ? leftOut(entry) : entry));
  const passed = { ...stored, nextAt: timeAfter(last), seenAt: nextStamp(record, now) };
  const spans = lastStart < last ? toPassedSpans(record, { first, last }, scheduleIdOf(stored)) : [];
  return merge(record, [{ times, schedules: [passed], outcomes: { keptFrom: 0, spans } }], now);
}

/** Leaves out the times that `catchUp` must not start, until the oldest one that remains has an entry. */
function withCurrentBacklog(record: JobRecord, schedule: JobSchedule, now: number): JobRecord {
  let current = schedule.timeAfter ? withoutCoveredTimes(record, schedule, now) : record;
  // Each time can take two steps: one adds its entry, and one leaves it out.
  for (let step = 0; step <= 2 * LONGEST_BACKLOG; step++) {
    const next = advanceBacklog(current, schedule, now);
    if (!next) break;
    current = withoutCoveredTimes(next, schedule, now);
  }
  return current;
}

/**
 * A run of another schedule since the previous time may have done the work of the same period, so `catchUp` must not.
 * Neither must it start a time from before the return of a replaced schedule.
 */
function withoutCoveredTimes(record: JobRecord, schedule: JobSchedule, now: number): JobRecord {
  const returnedAt = findSchedule(record, schedule)?.returnedAt ?? 0;
  const otherRuns = record.schedules.flatMap((other) => (isSameSchedule(other, schedule) ? [] : (other.lastRun ?? [])));
  const followsOtherRun = (time: number): boolean =>
    otherRuns.some((lastRun) => lastRun <= now + CLOCK_TOLERANCE_MS && schedule.timeAfter!(lastRun - 1000) >= time);
  const isCovered = (entry: TimeEntry): boolean =>
    isWaiting(entry) &&
    entry.schedule === scheduleIdOf(schedule) &&
    (entry.time < returnedAt || followsOtherRun(entry.time));
  const times = record.times.filter(isCovered).map(leftOut);
  return times.length > 0 ? merge(record, [{ times }], now) : record;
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
export function overdueTime(
  { timeAfter }: Pick<JobSchedule, 'timeAfter'>,
  now: number,
  durationMs: number,
): number | undefined {
  return timeAfter && timeAfter(timeAfter(now)) + OVERDUE_GRACE_MS + durationMs;
}
