import { shortHash, type JobLabel } from '../job-identity.js';
import { JOB_KINDS } from '../job-kind.js';
import type { Ledger } from './ledger.js';
import { type Span } from './span.js';
import type { Outcomes } from './outcomes.js';
import type { RunEntry, TimeEntry } from './time-entry.js';

/*
 * The record lists the runs that a job still owes. Instances change it without a lock: each one appends its whole copy to a log,
 * and readers merge all copies. The merge gives the same result in any order, unless a job was registered three times.
 * It also combines the nodes of a quorum, what only the history shows, and what an instance knows after the store
 * has gone back to a snapshot.
 *
 * All times are in ms since 1970. `at`, `since` and `seenAt` are on the clock of the store.
 */

/** How late a run can start before its time counts as missed. */
export const START_GRACE_MS = 3000;
/** A fact from further in the future comes from a wrong clock, and must not replace present ones. */
export const CLOCK_TOLERANCE_MS = 60_000;
/** A record keeps the schedule that has had the last run, and the three that were confirmed last. */
export const MOST_SCHEDULES = 4;

export interface RecordedSchedule {
  readonly text: string;
  readonly zone?: string | undefined;
  /** When it was registered, or switched on again. */
  readonly since: number;
  /** When it was registered for a job that seemed new. This copy knows nothing about earlier times. */
  readonly knownSince?: number | undefined;
  /** When an instance has last confirmed it. 0 if its next time can't be trusted. */
  readonly seenAt: number;
  /** The first time that the record does not cover yet. Undefined while the job is off, and for a date. */
  readonly nextAt?: number | undefined;
  /** The job is overdue after this time, unless a run succeeds. */
  readonly overdueAt?: number | undefined;
  readonly catchUpMs?: number | undefined;
  /** Set if `catchUp` is an object. Then a run that has begun is also completed after the window. */
  readonly catchUpAttempts?: number | undefined;
  /** `catchUp` has `times: 'all'`. */
  readonly catchesUpAll?: boolean | undefined;
  /** The scheduled time of its latest run. */
  readonly lastRun?: number | undefined;
  /** When it came back after another schedule had replaced it. Earlier times are not caught up. */
  readonly returnedAt?: number | undefined;
  /** Each instance counts an interval from its own start, so its times are not those of other instances. */
  readonly isInterval?: boolean | undefined;
  /** The application has disabled or stopped the job. */
  readonly isOff?: boolean | undefined;
}

export interface Decision {
  readonly kind: 'retry' | 'resolved';
  readonly time: number;
  /** The token of the last execution at that moment, or 0. For a loop, it is the number of its executions. */
  readonly afterToken: number;
  readonly at: number;
}

export interface Pause {
  readonly at: number;
  readonly by: string;
  readonly since: number;
  /** Undefined until the job is resumed. */
  readonly until?: number | undefined;
  /** The start and the end of the previous pause. Several pauses count as one until an instance has seen their end. */
  readonly earlierSince?: number | undefined;
  readonly earlierUntil?: number | undefined;
}

/** If two copies of a record have different states for one request, the later state in this list counts. */
export const REQUEST_STATES = ['waiting', 'running', 'lost', 'unscheduled', 'failed', 'done', 'resolved'] as const;
export const MOST_REQUESTS = 10;

/** A run that an operator has asked for, apart from the attempts in `times`. It starts at most once. */
export interface RequestedRun {
  readonly time: number;
  /** Orders the requests. Once its run has returned or thrown, this is the end of that run. */
  readonly requestedAt: number;
  readonly state: (typeof REQUEST_STATES)[number];
  /** When it has failed or was lost, or else when it has started, or else when it was requested. */
  readonly at: number;
  /** The fencing token of its execution, or 0. */
  readonly token: number;
  /** The key and the process are stored only while it runs. */
  readonly key?: string | undefined;
  readonly holder?: string | undefined;
  /** The run must not start if a completion of its time is stored. */
  readonly ifIncomplete?: boolean | undefined;
  /** A pause does not hold the run back. */
  readonly evenIfPaused?: boolean | undefined;
  /** As in `MethodEntry`. */
  readonly isInDoubt?: boolean | undefined;
}

export const MOST_RANGE_RETRIES = 10;

/** The retry of a range: an operator has asked for each run in this span that is not done. */
export interface RangeRetry extends Span {
  /** The id of the schedule that was current at the request. The times of other schedules are left out. */
  readonly schedule: string;
  readonly requestedAt: number;
  /** The first and the last regular time that one run of the range has delayed. They start before its next run. */
  readonly delayedFrom?: number | undefined;
  readonly delayedUntil?: number | undefined;
  /** When an instance has logged its end. */
  readonly endedAt?: number | undefined;
}

export const OBSTACLE_REASONS = ['hanging', 'unknown'] as const;

/** An instance has found that a run does not start again, although it should. A later entry for that time clears it. */
export interface Obstacle {
  readonly at: number;
  readonly time: number;
  readonly reason: (typeof OBSTACLE_REASONS)[number];
}

/** How long successful runs take. They are counted in batches, so that the record stays small and still forgets old runs. */
export interface RunDurations {
  readonly at: number;
  /** The number of runs in the current batch. */
  readonly runs: number;
  readonly longestMs: number;
  /** The longest run of the previous batch, or 0. */
  readonly earlierLongestMs: number;
}

export interface JobRecord {
  readonly label: JobLabel & { readonly at: number };
  /** The one that was confirmed last comes first. Empty if the job is not registered. */
  readonly schedules: readonly RecordedSchedule[];
  /** Oldest first. */
  readonly times: readonly TimeEntry[];
  /** All earlier times are completed or reported. */
  readonly settledBefore: number;
  /** When an operator removed the job. Earlier facts are ignored. */
  readonly forgottenAt: number;
  readonly success?: { readonly at: number; readonly overdueAt?: number | undefined } | undefined;
  readonly durations?: RunDurations | undefined;
  /** The last decision of an operator. */
  readonly decision?: Decision | undefined;
  /** The last pause, which is also kept after its end. */
  readonly pause?: Pause | undefined;
  /** With `times: 'all'`: the times that were given up, and those that were resolved while they waited. */
  readonly ledger?: Ledger | undefined;
  /** The last requests for earlier times, oldest first. Those that have ended stay, so that no old copy repeats them. */
  readonly requests?: readonly RequestedRun[] | undefined;
  /** The last retries of ranges, oldest first. Those that have ended stay, so that no old copy opens them again. */
  readonly rangeRetries?: readonly RangeRetry[] | undefined;
  readonly obstacle?: Obstacle | undefined;
  /** Which scheduled times are done, and which are not. */
  readonly outcomes?: Outcomes | undefined;
}

type PausedTime = Pick<Pause, 'since' | 'until'>;
export type RecordPart = Partial<JobRecord>;
export type ScheduleName = Pick<RecordedSchedule, 'text' | 'zone'>;

export function recordIdOf({ id, variant }: Pick<JobLabel, 'id' | 'variant'>): string {
  return variant === undefined ? id : shortHash([id, variant]);
}

export function scheduleIdOf({ text, zone }: ScheduleName): string {
  return shortHash([text, zone]).slice(0, 6);
}

export function isSameSchedule(one: ScheduleName, other: ScheduleName): boolean {
  return one.text === other.text && one.zone === other.zone;
}

export function emptyRecord({ id, variant, name, kind, key, hasChangingKey, givenName }: JobLabel): JobRecord {
  const label = { id, variant, name, kind, key, hasChangingKey, ...(hasChangingKey && { givenName }), at: 0 };
  return { label, schedules: [], times: [], settledBefore: 0, forgottenAt: 0 };
}

/** Returns the schedule that an instance has confirmed last. Undefined if the job is not registered. */
export function findCurrentSchedule({ schedules }: JobRecord): RecordedSchedule | undefined {
  return schedules[0];
}

/** The job must be registered, as each listed one is. */
export function currentScheduleOf(record: JobRecord): RecordedSchedule {
  return findCurrentSchedule(record)!;
}

/** Returns the entry of a scheduled time itself, and not of one of its calls. */
export function findTime({ times }: JobRecord, time: number): RunEntry | undefined {
  return times.find((entry): entry is RunEntry => entry.time === time && entry.type !== 'call');
}

/** If the entry is about a call, returns the entry of its loop. Otherwise returns the entry itself. */
export function runOf(record: JobRecord, entry: TimeEntry): TimeEntry {
  return (entry.type === 'call' && findTime(record, entry.time)) || entry;
}

/** Whether the job owes each scheduled time between two successive entries, and has started none of them. */
export function enclosesBacklog(record: JobRecord, one: TimeEntry, other: TimeEntry): boolean {
  // A call can have ended after the job was registered again, so only its loop knows the backlog of that time.
  const [entry, next] = [runOf(record, one), runOf(record, other)];
  const isSameBacklog = entry.backlog !== undefined && entry.backlog === next.backlog;
  return isSameBacklog && entry.schedule === next.schedule && (entry.executions === 0 || next.executions === 0);
}

/** A loop with an interval has no common times either. */
export function hasCommonTimes({ label }: JobRecord, { isInterval }: RecordedSchedule): boolean {
  return JOB_KINDS[label.kind].hasCommonTimes && !isInterval;
}

export function isPaused({ pause }: JobRecord): boolean {
  return pause !== undefined && pause.until === undefined;
}

export function isInPause(record: JobRecord, time: number): boolean {
  return pausesOf(record).some(({ since, until = Infinity }) => since <= time && time < until);
}

/** Whether the times of this schedule are not owed: the job is paused, or no instance has seen the end of the pause. */
export function isSuspended(record: JobRecord, schedule: RecordedSchedule): boolean {
  return findSuspensions(record, schedule).length > 0;
}

/** Returns the pauses after which this schedule has yet to be registered again, oldest first. */
export function findSuspensions(record: JobRecord, { since }: RecordedSchedule): PausedTime[] {
  return pausesOf(record).filter(({ until = Infinity }) => since < until);
}

export function pausedSpansOf(record: JobRecord): Span[] {
  return pausesOf(record).map(({ since, until = Infinity }) => ({ first: since, last: until - 1 }));
}

/** Returns a time that makes a new fact replace those in the record, also if clocks differ a little. */
export function nextStamp(record: JobRecord, now: number): number {
  const { label, success, decision, pause, obstacle, forgottenAt } = record;
  const seenAt = findCurrentSchedule(record)?.seenAt;
  const stamps = [label.at, seenAt, success?.at, decision?.at, pause?.at, obstacle?.at, forgottenAt];
  return Math.max(now, ...stamps.map((stamp = 0) => stamp + 1));
}

function pausesOf({ pause }: JobRecord): PausedTime[] {
  if (!pause) return [];
  return pause.earlierSince === undefined ? [pause] : [{ since: pause.earlierSince, until: pause.earlierUntil }, pause];
}
