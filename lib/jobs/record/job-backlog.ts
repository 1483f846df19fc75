import type { JobSchedule } from '../job.js';
import { latestTime, type TimeAfter } from '../schedule/scheduled-times.js';
import { isSameSchedule, scheduleIdOf, type JobRecord } from './job-record.js';
import { isClosed, isDoneOrResolved, isHandled } from './past-runs.js';
import { merge } from './record-merge.js';
import { isWaiting, type TimeEntry } from './time-entry.js';

/*
 * With `times: 'all'`, the missed times of a job are its backlog. The record has only the first and the last of them, so
 * that it stays small. When the first one has started or is left out, the next one gets an entry.
 */

/** The most times that are caught up after one downtime. */
export const LONGEST_BACKLOG = 100;

/** Returns the oldest of the missed times from `first` to `last` that is caught up, and the time before it. */
export function findBacklogStart(timeAfter: TimeAfter, first: number, last: number): { start: number; before: number } {
  let [start, gapMs] = [last, timeAfter(last) - last];
  for (let count = 1; start > first; count++) {
    // Most schedules are regular, which saves the search.
    const guess = start - gapMs;
    const isRight = timeAfter(guess - 1000) === guess && timeAfter(guess) === start;
    const before = isRight ? guess : latestTime(timeAfter, start - 1000);
    if (count === LONGEST_BACKLOG) return { start, before };
    [start, gapMs] = [before, start - before];
  }
  return { start: first, before: first };
}

/** Leaves out the times whose window has ended, and adds the entry of one time that is next in a backlog of this schedule. */
export function advanceBacklog(record: JobRecord, schedule: JobSchedule, now: number): JobRecord | undefined {
  const { timeAfter } = schedule;
  if (!timeAfter) return undefined;
  const all = record.times.filter(({ backlog, type }) => backlog !== undefined && type !== 'call');
  // A deployment can have shortened the window.
  const { catchUpMs = Infinity } = record.schedules.find((each) => isSameSchedule(each, schedule)) ?? {};
  const expired = all.filter(
    (entry) => isWaiting(entry) && Math.min(entry.catchUpUntil!, entry.time + catchUpMs) <= now,
  );
  if (expired.length > 0) return merge(record, [{ times: expired.map(leftOut) }], now);
  // Only an instance with the schedule of a backlog knows its times.
  const entries = all.filter((entry) => entry.schedule === scheduleIdOf(schedule));
  for (const [index, last] of entries.entries()) {
    const previous = entries[index - 1];
    if (!previous || previous.backlog !== last.backlog || !isWaiting(last)) continue;
    if (isWaiting(previous) && !isDoneOrResolved(record, previous)) continue;
    // Entries for resolved times would push open ones out of the record.
    let time = timeAfter(previous.time);
    while (time < last.time && isClosed(record, time)) time = timeAfter(time);
    if (time >= last.time) continue;
    const windowMs = last.catchUpUntil! - last.time;
    // The first and the last of the times that are left out stand for all of them.
    const isMiss = (each: number): boolean => each + Math.min(windowMs, catchUpMs) <= now && !isHandled(record, each);
    if (previous.state === 'missed' && last.state === 'missed' && isMiss(previous.time))
      while (isMiss(time) && isMiss(timeAfter(time))) time = timeAfter(time);
    const catchUpUntil = time + windowMs;
    return merge(record, [{ times: [{ ...last, time, catchUpUntil, aliveUntil: undefined }] }], now);
  }
  return undefined;
}

/** Returns the entry without its window, so that the time is reported and not caught up. */
export function leftOut(entry: TimeEntry): TimeEntry {
  return { ...entry, at: entry.at + 1, catchUpUntil: undefined };
}
