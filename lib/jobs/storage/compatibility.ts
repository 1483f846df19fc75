import type { LockBusyError } from '../../common/errors.js';
import { markName, type JobLabel } from '../job-identity.js';
import { LONGEST_DEPLOYMENT_MS } from '../schedule/job-periods.js';
import { currentScheduleOf, type JobRecord } from '../record/job-record.js';
import type { ScheduledJob } from '../record/registration.js';
import type { MethodEntry } from '../record/time-entry.js';
import { keyOf, type JobEvent, type JobEvents, type JobNote } from './job-events.js';
import { toEvent } from './job-history.js';

/* This release writes and checks these things only to work beside the formats that `earlier-releases.ts` lists. */

/**
 * Returns the names of the marks of a run, beginning with the one that the name format knows. The id survives a rename.
 * @param formerNames other names under which the name format has stored the job
 */
export function markNamesOf(job: JobLabel, id: string, time: number, formerNames: readonly string[] = []): string[] {
  return [...new Set([job.name, id, ...formerNames])].map((owner) => markName(owner, time));
}

/** Returns the names of the events that have no id. */
export function findFormerNames(events: JobEvents): string[] {
  return [...new Set(events.flatMap((event) => (event.id ? [] : event.name)))];
}

/** The id format counts the executions of a run by these marks. */
export function attemptMarkOf({ id }: JobLabel, { time, executions, handovers }: MethodEntry): string {
  return `attempt ${executions - handovers} of ${markName(id, time)}`;
}

/** Whether the holder of a key may have run the job for this time in the unversioned format, which records no runs. */
export function mayHaveRunUnrecorded({ holder }: LockBusyError, time: number, minHoldMs: number): boolean {
  return minHoldMs > 0 && Number(holder?.since ?? time) > time - minHoldMs;
}

/** Only the record has the pause, so an instance that runs the job without a record ignores it. */
export function isPauseIgnored(events: JobEvents): boolean {
  const lastRun = events.findLast(({ run }) => run);
  return lastRun !== undefined && !lastRun.recorded;
}

/** Repeats the fields of the last event, because the formats without a record take the schedule from it. */
export function toNoteEvent(last: JobEvents[number], note: JobNote, now: number, key = keyOf(last)): JobEvents[number] {
  return {
    ...last,
    type: 'note',
    at: Math.max(last.at, now),
    key,
    recorded: true,
    wasOff: undefined,
    afterPause: undefined,
    run: undefined,
    note,
  };
}

/**
 * Returns the event that announces the schedule, if that is new in the history. An event for each restart would postpone
 * `overdueAt` in the formats without a record.
 * @param isFirst whether this instance checks the job for the first time
 */
export function toAnnouncement(
  own: ScheduledJob,
  record: JobRecord,
  events: JobEvents,
  isFirst: boolean,
  now: number,
): JobEvent | undefined {
  const last = events.findLast(({ type }) => type === 'scheduled') ?? events.findLast(({ note }) => !note);
  const event = toEvent(own, now);
  const isSame = (['id', 'schedule', 'zone', 'catchUpMs'] as const).every((field) => last?.[field] === event[field]);
  const wasOff = isSame && currentScheduleOf(record).since > last!.at;
  // Another version may have announced its own schedule since, which counts until its deployment turns out to be undone.
  const mayReplace = !last || isFirst || event.at - last.at > LONGEST_DEPLOYMENT_MS;
  const isRenamed = isFirst && last?.name !== own.job.name;
  if (!wasOff && !isRenamed && (isSame || !mayReplace)) return undefined;
  const { pause } = record;
  const resumedAt = pause?.until ?? pause?.earlierUntil ?? 0;
  const afterPause = wasOff && resumedAt > last!.at ? own.schedule.timeAfter!(resumedAt) : undefined;
  return { ...event, wasOff: wasOff || undefined, afterPause };
}
