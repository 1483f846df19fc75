import { MAX_LOG_ENTRIES } from '../stores/shared-logs.js';
import { allowedCallDelayMs, findCallerDeadline, findGaps } from './call-gaps.js';
import {
  announcesNextTime,
  hasSameSchedule,
  type JobEvents,
  type JobNote,
  type RecordedRun,
  type StoredEvent,
} from './job-events.js';

/** The latest scheduled time of a job, if it has no completed run. */
export interface IncompleteRun {
  /** For an `@Interval` method, the start of the run. */
  readonly scheduledAt: Date;
  /** As in `JobRun` and `MissedTimes`. */
  readonly result: 'failed' | 'lost' | 'missed' | 'skipped';
  /** How often the job has started for this time. */
  readonly attempts: number;
  /** Why an instance will start another attempt: the option `catchUp`, or `retryJob()`. Undefined if none will. */
  readonly retry?: 'catchUp' | 'requested';
  /** `retryJob()` can't start this job: it is an `@Interval` method, or has its own `once` or `oncePerTick`. */
  readonly resolveOnly?: true;
}

export type RunEvent = StoredEvent & { readonly run: RecordedRun };

/** A job that ends its process would otherwise end one instance after the other. */
export const MOST_ATTEMPTS = 3;
/** How late a run can start before its time counts as missed. */
export const START_GRACE_MS = 3000;

/** Returns the last event of each run, in the order of their grants. A run without an end is lost once a later one has its key. */
export function runsOf(events: JobEvents): RunEvent[] {
  const byToken = new Map<string, RunEvent>();
  for (const event of events)
    if (event.run)
      byToken.set(
        `${event.run.token} ${event.run.scheduledAt} ${event.mode === 'called' && event.run.key}`,
        event as RunEvent,
      );
  const runs = [...byToken.values()].sort((one, other) => one.run.token - other.run.token);
  return runs.map((event, index) => {
    if (event.type === 'done' || event.type === 'failed') return event;
    const later = runs.slice(index + 1).filter(({ run }) => run.key === event.run.key);
    // A reader can have seen the mark of a later attempt before its events.
    const isRepeated = later.some(({ run }) => run.scheduledAt === event.run.scheduledAt);
    const isMarked = events.some(({ note }) => note?.kind === 'marked' && note.afterToken === event.run.token);
    if (isMarked && !isRepeated) return { ...event, type: 'done' };
    return later.length > 0 ? { ...event, type: 'lost' } : event;
  });
}

export function timeOf({ scheduledAt, startedAt }: RecordedRun): number {
  return scheduledAt ?? startedAt;
}

/** Returns the latest scheduled time that the events know of, and that has a run or should have one by now. */
export function findDueTime(events: JobEvents, now: number): number | undefined {
  let latest = -Infinity;
  const graceMs = START_GRACE_MS + allowedCallDelayMs(events);
  for (const event of events.toReversed()) {
    const { run, note, nextAt = Infinity, schedule } = event;
    if (run) latest = Math.max(latest, timeOf(run));
    const mayStillStart = note?.kind === 'called' && now < event.at + START_GRACE_MS;
    if (note && note.kind !== 'unclear' && !mayStillStart) latest = Math.max(latest, note.scheduledAt);
    // An interval has no common times.
    const isExpected = nextAt + graceMs <= now && !schedule.startsWith('every ') && announcesNextTime(event);
    if (isExpected && nextAt > latest && !isReplaced(event, events, nextAt)) latest = nextAt;
  }
  return latest === -Infinity ? undefined : latest;
}

/** Whether the last deployment before `time` has brought another schedule. Old instances can still run the job after it. */
function isReplaced(event: StoredEvent, events: JobEvents, time: number): boolean {
  const before = events.filter((each) => each.at < time && announcesNextTime(each));
  return [before.at(-1), before.findLast(({ type }) => type === 'scheduled')].some(
    (later) => later && !hasSameSchedule(later, event),
  );
}

/** Returns the run that decides about a scheduled time. If the job locks several keys in turn, that is one with a problem. */
export function findDecidingRun(events: JobEvents, time: number): RunEvent | undefined {
  const byKey = new Map<string, RunEvent>();
  for (const event of runsOf(events)) {
    const key = event.mode === 'called' ? event.run.key : '';
    if (timeOf(event.run) === time && byKey.get(key)?.type !== 'done') byKey.set(key, event);
  }
  const runs = [...byKey.values()];
  return runs.findLast(({ type }) => type === 'failed' || type === 'lost') ?? runs.at(-1);
}

/** Returns undefined if the run for this time is completed, resolved, or still running. */
export function findIncompleteRun(events: JobEvents, time: number, now: number): IncompleteRun | undefined {
  const last = findDecidingRun(events, time);
  const notes = events.flatMap(({ note }) => (note?.scheduledAt === time ? note : []));
  const hasNote = (kind: JobNote['kind']): boolean => notes.some((note) => note.kind === kind);
  if (last?.type === 'running' || isResolved(events, time)) return undefined;
  const base = { scheduledAt: new Date(time), ...(events.at(-1)?.mode && { resolveOnly: true as const }) };
  if (last ? last.type === 'done' : hasNote('marked') || hasNote('unneeded')) {
    const lacksCalls = findGaps(events, time).length > 0 || now >= findCallerDeadline(events, time);
    return lacksCalls && !isBeingCalled(events, time, now) ? { ...base, result: 'missed', attempts: 1 } : undefined;
  }
  const overlaps = ({ type, at, run }: RunEvent): boolean => run.startedAt < time && (type === 'running' || at > time);
  const result =
    (last?.type as 'failed' | 'lost' | undefined) ?? (runsOf(events).some(overlaps) ? 'skipped' : 'missed');
  const attempts = Math.max(last ? (last.run.attempt ?? 1) : 0, hasNote('exhausted') ? MOST_ATTEMPTS : 0);
  const incomplete: IncompleteRun = { ...base, result, attempts };
  if (notes.some(({ kind, afterToken }) => kind === 'retry' && afterToken === (last?.run.token ?? 0)))
    return { ...incomplete, retry: 'requested' };
  const isFinal = hasFailed(events, time) || attempts >= MOST_ATTEMPTS || (!last && hasNote('unclear'));
  return isFinal || now >= time + provenWindowMs(events, time, last) ? incomplete : { ...incomplete, retry: 'catchUp' };
}

/** Whether a job that calls the method for one key after the other may still be at work. */
export function isBeingCalled(events: JobEvents, time: number | undefined, now: number): boolean {
  return runsOf(events).some(
    ({ type, at, run }) => run.scheduledAt === time && (type === 'running' || now < at + START_GRACE_MS),
  );
}

/** Returns the last request for a retry if a later scheduled time has come before it could start. */
export function findDroppedRetry(events: JobEvents, now: number): StoredEvent | undefined {
  const request = events.findLast(({ note }) => note?.kind === 'retry');
  const time = request?.note?.scheduledAt;
  if (time === undefined || time === findDueTime(events, now) || isResolved(events, time)) return undefined;
  // Otherwise the store may have deleted the run that has followed the request.
  const isKnown = events.filter(({ type, at }) => type === 'running' && at >= request!.at).length < MAX_LOG_ENTRIES;
  const hasStarted = events.some(({ run }) => run?.scheduledAt === time && run.token > request!.note!.afterToken!);
  return isKnown && !hasStarted ? request : undefined;
}

/** The last decision of an operator counts. */
export function isResolved(events: JobEvents, time: number | undefined): boolean {
  const kinds = events.flatMap(({ note }) => (note && note.scheduledAt === time ? note.kind : []));
  return kinds.lastIndexOf('resolved') > kinds.lastIndexOf('retry');
}

export function hasFailed(events: JobEvents, time: number): boolean {
  return events.some(({ type, run }) => type === 'failed' && run?.scheduledAt === time);
}

/**
 * Returns for how long after `time` a missing mark proves that the run is not completed. That needs an event with
 * `catchUp` from before the work: then the job existed, its mark would last that long, and the store has kept its data.
 */
function provenWindowMs(events: JobEvents, time: number, last: RunEvent | undefined): number {
  // Only a run with `catchUp` counts its attempts.
  if (last && last.run.attempt === undefined) return -Infinity;
  const start = events.find(({ type, run, catchUpMs }) => type === 'running' && run?.scheduledAt === time && catchUpMs);
  const evidence = start ?? events.findLast(({ at, note }) => at < time && !note);
  const current = events.findLast(({ type, at }) => type === 'scheduled' && at >= time) ?? evidence;
  if (!evidence?.catchUpMs || !current?.catchUpMs || !hasSameSchedule(evidence, current)) return -Infinity;
  return Math.min(evidence.catchUpMs, current.catchUpMs);
}
