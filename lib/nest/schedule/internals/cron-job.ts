import { isDeepStrictEqual } from 'node:util';
import { patch } from '../../../common/patch.js';
import {
  DATE_SCHEDULE,
  findSchedulerScope,
  runScheduledCode,
  runWithTick,
  type JobSchedule,
  type JobTrigger,
  type OtherSchedule,
  type SchedulerScope,
  type Switch,
  type Tick,
} from '../../../jobs/job.js';
import {
  inTimeZone,
  latestTime,
  withMemory,
  type TimeAfter,
  type ZonedSchedule,
} from '../../../jobs/schedule/scheduled-times.js';
import { readFields } from './parsed-fields.js';

/** The parts of a job of the package `cron` that are used here. */
export interface CronJob {
  readonly cronTime: CronTime;
  readonly isActive?: boolean;
  /** The name of `isActive` in version 3. */
  readonly running?: boolean;
  readonly onComplete?: unknown;
  readonly waitForCompletion?: boolean;
  readonly isCallbackRunning?: boolean;
  readonly _callbacks?: ((...args: unknown[]) => unknown)[];
  start(): void;
  stop(): unknown;
  fireOnTick(...args: unknown[]): unknown;
  /** When the scheduler has started the last run, by the clock of this process. */
  lastDate(): Date | null;
  nextDate(): { toMillis(): number };
}

interface DateTime {
  readonly zoneName?: string | null;
  /** In minutes. */
  readonly offset?: number;
  toMillis(): number;
  plus(ms: number): DateTime;
}

export interface CronTime {
  /** An expression, or the date of a job that runs once. */
  readonly source: unknown;
  readonly realDate?: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  /** Returns the first scheduled time after the second of `start`. Wrong around the end of summer time. */
  getNextDateFrom(start: Date, timeZone: string): { toMillis(): number };
  /** Returns when the scheduler starts the job next. With a number, it returns a list instead. */
  sendAt(): DateTime;
  /** Returns the six fields, each as `*` or a list of numbers. A field that lacks only its highest value is `*` too. */
  toJSON(): readonly string[];
}

const WEEK_MS = 604_800_000;
export const RUNS_WITHOUT_TICK = 'A locked `@Cron` method can run on each instance in turn.';

type CronSchedule = JobSchedule & { readonly zoned?: ZonedSchedule | undefined };

export interface CronListener {
  /** Called when the code of a job has begun for a scheduled time. */
  onTick(scope: SchedulerScope): void;
  /** Called when the application has started or stopped a job, and when an active job reaches the registry. */
  onSwitch(): void;
}

/**
 * Runs each tick of the job in its context. Returns undefined if its scheduled times can't be known.
 * @param name is the same on all instances
 * @param warn gets what doesn't work, because the job lacks a member
 * @param isAwaited whether the scheduler waits in a shutdown for a run of this job that has `waitForCompletion`
 */
export function observeCronJob(
  job: CronJob,
  name: string,
  listener: CronListener,
  warn: (effect: string) => void,
  isAwaited = false,
  findCallersAt?: Tick['findCallersAt'],
): JobTrigger | undefined {
  if (typeof job.nextDate !== 'function' || typeof job.fireOnTick !== 'function') return undefined;
  const fireOnTick = job.fireOnTick.bind(job);
  if (typeof job.lastDate !== 'function' || !isKnownCronTime(job.cronTime)) {
    // For a date in the past, `nextDate()` throws.
    const nextTime = (): number => (job.cronTime?.realDate ? Infinity : job.nextDate().toMillis());
    patch(job, 'fireOnTick', () =>
      runWithTick({ time: undefined, nextTime: nextTime(), schedule: { text: 'unknown' } }, fireOnTick),
    );
    return undefined;
  }
  let lastDate = job.lastDate();
  // The patched `fireOnTick` notes each new date, so a callback finds one only if the scheduler has bypassed the patch.
  const checkTick = (): void => (job.lastDate() === lastDate ? undefined : warn(RUNS_WITHOUT_TICK));
  if (Array.isArray(job._callbacks)) observeEnd(job._callbacks, checkTick);
  else
    warn(
      'The end of a job that calls methods with `oncePerTick` is unknown, so a shutdown does not wait for it, and `catchUp` can miss its remaining calls.',
    );
  // The application can replace the times of a job.
  let cached: readonly [CronTime, CronSchedule] | undefined;
  const schedule = (): CronSchedule =>
    (cached = cached?.[0] === job.cronTime ? cached : [job.cronTime, enforceSchedule(job.cronTime)])[1];
  const isActive = (): boolean => job.isActive ?? job.running ?? false;
  let overtaken: Date | null | undefined;
  let state: Switch = { isOn: isActive(), since: Date.now() };
  const noteSwitch = (): void => {
    if (state.isOn === isActive()) return;
    state = { isOn: isActive(), since: Date.now() };
    listener.onSwitch();
  };
  const stop = job.stop.bind(job);
  patch(job, 'stop', () => {
    const stopped = stop();
    noteSwitch();
    return stopped;
  });
  // Before each run, the scheduler prepares the next one. If that one is already due, it runs first.
  patch(job, 'start', (start) => {
    const startedAt = job.lastDate();
    const isBeforeRun = startedAt !== lastDate;
    // Corrects new times before the scheduler uses them.
    schedule();
    start();
    // Version 2 has no such member before the first start.
    if ((job.isActive ?? job.running) === undefined)
      warn('Jobs count as stopped, so missed runs are neither reported nor caught up.');
    noteSwitch();
    if (isBeforeRun && job.lastDate() !== startedAt) overtaken = startedAt;
  });
  const isOpen = (): boolean => job.isCallbackRunning === true;
  const createAwaited = (): Tick['awaited'] => (isAwaited && job.waitForCompletion ? { isOpen } : undefined);
  const fire = (tick: Tick | undefined, args: unknown[]): { result: unknown; ended: SchedulerScope['ended'] } =>
    runWithTick(tick && { ...tick, awaited: createAwaited(), caller: name, findCallersAt }, () => {
      const result = fireOnTick(...args);
      const scope = findSchedulerScope();
      if (scope) listener.onTick(scope);
      return { result, ended: scope?.ended };
    });
  patch(job, 'fireOnTick', (_, ...args) => {
    const startedAt = overtaken ?? job.lastDate();
    overtaken = undefined;
    // The application can also call `fireOnTick()`. Only the scheduler changes the date before.
    const isScheduled = startedAt !== lastDate;
    lastDate = job.lastDate();
    const tick = isScheduled && startedAt ? tickAt(job.cronTime, startedAt.getTime(), schedule()) : undefined;
    return fire(tick, args).result;
  });
  // The first timer may be set already. Stopping the job would call its `onComplete`.
  if (isActive() && !job.cronTime.realDate && !job.onComplete) {
    const plannedAt = job.nextDate().toMillis();
    if (schedule().zoned && job.nextDate().toMillis() < plannedAt) {
      stop();
      job.start();
    }
  }
  if (state.isOn) listener.onSwitch();
  return {
    schedule,
    switch: () => state,
    fire: (tick) => fire(tick, []).ended,
  };
}

function isKnownCronTime(cronTime: Partial<CronTime> | undefined): boolean {
  const methods = ['getNextDateFrom', 'sendAt', 'toJSON'] as const;
  const hasSource = cronTime?.realDate ? cronTime.source !== undefined : typeof cronTime?.source === 'string';
  return hasSource && methods.every((name) => typeof cronTime![name] === 'function');
}

/** `fireOnTick()` does not wait for the code of the job. */
function observeEnd(callbacks: NonNullable<CronJob['_callbacks']>, onCall: () => void): void {
  for (const [index, callback] of callbacks.entries()) {
    callbacks[index] = function (...args) {
      onCall();
      return runScheduledCode(() => callback.apply(this, args));
    };
  }
}

/** Returns the tick for which the scheduler starts a job at this time. A run starts late if the process was busy. */
export function tickAt(cronTime: CronTime, startedAt: number, schedule = toSchedule(cronTime)): Tick {
  const { timeAfter, zoned } = schedule;
  if (!timeAfter) return { time: Number(cronTime.source), nextTime: Infinity, schedule };
  const time = latestTime(timeAfter, startedAt);
  return {
    time,
    nextTime: timeAfter(startedAt),
    schedule,
    isFalseStart: zoned?.isFalseStart(time, startedAt) ?? false,
  };
}

/**
 * Returns the schedule, and keeps the scheduler from passing over one of its times. It would do that if clocks go back
 * by two hours, as in Antarctica/Troll.
 */
export function enforceSchedule(cronTime: CronTime): CronSchedule {
  const schedule = withReader(cronTime, toSchedule(cronTime));
  const { zoned } = schedule;
  if (!zoned) return schedule;
  patch(cronTime, 'sendAt', (sendAt, ...args) => {
    // This comes first, because the scheduler skips a time that passes between its search and its timer.
    const dueAt = zoned.timeAfter(Date.now());
    const planned = sendAt(...args);
    if (Array.isArray(planned)) return planned;
    return Date.now() < dueAt && dueAt < planned.toMillis() ? planned.plus(dueAt - planned.toMillis()) : planned;
  });
  return schedule;
}

/** Adds `read`, which parses the stored schedules of a job with the same version of `cron`. */
function withReader(cronTime: CronTime, own: CronSchedule): CronSchedule {
  const Time = cronTime.constructor as new (text: string, zone?: string, utcOffset?: number) => CronTime;
  const parse = (text: string, zone: string): OtherSchedule | undefined => {
    try {
      // A stored zone that looks like a number is an offset, unless it is the `timeZone` of this job.
      const isOffset = Number.isFinite(Number(zone)) && zone !== cronTime.timeZone;
      const other = isOffset ? new Time(text, undefined, Number(zone)) : new Time(text, zone);
      const timeAfter = toSchedule(other).timeAfter!;
      return {
        timeAfter,
        hasSameTimes: hasSameFields(other, cronTime) && (zone === own.zone || agreeForAYear(timeAfter, own.timeAfter!)),
      };
    } catch {
      // Any process can have written the text.
      return undefined;
    }
  };
  const results = new Map<string, OtherSchedule | undefined>();
  const read = (text: string, zone: string): OtherSchedule | undefined => {
    const name = `${text} in ${zone}`;
    return results.getOrInsertComputed(name, () => parse(text, zone));
  };
  return own.timeAfter ? { ...own, read } : own;
}

function hasSameFields(one: CronTime, other: CronTime): boolean {
  if (one.source === other.source) return true;
  const fields = readFields(one);
  return fields !== undefined && isDeepStrictEqual(fields, readFields(other));
}

/** Two zones whose clocks change on different days differ for at least a week. */
function agreeForAYear(one: TimeAfter, other: TimeAfter): boolean {
  const weeks = Array.from({ length: 53 }, (_, week) => Date.now() + week * WEEK_MS);
  return weeks.every((time) => one(time) === other(time));
}

function toSchedule(cronTime: CronTime): CronSchedule {
  if (cronTime.realDate) return { text: DATE_SCHEDULE };
  const text = String(cronTime.source);
  const zone = zoneOf(cronTime);
  const searchIn = (name: string): TimeAfter =>
    withMemory((time) => cronTime.getNextDateFrom(new Date(time), name).toMillis());
  const [fields, searchInUtc] = [readFields(cronTime), searchIn('UTC')];
  const wallTimeAfter: TimeAfter = (time) => fields?.findTimeAfter(time) ?? searchInUtc(time);
  const isPeriodic = cronTime.toJSON()[2] === '*' || text.trim().split(/\s+/).at(-5)?.startsWith('*') === true;
  const times = inTimeZone({ wallTimeAfter, timeAfterGap: searchIn(zone), isPeriodic }, zone);
  // The scheduler also accepts names that Node.js does not know, such as `local`.
  return { text, zone, timeAfter: searchIn(zone), ...times };
}

/** Returns the zone as a record stores it. There, a number is always an offset in minutes. */
function zoneOf(cronTime: CronTime): string {
  const { timeZone, utcOffset } = cronTime;
  if (timeZone) return toStoredName(timeZone);
  const next = findNextDate(cronTime);
  // Version 2 takes a small offset for hours, and drops the minutes of a large one.
  if (utcOffset !== undefined && utcOffset !== null) return String((next?.offset ?? utcOffset) || 'UTC');
  // Usually the zone of the process. But version 2 has its `timeZone` under another name, as a later version could.
  return toStoredName(next?.zoneName ?? Intl.DateTimeFormat().resolvedOptions().timeZone ?? 'UTC');
}

/** `-10` and `+0530` are names of zones. `UTC-10:00` and `UTC+05:30` have the same times. */
function toStoredName(zone: string): string {
  const [, hours, minutes = '00'] = (typeof zone === 'string' && /^([+-]\d\d)(\d\d)?$/.exec(zone)) || [];
  return hours === undefined ? String(zone) : `UTC${hours}:${minutes}`;
}

function findNextDate(cronTime: CronTime): DateTime | undefined {
  try {
    return cronTime.sendAt();
  } catch {
    // The expression has no next time.
    return undefined;
  }
}
