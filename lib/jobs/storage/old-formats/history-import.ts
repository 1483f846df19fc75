import { DEFAULT_ATTEMPTS } from '../../catch-up.options.js';
import { holderOf } from '../../job-identity.js';
import { JOB_KINDS, RUN_LEASE_MS } from '../../job-kind.js';
import {
  CLOCK_TOLERANCE_MS,
  scheduleIdOf,
  type JobRecord,
  type RecordedSchedule,
  type RecordPart,
  type ScheduleName,
} from '../../record/job-record.js';
import type { Span } from '../../record/span.js';
import { lockKeyOf } from '../../record/time-entry.js';
import {
  keyOf,
  runsOf,
  timeOf,
  type JobEvent,
  type JobEvents,
  type JobNote,
  type RunEvent,
  type StoredEvent,
} from '../job-events.js';
import { fromStoredEntry, type StoredEntry } from '../stored-entry.js';

/*
 * This folder converts what releases before the archive have stored about jobs:
 * - The name format (protocol 1) has marks and a history, both by the name of the job.
 * - The id format adds the ids of jobs, and notes.
 * - The record format adds the record, but keeps the history in the shared logs.
 *
 * A store without an archive can't remove entries, so each read imports their events again until they expire. The import
 * also rebuilds a record that such a store has lost.
 */

/**
 * The old formats have further kinds of notes:
 * - `heartbeat`, `finished`, `interrupted`: a loop still runs, has ended, or was cut off by a shutdown.
 * - `omitted`: a loop has skipped its call with the key of the event, and has found no mark for it.
 * - `due`, `called`: the time has passed, or a job has called the method for it.
 * - `unneeded`: the work that the job names with `once` was done already.
 * - `unclear`: a process held the key that may have run the job without a trace.
 * - `exhausted`: all automatic attempts are used.
 * - `retry`, `resolved`: the decision of an operator.
 */
type NoteKind =
  | JobNote['kind']
  | 'heartbeat'
  | 'finished'
  | 'interrupted'
  | 'omitted'
  | 'due'
  | 'called'
  | 'unneeded'
  | 'unclear'
  | 'exhausted'
  | 'retry'
  | 'resolved';

/**
 * Returns what the events add to the record.
 * @param isStored false if the store has no record of the job. Its history is then all that is left.
 * @param own the schedule of the job on this instance
 */
export function importHistory(
  all: JobEvents,
  record: JobRecord,
  isStored: boolean,
  own: ScheduleName | undefined,
  now: number,
): RecordPart[] {
  const forgetting = all.findLastIndex(({ type }) => type === 'forgotten');
  const unrecorded = all.slice(Math.max(0, forgetting)).filter(({ recorded }) => !recorded || !isStored);
  const schedules = [...(own ? [own] : []), ...record.schedules];
  return unrecorded.length > 0 ? [importEvents(unrecorded, record, schedules, now)] : [];
}

/**
 * Returns the schedules, the last decision, the latest time, and the times that the record has.
 * @param known schedules with their time zones, which the name format does not record
 */
function importEvents(all: JobEvents, record: JobRecord, known: readonly ScheduleName[], now: number): RecordPart {
  const zones = [...known, ...all.map(({ schedule, zone }) => ({ text: schedule, zone }))];
  const events = all
    .filter(({ type, at }) => type !== 'forgotten' && at <= now + CLOCK_TOLERANCE_MS)
    .map((event) => ({
      ...event,
      zone: event.zone ?? zones.find(({ text, zone }) => text === event.schedule && zone)?.zone,
    }));
  const forgottenAt = all[0]?.type === 'forgotten' ? Math.min(all[0].at + 1, events[0]?.at ?? Infinity) : 0;
  if (events.length === 0) return { forgottenAt };
  const { kind } = record.label;
  const times = new Set([...findLatestTime(events), ...record.times.map(({ time }) => time)]);
  const success = events.findLast((event) => event.type === 'done' || isNote(event, 'unneeded'));
  const decision = events.findLast((event) => isNote(event, 'retry', 'resolved'));
  return {
    forgottenAt,
    schedules: importSchedules(events),
    times: [...times]
      .flatMap((time) => (JOB_KINDS[kind].isLoop ? importCalls(events, time, record) : importRun(events, time)))
      .map((entry) => fromStoredEntry(entry, kind)),
    success: success && { at: success.at, overdueAt: success.overdueAt },
    decision: decision && {
      kind: isNote(decision, 'retry') ? 'retry' : 'resolved',
      time: decision.note!.scheduledAt,
      afterToken: decision.note!.afterToken ?? 0,
      at: decision.at,
    },
  };
}

/** Releases without outcomes show missed times only as gaps between their runs. */
export function findGaps(events: JobEvents): (Span & { result: 'skipped' | 'missed' })[] {
  const steps = events.filter((event) => event.run || event.wasOff || isNote(event, 'unneeded'));
  return steps.flatMap(({ type, run, schedule }, index) => {
    const [start, end, until = Infinity] = [steps[index - 2], steps[index - 1], run?.scheduledAt];
    if (type !== 'running' || until === Infinity || !end?.run || end.schedule !== schedule) return [];
    const afterEnd = Math.min(end.nextAt ?? Infinity, until);
    const afterStart = (start?.run?.token === end.run.token && start.nextAt) || afterEnd;
    const skipped = { result: 'skipped', first: afterStart, last: afterEnd - 1 } as const;
    const missed = { result: 'missed', first: afterEnd, last: until - 1 } as const;
    return [skipped, missed].filter(({ first, last }) => first <= last);
  });
}

/** Whether the job has to start at `nextAt` of this event. Notes that don't come from a tick can be written at any time. */
function announcesNextTime(event: JobEvent): boolean {
  return !event.note || isNote(event, 'called', 'unneeded');
}

function isNote({ note }: JobEvent, ...kinds: NoteKind[]): boolean {
  return note !== undefined && kinds.includes(note.kind);
}

/** In the format of the history, the schedule of an interval is `every <duration>`. */
function isOfInterval({ schedule }: JobEvent): boolean {
  return schedule.startsWith('every ');
}

function scheduleOf({ schedule: text, zone }: JobEvent): string {
  return scheduleIdOf({ text, zone });
}

function importSchedules(events: JobEvents): RecordedSchedule[] {
  const announcing = events.filter(announcesNextTime);
  const lastEvents = new Map((announcing.length > 0 ? announcing : events).map((event) => [scheduleOf(event), event]));
  return [...lastEvents].map(([id, { schedule: text, zone, at, nextAt, catchUpMs }]) => {
    const own = events.filter((event) => scheduleOf(event) === id);
    const registration = own.findLast(({ type }) => type === 'scheduled') ?? own[0]!;
    const lastRun = own.findLast(({ run }) => run)?.run;
    const { at: since, overdueAt } = registration;
    const times = { since, seenAt: at, nextAt, overdueAt, lastRun: lastRun && timeOf(lastRun) };
    return { text, zone, ...times, catchUpMs, isInterval: isOfInterval(registration) || undefined };
  });
}

/** Returns the latest time that has a run or a note, or that a later event of its schedule has passed over. */
function findLatestTime(events: JobEvents): number[] {
  const last = events.findLast(announcesNextTime);
  const times = events.flatMap((event) => {
    const { run, note, nextAt = Infinity } = event;
    const isPassed = last && nextAt < last.at && scheduleOf(event) === scheduleOf(last) && !isOfInterval(event);
    return [
      ...(run ? [timeOf(run)] : []),
      ...(note ? [note.scheduledAt] : []),
      ...(isPassed && announcesNextTime(event) ? [nextAt] : []),
    ];
  });
  return times.length > 0 ? [Math.max(...times)] : [];
}

function notesOf(events: JobEvents, time: number, ...kinds: NoteKind[]): StoredEvent[] {
  return events.filter((event) => event.note?.scheduledAt === time && isNote(event, ...kinds));
}

function importRun(events: JobEvents, time: number): StoredEntry[] {
  const runs = runsOf(events).filter(({ run }) => timeOf(run) === time);
  const last = runs.find(({ type }) => type === 'done') ?? runs.at(-1);
  if (!last) return importTimeWithoutRun(events, time);
  const entry = toEntry(last);
  const isExhausted = notesOf(events, time, 'exhausted').length > 0;
  const executions = Math.max(entry.executions, isExhausted ? DEFAULT_ATTEMPTS : 0);
  const hasFailed = runs.some((run) => run !== last && run.type === 'failed') || undefined;
  // These formats repeat a run with the key that the function returns by then.
  const firstKey = entry.executions > 1 && runs[0]!.run.key !== last.run.key ? runs[0]!.run.key : undefined;
  return [{ ...entry, executions, hasFailed, firstKey }];
}

function toEntry(event: RunEvent): StoredEntry {
  const { type, at, run, catchUpMs } = event;
  return {
    time: timeOf(run),
    state: type as StoredEntry['state'],
    at,
    schedule: scheduleOf(event),
    executions: run.attempt ?? 1,
    handovers: 0,
    token: Number(run.token) || 0,
    catchUpUntil: catchUpMs && timeOf(run) + catchUpMs,
    key: run.key || undefined,
    holder: type === 'running' ? holderOf(run) : undefined,
  };
}

function importTimeWithoutRun(events: JobEvents, time: number): StoredEntry[] {
  const note = events.findLast((event) => event.note?.scheduledAt === time);
  const source = note ?? events.findLast((event) => event.nextAt === time && event.at < time);
  // The schedule still has this time as its next one, or the record has taken over since.
  if (!source || (!note && !events.some(({ at }) => at > time))) return [];
  const entry = { time, at: source.at, schedule: scheduleOf(source), executions: 0, handovers: 0, token: 0 };
  if (notesOf(events, time, 'unneeded', 'marked').length > 0) return [{ ...entry, state: 'done', executions: 1 }];
  const overlaps = runsOf(events).some(
    ({ type, at, run }) => run.startedAt < time && (type === 'running' || at > time),
  );
  const before = events.findLast((event) => event.at < time && !event.note && scheduleOf(event) === entry.schedule);
  const catchUpMs = notesOf(events, time, 'unclear', 'exhausted').length > 0 ? undefined : before?.catchUpMs;
  return [{ ...entry, state: overlaps ? 'skipped' : 'missed', catchUpUntil: catchUpMs && time + catchUpMs }];
}

/** Returns the entry of the loop, and those of its calls that have, or have had, a problem. */
function importCalls(events: JobEvents, time: number, record: JobRecord): StoredEntry[] {
  const runs = runsOf(events).filter(({ run }) => timeOf(run) === time);
  const [gaps, closings] = [notesOf(events, time, 'omitted'), notesOf(events, time, 'marked')];
  const source = runs.at(-1) ?? gaps.at(-1);
  if (!source) return importTimeWithoutRun(events, time);
  const base = { time, at: source.at, schedule: scheduleOf(source), executions: 1, handovers: 0, token: 0 };
  const omitted = gaps.map((gap): StoredEntry => {
    const { mark } = gap.note!;
    const isClosed = closings.some((each) => each.note!.mark === mark && keyOf(each) === keyOf(gap));
    return { ...base, at: gap.at, state: isClosed ? 'done' : 'missed', isCall: true, key: keyOf(gap), mark };
  });
  // The heartbeats cover a call that still runs.
  const calls = runs.filter(({ type }) => type !== 'running').map((run) => ({ ...toEntry(run), isCall: true }));
  const isDone = (key: string | undefined): boolean => calls.some((call) => call.key === key && call.state === 'done');
  const problems = [...omitted, ...calls.filter(({ state }) => state !== 'done')].filter(({ key }) => !isDone(key));
  const lastSign = notesOf(events, time, 'heartbeat', 'interrupted').at(-1);
  const ends = calls.filter(
    ({ key, state }) => state === 'done' && record.times.some((entry) => lockKeyOf(entry) === key),
  );
  if (!lastSign || notesOf(events, time, 'finished').length > 0)
    return [{ ...base, state: 'done' }, ...problems, ...ends];
  const aliveUntil = lastSign.at + (isNote(lastSign, 'heartbeat') ? RUN_LEASE_MS : 0);
  return [{ ...base, at: lastSign.at, state: 'running', aliveUntil }, ...problems, ...ends];
}
