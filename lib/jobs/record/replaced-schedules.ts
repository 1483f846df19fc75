import { CHECK_ROUND_MS } from '../job-periods.js';
import type { JobSchedule, OtherSchedule } from '../job.js';
import type { TimeAfter } from '../scheduled-times.js';
import {
  isSameSchedule,
  isSuspended,
  scheduleIdOf,
  type JobRecord,
  type RecordedSchedule,
  type ScheduleName,
} from './job-record.js';

/*
 * A record can have several schedules: those of earlier deployments, of a canary, or of a console in another zone. One of
 * them is in charge: the one with the last run, or before the first run, the one that was registered first.
 *
 * Each instance confirms its schedule when it starts, and then once a minute. Earlier releases confirm nothing. The
 * schedule that was confirmed last is the current one. A schedule that returns after an absence has missed times:
 * - If it is in charge, its return is a rollback, and it catches them up.
 * - If it is still the current one, no instance has confirmed another schedule since it left. That looks like a restart
 *   after a deployment, so it catches them up too, even if it belongs to a withdrawn canary.
 * - Otherwise it was replaced, and only reports them.
 *
 * If one deployment changes the schedule and switches the job off, it can also be a developer's machine with other
 * settings. So an earlier schedule that returns reports the times in between, but does not catch them up.
 */

/**
 * Whether another schedule has had the job since this one was last seen. That is so unless it is the current one or in
 * charge, and also if an instance with another schedule has had the job off at one of its times.
 */
export function isReplaced(record: JobRecord, schedule: RecordedSchedule, timeAfter: TimeAfter, now: number): boolean {
  const current = record.schedules[0]!;
  if (schedule === current) return false;
  return !isInCharge(record, schedule, now) || (current.isOff === true && timeAfter(current.since) <= now);
}

/**
 * Returns the schedule that can still be the deployed one, because the current one may belong to a removed canary. The
 * current one ends that doubt with a run, or with a confirmation after all other instances have had their turn.
 * @param confirmedAt the last confirmation of the current schedule
 */
export function findRival(
  { schedules }: JobRecord,
  confirmedAt = schedules[0]?.seenAt ?? 0,
): RecordedSchedule | undefined {
  const [current, other] = schedules;
  if (!current || !other || !isOn(other) || other.seenAt <= (current.lastRun ?? 0)) return undefined;
  return confirmedAt < Math.max(current.since, current.returnedAt ?? 0, other.seenAt) + CHECK_ROUND_MS
    ? other
    : undefined;
}

/** Returns the schedule in charge, if that is not the current one. */
export function findOtherInCharge(record: JobRecord, now: number): RecordedSchedule | undefined {
  const inCharge = findScheduleInCharge(record, now);
  return inCharge === record.schedules[0] ? undefined : inCharge;
}

/** Returns the name of `other`, or undefined if it is not known to differ. A stored schedule can lack its zone. */
export function describeDifference(other: ScheduleName, own: ScheduleName): string | undefined {
  if (other.zone !== undefined && other.zone !== own.zone) return `${other.text} in ${other.zone}`;
  return other.text === own.text ? undefined : other.text;
}

/**
 * Returns the other schedules that go off together with this one, so that none owes a time of those days if it returns.
 * If this schedule was not on, it may belong to a console with other settings, so the others stay on.
 */
export function findOffSchedules(record: JobRecord, own: ScheduleName, now: number): RecordedSchedule[] {
  const switchedOn = record.schedules.filter(isOn);
  const others = switchedOn.filter((each) => !isSameSchedule(each, own));
  if (others.length === switchedOn.length) return [];
  // Only an instance with that schedule can add the times that it has missed until now.
  const owesTime = (other: RecordedSchedule): boolean => isInCharge(record, other, now) && other.nextAt! <= now;
  return others.filter((other) => !owesTime(other));
}

/** Two spellings of the same times are one schedule, so an instance uses the one that the record knows. */
export function withStoredSpelling({ schedules }: JobRecord, own: JobSchedule): JobSchedule {
  const [stored] = schedules
    .filter((each) => isSameSchedule(each, own) || readSchedule(own, each)?.hasSameTimes)
    .sort((one, other) => (other.lastRun ?? 0) - (one.lastRun ?? 0) || one.since - other.since);
  return stored && !isSameSchedule(stored, own) ? { ...own, text: stored.text, zone: stored.zone! } : own;
}

/** Whether the time is one of this schedule, or of another one that the record has. */
export function isScheduledTime({ schedules }: JobRecord, own: JobSchedule, time: number): boolean {
  return [own, ...schedules.map((each) => readSchedule(own, each))].some(
    (each) => each?.timeAfter?.(time - 1) === time,
  );
}

/** Returns the times of the schedule with this id. Undefined if the record does not have that schedule any more. */
export function findTimeAfter({ schedules }: JobRecord, own: JobSchedule, id: string): TimeAfter | undefined {
  if (scheduleIdOf(own) === id) return own.timeAfter;
  const other = schedules.find((each) => scheduleIdOf(each) === id);
  return other && readSchedule(own, other)?.timeAfter;
}

function readSchedule(own: JobSchedule, { text, zone }: ScheduleName): OtherSchedule | undefined {
  return zone === undefined ? undefined : own.read?.(text, zone);
}

export function findScheduleInCharge(record: JobRecord, now: number): RecordedSchedule | undefined {
  return record.schedules.find((each) => isOn(each) && isInCharge(record, each, now));
}

export function isInCharge(record: JobRecord, schedule: RecordedSchedule, now: number): boolean {
  // A run in the future comes from a wrong clock.
  const lastRuns = record.schedules.flatMap(({ lastRun = Infinity }) => (lastRun <= now ? lastRun : []));
  if (lastRuns.length > 0) return (schedule.lastRun ?? 0) >= Math.max(...lastRuns);
  // After a pause, each schedule has to be registered again.
  const registeredAt = (each: RecordedSchedule): number => (isSuspended(record, each) ? Infinity : each.since);
  return record.schedules.filter(isOn).every((other) => registeredAt(schedule) <= registeredAt(other));
}

/** `seenAt` is 0 if the store has lost the schedule. */
function isOn({ isOff, seenAt }: RecordedSchedule): boolean {
  return !isOff && seenAt > 0;
}
