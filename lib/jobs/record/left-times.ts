import type { JobSchedule } from '../job.js';
import type { TimeAfter } from '../scheduled-times.js';
import {
  hasCommonTimes,
  isClosed,
  isInPause,
  isSameSchedule,
  scheduleIdOf,
  START_GRACE_MS,
  type JobRecord,
  type RecordedSchedule,
} from './job-record.js';
import { enclosesBacklog } from './ledger-facts.js';
import { contains, spanAt, type Span } from './ledger.js';
import { findScheduleInCharge, findTimeAfter } from './replaced-schedules.js';
import { findRequest } from './requested-runs.js';

/** An instance has checked its jobs within this time after its start. */
const FIRST_CHECK_MS = 60_000;

/** Returns the first time that the previous schedule still owed when this one took over, and until when it owed times. */
export function findLeftTime(
  record: JobRecord,
  own: JobSchedule,
  now: number,
): { schedule: RecordedSchedule; time: number; until: number } | undefined {
  const stored = record.schedules.find((each) => isSameSchedule(each, own));
  if (!stored) return undefined;
  const tookOverAt = stored.returnedAt ?? stored.since;
  // The first run of a new schedule can come before the first check of its instance.
  const hasJustRun = now - tookOverAt < FIRST_CHECK_MS && (stored.lastRun ?? 0) >= tookOverAt - START_GRACE_MS;
  const schedules = record.schedules.map((each) =>
    each === stored && hasJustRun ? { ...each, lastRun: undefined } : each,
  );
  const previous = findScheduleInCharge({ ...record, schedules }, now);
  if (!previous || isSameSchedule(previous, own) || !hasCommonTimes(record, previous)) return undefined;
  const until = findEndOfLeftTimes(own, stored, now);
  const timeAfter = findTimeAfter(record, own, scheduleIdOf(previous));
  for (const { first, last } of findSpansWithoutRun(record, previous, timeAfter)) {
    const time = findOwedTime(record, { first, last: Math.min(last, until) }, timeAfter);
    if (time !== undefined) return { schedule: previous, time, until };
  }
  return undefined;
}

/**
 * Returns the spans in which this schedule has had no run, oldest first. Each begins at a scheduled time.
 * @param timeAfter undefined if this instance can't read the schedule
 */
function findSpansWithoutRun(record: JobRecord, schedule: RecordedSchedule, timeAfter: TimeAfter | undefined): Span[] {
  const entries = record.times.filter((entry) => entry.schedule === scheduleIdOf(schedule));
  const recorded = entries.flatMap((entry, index) => {
    if (entry.executions > 0) return [];
    // The inner times of a backlog have no entries.
    const before = entries[index - 1];
    const hasInnerTimes = timeAfter && before && before.time < entry.time && enclosesBacklog(record, before, entry);
    return { first: hasInnerTimes ? timeAfter(before.time) : entry.time, last: entry.time };
  });
  return [...recorded, { first: schedule.nextAt ?? Infinity, last: Infinity }];
}

/** Returns the first time of the span that an operator has neither resolved nor requested. A pause ends the search. */
function findOwedTime(record: JobRecord, { first, last }: Span, timeAfter: TimeAfter | undefined): number | undefined {
  let time = first;
  while (time <= last && !isInPause(record, time)) {
    if (!isClosed(record, time) && !findRequest(record, time)) return time;
    // The search skips a resolved range in one step, because it can contain thousands of times.
    const resolved = record.ledger?.closed.find((span) => contains(span, spanAt(time)));
    time = timeAfter?.(resolved?.last ?? time) ?? Infinity;
  }
  return undefined;
}

/**
 * Returns until when the previous schedule owes its times. An instance with that schedule can still start a time just
 * before the change, so such a time counts only after its grace period.
 */
function findEndOfLeftTimes({ timeAfter }: JobSchedule, stored: RecordedSchedule, now: number): number {
  const { since, returnedAt: tookOverAt = since, lastRun = 0 } = stored;
  const missedAtChange = tookOverAt - START_GRACE_MS;
  // The new schedule may have run such a time itself, because its first run can be for a time before its registration.
  const ownTime = lastRun > missedAtChange ? timeAfter?.(missedAtChange) : undefined;
  const end = Math.min(tookOverAt, ownTime ?? Infinity) - 1;
  return Math.max(missedAtChange, Math.min(end, now - START_GRACE_MS));
}
