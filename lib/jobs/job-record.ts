import { shortHash } from './job-identity.js';
import type { JobKind } from './kinds/job-kind.js';

/*
 * The record says what a job still owes. Instances change it without a lock: each one appends its whole copy to a log,
 * and readers merge all copies. The merge gives the same result in any order, so it also combines the nodes of a quorum,
 * the history of an earlier release, and what an instance knows after the store has gone back to a snapshot.
 *
 * All times are in ms since 1970. `at`, `since` and `seenAt` are on the clock of the store.
 */

/** How late a run can start before its time counts as missed. */
export const START_GRACE_MS = 3000;
/** A fact from further in the future comes from a wrong clock, and must not replace present ones. */
export const CLOCK_TOLERANCE_MS = 60_000;
const MOST_SCHEDULES = 4;
const MOST_PAST_TIMES = 5;
const MOST_FUTURE_TIMES = 3;
const MOST_CALLS = 5;
const MOST_KEYS = 5;
/** Stands for the calls for which the record has no room. */
export const FURTHER_CALLS = '…';

/** Of two states of one execution, the later one in this list counts. */
export const RUN_STATES = ['missed', 'skipped', 'running', 'lost', 'done', 'failed'] as const;
export type RunState = (typeof RUN_STATES)[number];

export const MISS_CAUSES = ['absent', 'busy', 'unavailable'] as const;
export type MissCause = (typeof MISS_CAUSES)[number];

export interface JobLabel {
  /** The id in marks and events. */
  readonly id: string;
  /** Separates the records of one id: the result of a key function, or the name of the calling job. */
  readonly variant?: string | undefined;
  readonly name: string;
  readonly kind: JobKind;
  /** The first key of its lock. Undefined if only a call reveals it. */
  readonly key?: string | undefined;
  /** The key function returns other keys over time. All of them have this record, and each has its own entries in it. */
  readonly hasChangingKey?: boolean | undefined;
  /** The `name` in `@Cron`. Stored only with a changing key, which can't tell two jobs apart in a list. */
  readonly givenName?: string | undefined;
}

export interface RecordedSchedule {
  readonly text: string;
  readonly zone?: string | undefined;
  /** When it was registered, or switched on again. */
  readonly since: number;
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
  /** When an instance has had it again, after another schedule had replaced it. Earlier times are only reported. */
  readonly returnedAt?: number | undefined;
  /** Each instance counts an interval from its own start, so its times are not those of other instances. */
  readonly isInterval?: boolean | undefined;
  /** The application has disabled or stopped the job. */
  readonly isOff?: boolean | undefined;
}

/** The latest execution for a scheduled time, or the fact that there is none. */
export interface TimeEntry {
  /** For an interval, the start of the run. */
  readonly time: number;
  readonly state: RunState;
  readonly at: number;
  /** The id of the schedule that has this time. */
  readonly schedule: string;
  /** How often the job has started for this time. */
  readonly executions: number;
  /** How many of these executions a shutdown has handed over. */
  readonly handovers: number;
  /** The fencing token of the execution, or 0. */
  readonly token: number;
  /** The end of the window that `catchUp` had at this time. */
  readonly catchUpUntil?: number | undefined;
  /** An execution has failed and left the marks of this time, so they say nothing about later executions. */
  readonly hasFailed?: boolean | undefined;
  readonly key?: string | undefined;
  /** The key of the first execution, if the result of the key function has changed since. */
  readonly firstKey?: string | undefined;
  /** Identifies the process of a running execution. */
  readonly holder?: string | undefined;
  /**
   * Until this time, code that holds no lock can still complete the run: a calling job, or a decorator that repeats a
   * failed method.
   */
  readonly aliveUntil?: number | undefined;
  /** The entry is about one call of a calling job, with `key`. */
  readonly isCall?: boolean | undefined;
  /** The mark that shows that this call was completed after all. */
  readonly mark?: string | undefined;
  /** Why the time was missed, if an instance knows that. */
  readonly cause?: MissCause | undefined;
  /** The last error is one that `catchUp` repeats, from this time on. */
  readonly retryAt?: number | undefined;
  /**
   * With `times: 'all'`: the `since` of the schedule. All times between two entries with the same value are owed, because
   * the job was neither off nor paused in between.
   */
  readonly backlog?: number | undefined;
}

export interface Decision {
  readonly kind: 'retry' | 'resolved';
  readonly time: number;
  /** The token of the last execution at that moment, or 0. */
  readonly afterToken: number;
  readonly at: number;
}

export interface Pause {
  readonly at: number;
  readonly by: string;
  readonly since: number;
  /** Undefined until the job is resumed. */
  readonly until?: number | undefined;
  /** The start and the end of the pause before. Several whose ends no instance has seen count as one. */
  readonly earlierSince?: number | undefined;
  readonly earlierUntil?: number | undefined;
}

/** With `times: 'all'`: a run that was given up before a later one, which does not cover its work. */
export interface AbandonedRun {
  /** Orders the copies: the scheduled time, and 1 ms more once the run is resolved. */
  readonly at: number;
  readonly time: number;
  readonly state: 'failed' | 'lost';
  readonly executions: number;
  readonly isResolved?: boolean | undefined;
}

export interface JobRecord {
  readonly label: JobLabel & { readonly at: number };
  /** The one that was confirmed last comes first. Empty if the job is not registered. */
  readonly schedules: readonly RecordedSchedule[];
  /** Oldest first. */
  readonly times: readonly TimeEntry[];
  /** All earlier times are completed or reported. */
  readonly settledBefore: number;
  /** Earlier facts don't count any more. */
  readonly forgottenAt: number;
  readonly success?: { readonly at: number; readonly overdueAt?: number | undefined } | undefined;
  /** The last one of an operator. */
  readonly decision?: Decision | undefined;
  /** The last one, also after its end. */
  readonly pause?: Pause | undefined;
  /** The last one. */
  readonly abandoned?: AbandonedRun | undefined;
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

/** Returns the entry of a scheduled time itself, and not of one of its calls. */
export function findTime({ times }: JobRecord, time: number): TimeEntry | undefined {
  return times.find((entry) => entry.time === time && !entry.isCall);
}

/** Two first executions with different keys for one time do different work, for example in two regions. */
export function firstKeyOf({ firstKey, key }: TimeEntry): string | undefined {
  return firstKey ?? key;
}

export function isSettled({ decision }: JobRecord, { state, time }: TimeEntry): boolean {
  return state === 'done' || (decision?.kind === 'resolved' && decision.time === time);
}

/** Whether `catchUp` has yet to make the first execution for this time. */
export function isWaiting({ executions, catchUpUntil }: TimeEntry): boolean {
  return executions === 0 && catchUpUntil !== undefined;
}

export function isFinalFailure({ state, retryAt }: Pick<TimeEntry, 'state' | 'retryAt'>): boolean {
  return state === 'failed' && retryAt === undefined;
}

export function isPaused({ pause }: JobRecord): boolean {
  return pause !== undefined && pause.until === undefined;
}

export function isInPause(record: JobRecord, time: number): boolean {
  return pausesOf(record).some(({ since, until = Infinity }) => since <= time && time < until);
}

/** Whether the times of this schedule say nothing: the job is paused, or no instance has seen the end of the pause. */
export function isSuspended(record: JobRecord, schedule: RecordedSchedule): boolean {
  return findSuspensions(record, schedule).length > 0;
}

/** Returns the pauses after which this schedule has yet to be registered again, oldest first. */
export function findSuspensions(record: JobRecord, { since }: RecordedSchedule): PausedTime[] {
  return pausesOf(record).filter(({ until = Infinity }) => since < until);
}

function pausesOf({ pause }: JobRecord): PausedTime[] {
  if (!pause) return [];
  return pause.earlierSince === undefined ? [pause] : [{ since: pause.earlierSince, until: pause.earlierUntil }, pause];
}

/** Returns the record with the facts of all parts. It keeps the id of `record`. */
export function merge(record: JobRecord, parts: readonly RecordPart[], now: number): JobRecord {
  const all = [record, ...parts];
  const present = (at = 0): number => (at > now + CLOCK_TOLERANCE_MS ? 0 : at);
  const latestTime = (field: 'forgottenAt' | 'settledBefore'): number =>
    Math.max(...all.map((part) => present(part[field])));
  const [forgottenAt, settledBefore] = [latestTime('forgottenAt'), latestTime('settledBefore')];
  const latestFact = <Name extends 'success' | 'decision' | 'pause' | 'abandoned'>(name: Name): JobRecord[Name] => {
    const facts = all.flatMap((part) => part[name] ?? []).filter(({ at }) => present(at) >= Math.max(forgottenAt, 1));
    return highest(facts, ({ at }) => [at]) as JobRecord[Name];
  };
  const labels = all.flatMap((part) => part.label ?? []);
  const label = highest(labels, ({ at }) => [present(at)])!;
  const schedules = all
    .flatMap((part) => part.schedules ?? [])
    .map((schedule) => (present(schedule.seenAt) === 0 ? { ...schedule, seenAt: 0 } : schedule));
  const times = all.flatMap((part) => part.times ?? []);
  const hasChangingKey = labels.some((each) => each.hasChangingKey) || undefined;
  const merged: JobRecord = {
    label: {
      ...label,
      at: present(label.at),
      id: record.label.id,
      variant: record.label.variant,
      hasChangingKey,
    },
    schedules: mergeSchedules(schedules.filter(({ seenAt }) => seenAt >= forgottenAt)),
    times: mergeTimes(
      times.filter(({ time, at }) => time >= settledBefore && at >= forgottenAt),
      hasChangingKey,
    ),
    settledBefore,
    forgottenAt,
    success: latestFact('success'),
    decision: latestFact('decision'),
    pause: latestFact('pause'),
    abandoned: latestFact('abandoned'),
  };
  return compact(merged, now);
}

function mergeSchedules(copies: readonly RecordedSchedule[]): RecordedSchedule[] {
  const schedules = groupBy(copies, ({ text, zone }) => `${text}\n${zone}`).map((same) => ({
    ...highest(same, ({ seenAt }) => [seenAt])!,
    lastRun: Math.max(...same.map(({ lastRun = 0 }) => lastRun)) || undefined,
  }));
  schedules.sort((one, other) => other.seenAt - one.seenAt || compareFields(one, other));
  // Visitors must not push out the schedule that does the work.
  const working = highest(schedules, ({ lastRun = 0, seenAt }) => [lastRun, seenAt]);
  return schedules.filter((schedule, index) => index < MOST_SCHEDULES - 1 || schedule === working);
}

function mergeTimes(copies: readonly TimeEntry[], hasChangingKey: boolean | undefined): TimeEntry[] {
  return groupBy(copies, ({ time, isCall, key }) => (isCall ? `${time} ${key}` : String(time)))
    .flatMap((same) => (hasChangingKey ? splitByFirstKey(same) : [same]))
    .map((same) =>
      highest(same, ({ token, state, executions, at }) => [token, RUN_STATES.indexOf(state), executions, at])!,
    )
    .sort((one, other) => one.time - other.time || one.at - other.at || compareFields(one, other));
}

/** An entry without a key says that no run is known, so it counts only while no two runs have different keys. */
function splitByFirstKey(copies: TimeEntry[]): TimeEntry[][] {
  const keys = [...new Set(copies.flatMap((entry) => firstKeyOf(entry) ?? []))].sort();
  if (keys.length < 2) return [copies];
  return keys.slice(0, MOST_KEYS).map((key) => copies.filter((entry) => firstKeyOf(entry) === key));
}

/** Keeps the record small, however long the job runs or fails. */
function compact(record: JobRecord, now: number): JobRecord {
  const entries = withFewCalls(withoutRepeatedCalls(record));
  const past = withoutInnerMisses(entries.filter(({ time }) => time <= now));
  const future = entries.filter(({ time }) => time > now);
  const lastStart = past.findLast(({ executions }) => executions > 0);
  const firstNeeded = lastStart && past.find((entry) => entry === lastStart || !isSettled(record, entry));
  const settledBefore = Math.max(record.settledBefore, firstNeeded?.time ?? 0, nthLastTime(past, MOST_PAST_TIMES));
  const firstFuture = nthLastTime(future, MOST_FUTURE_TIMES);
  const times = [
    ...past.filter(({ time }) => time >= settledBefore),
    ...future.filter(({ time }) => time >= firstFuture),
  ];
  return { ...record, times, settledBefore };
}

/** Returns 0 unless there are more times than `count`. */
function nthLastTime(entries: readonly TimeEntry[], count: number): number {
  const times = [...new Set(entries.map(({ time }) => time))];
  return times.length > count ? times.at(-count)! : 0;
}

/** The first and the last of successive times without a run stand for all of them. */
function withoutInnerMisses(entries: readonly TimeEntry[]): TimeEntry[] {
  return entries.filter((entry, index) => {
    const isMiss = (other: TimeEntry | undefined): boolean =>
      other?.executions === 0 &&
      other.schedule === entry.schedule &&
      other.backlog === entry.backlog &&
      (entry.backlog === undefined || isWaiting(other) === isWaiting(entry));
    return ![entries[index - 1], entry, entries[index + 1]].every(isMiss);
  });
}

/** Another execution of a calling job makes its calls again, except those that have failed for good. */
function withoutRepeatedCalls(record: JobRecord): TimeEntry[] {
  return record.times.filter(
    (entry) =>
      !entry.isCall || isFinalFailure(entry) || entry.executions >= (findTime(record, entry.time)?.executions ?? 0),
  );
}

function withFewCalls(entries: readonly TimeEntry[]): TimeEntry[] {
  return groupBy(entries, ({ time }) => String(time)).flatMap((ofTime) => {
    const further = ofTime.filter(({ isCall, key }) => isCall && key !== FURTHER_CALLS).slice(MOST_CALLS);
    const kept = ofTime.filter((entry) => !further.includes(entry));
    const unsettled = further.find(isFinalFailure) ?? further.find(({ state }) => state !== 'done');
    if (!unsettled || kept.some(({ key }) => key === FURTHER_CALLS)) return kept;
    return [...kept, { ...unsettled, key: FURTHER_CALLS, mark: undefined }];
  });
}

/** Compares the numbers in turn. All instances must also agree about a tie. */
function highest<T extends object>(items: readonly T[], rankOf: (item: T) => readonly number[]): T | undefined {
  const ranked = items.map((item) => ({ item, rank: rankOf(item) }));
  const compare = (one: (typeof ranked)[number], other: typeof one): number => {
    const index = one.rank.findIndex((value, position) => value !== other.rank[position]);
    return index < 0 ? compareFields(one.item, other.item) : one.rank[index]! - other.rank[index]!;
  };
  return ranked.length === 0 ? undefined : ranked.reduce((best, each) => (compare(each, best) > 0 ? each : best)).item;
}

/** Any order will do, if it does not depend on the order of the fields. */
function compareFields(one: object, other: object): number {
  const differing = [...Object.keys(one), ...Object.keys(other)].filter(
    (name) => Reflect.get(one, name) !== Reflect.get(other, name),
  );
  const [name] = differing.sort();
  if (name === undefined) return 0;
  return String(Reflect.get(one, name)) > String(Reflect.get(other, name)) ? 1 : -1;
}

function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): T[][] {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item));
    if (group) group.push(item);
    else groups.set(keyOf(item), [item]);
  }
  return [...groups.values()];
}
