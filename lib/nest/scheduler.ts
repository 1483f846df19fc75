import { Logger } from '@nestjs/common';
import { AsyncLocalStorage, executionAsyncId } from 'node:async_hooks';
import { formatTime, LockBusyError, LockShutdownError } from '../common/errors.js';
import type { JobHistory } from '../locks/job-history.js';
import type { LockManager } from '../locks/lock-manager.js';
import type { Lock } from '../locks/lock.js';
import { hasCron } from './handler-metadata.js';
import { intervalSchedule, JobMonitor, type JobSchedule } from './job-monitor.js';
import { jobOutages } from './job-outages.js';
import type { LockedMethod } from './locked-method.js';
import { ScheduledRun, stopRetries, workName, type LockAttempt, type NamedTick, type Tick } from './scheduled-run.js';
import { UnfinishedRuns } from './unfinished-runs.js';

/** The methods of the `SchedulerRegistry` that are used here. Its package, `@nestjs/schedule`, is optional. */
export interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, CronJob>;
  addCronJob(name: string, job: CronJob): void;
  getIntervals(): readonly string[];
  getInterval(name: string): NodeJS.Timeout;
}

/** The decorated function of a scheduled method, with its class and name as text. */
export interface ScheduledJob {
  readonly name: string;
  readonly handler: object;
}

interface CronJob {
  readonly cronTime: CronTime;
  start(): void;
  fireOnTick(...args: unknown[]): unknown;
  /** When the scheduler has started the last run, by the clock of this process. */
  lastDate(): Date | null;
  nextDate(): { toMillis(): number };
}

export interface CronTime {
  /** An expression, or the date of a job that runs once. */
  readonly source: unknown;
  readonly realDate?: boolean;
  readonly timeZone?: string | undefined;
  readonly utcOffset?: number | undefined;
  /** Returns the first scheduled time after the second of `start`. */
  getNextDateFrom(start: Date, timeZone: string): { toMillis(): number };
}

// The decorators of @nestjs/schedule store their options under these keys.
const SCHEDULE_CRON_OPTIONS = 'SCHEDULE_CRON_OPTIONS';
const SCHEDULE_INTERVAL_OPTIONS = 'SCHEDULE_INTERVAL_OPTIONS';

/** Timers usually start a run within this time. */
const USUAL_DELAY_MS = 1000;
const LONGEST_CRON_MIN_HOLD_MS = 60_000;
/** The `minHold` of a cron job, as a share of the time until its next run. Clocks may differ by this time. */
const CRON_SHARE = 0.5;
/** The `minHold` of an interval, as a share of its length: almost all, because instances start at different times. */
const INTERVAL_SHARE = 0.95;
const ACQUIRE_DELAY_MS = 50;
/** The lock store remembers completed runs for at least twice as long. */
const LONGEST_CHECKED_PERIOD_MS = 43_200_000;

/** The registries whose jobs are observed. An application can have several lock managers. */
const observedRegistries = new WeakSet<SchedulerRegistry>();
const logger = new Logger('WithLock');

/** The tick of the running code, until a locked method takes it. */
const currentTick = new AsyncLocalStorage<{ tick: Tick | undefined }>();

/** Lets the locked methods of a manager know when the scheduler of the application has called them, and for which tick. */
export class Scheduler {
  readonly outages = jobOutages;
  readonly #unfinishedRuns = new UnfinishedRuns();
  readonly #stopping = new AbortController();
  /** Aborts when the shutdown begins. */
  readonly stopped: AbortSignal = this.#stopping.signal;
  readonly #monitor: JobMonitor | undefined;

  constructor(
    private readonly registry: SchedulerRegistry,
    private readonly manager: LockManager,
    history?: JobHistory,
  ) {
    if (history) this.#monitor = new JobMonitor(history);
    if (!observedRegistries.has(registry)) observeCronJobs(registry);
    observedRegistries.add(registry);
  }

  /**
   * Returns the tick for which the scheduler has started the running code, but only to the first call of a locked
   * method. Further calls, which the job itself makes, have no tick.
   * @param withoutCron whether a method without `@Cron` can have a tick, because a job of the application may call it
   */
  takeTick(handler: object, withoutCron: boolean): Tick | undefined {
    const current = currentTick.getStore();
    if (!current || !(withoutCron || hasCron(handler))) return undefined;
    const { tick } = current;
    current.tick = undefined;
    return tick;
  }

  /** Starts to watch whether these jobs run. */
  monitor(allJobs: readonly ScheduledJob[]): void {
    const jobs = allJobs.filter(({ handler }) => hasCron(handler) || intervalOf(handler) !== undefined);
    const findSchedules = (): Map<string, JobSchedule> =>
      new Map(
        jobs.flatMap(({ name, handler }) => {
          const schedule = this.#findSchedule(handler);
          return schedule ? [[name, schedule]] : [];
        }),
      );
    // Also without jobs, because this version of the application may have lost its last one by mistake.
    this.#monitor?.start(findSchedules);
  }

  /** Returns `work`, which also records its run if the scheduler has started the running code. */
  recorded(
    handler: object,
    tick: Tick | undefined,
    name: string,
    work: (lock: Lock) => Promise<unknown>,
  ): (lock: Lock) => Promise<unknown> {
    const intervalMs = tick ? undefined : this.#currentInterval(handler);
    const schedule = intervalMs === undefined ? tick?.schedule : intervalSchedule(intervalMs, Date.now());
    return (schedule && this.#monitor?.recorded(name, schedule, tick?.time, work)) ?? work;
  }

  /** Runs `work` once for this tick on all instances. `name` is the class and the method. */
  runOnce(
    tick: NamedTick,
    method: LockedMethod,
    name: string,
    work: (lock: Lock) => Promise<unknown>,
    withLock: LockAttempt,
  ): Promise<unknown> {
    const run = (lock: Lock): Promise<unknown> => {
      // Marks of completed runs may be deleted earlier with the option `rememberFor`.
      if (method.options.rememberFor === undefined) void this.#checkPreviousRun(name, tick, lock.key);
      return work(lock);
    };
    return new ScheduledRun(this.manager, method, name, tick).start(run, withLock);
  }

  /**
   * Logs a warning if another process had started the job for the previous time, and did not complete it. That process
   * may be frozen or dead, so it can't log that itself.
   */
  async #checkPreviousRun(job: string, { time, nextTime }: NamedTick, key: string): Promise<void> {
    const periodMs = nextTime - time;
    const previous = this.#unfinishedRuns.takePrevious(job, key, time - periodMs);
    if (!previous || periodMs > LONGEST_CHECKED_PERIOD_MS) return;
    const isDone = await this.manager.isDone(key, workName(job, previous.time)).catch(() => true);
    if (isDone) return;
    const { pod, pid, since } = previous.holder;
    logger.warn(
      `The run of ${job} at ${formatTime(new Date(previous.time))} was not completed. ${pod} (pid ${pid}) had its lock since ${formatTime(since)}. ` +
        'Check whether that process has crashed, is frozen, or has lost the lock.',
    );
  }

  /**
   * Returns the default `minHold` of an `@Interval` method, so that it runs once in each interval, and of a cron job whose
   * completed runs can't be remembered. Undefined for calls that the scheduler did not make.
   */
  minHoldMs(handler: object, tick: Tick | undefined): number | undefined {
    if (tick) return Math.min((tick.nextTime - Date.now()) * CRON_SHARE, LONGEST_CRON_MIN_HOLD_MS);
    const intervalMs = this.#currentInterval(handler);
    if (intervalMs === undefined) return undefined;
    return Math.max(intervalMs * CRON_SHARE, intervalMs * INTERVAL_SHARE - ACQUIRE_DELAY_MS);
  }

  /**
   * Logs a warning if a run is skipped because an earlier one has not ended. Returns false if there is nothing to warn of:
   * another instance runs the job for the same time, or the earlier run has already been logged.
   * @param tick undefined for an `@Interval` method
   */
  warnOfUnfinishedRun(job: string, handler: object, tick: Tick | undefined, error: LockBusyError): boolean {
    // The application can also call a `@Cron` method itself, while it runs as scheduled.
    if (!tick && hasCron(handler)) return false;
    const time = tick?.time ?? Date.now() - USUAL_DELAY_MS;
    if (!this.#unfinishedRuns.isNewReason(job, time, error)) return false;
    logger.warn(
      `Skipped ${job}, because an earlier run has not ended, or another job has the same key. ${error.situation} ` +
        'If that run hangs, restart its process, and set `maxHold` to limit such runs. Further runs that it delays are logged at debug level.',
    );
    return true;
  }

  /** Removes the advice to wait for the key: the next instances would run the job again. */
  removeAdvice(error: unknown): unknown {
    if (!(error instanceof LockBusyError)) return error;
    error.message = error.situation;
    // Loggers print the stack, which contains the message.
    Error.captureStackTrace(error);
    return error;
  }

  /** Runs that wait for another attempt end at once. */
  stop(): void {
    this.#stopping.abort(new LockShutdownError('of a scheduled job'));
    stopRetries(this.manager);
    this.#monitor?.stop();
  }

  /** Returns the length of the interval in ms, if its timer has called the running code. */
  #currentInterval(handler: object): number | undefined {
    const intervalMs = intervalOf(handler);
    return intervalMs !== undefined && isCalledByInterval(this.registry) ? intervalMs : undefined;
  }

  /** Returns undefined for a job that doesn't repeat or is disabled. */
  #findSchedule(handler: object): JobSchedule | undefined {
    const intervalMs = intervalOf(handler);
    if (intervalMs !== undefined) return intervalSchedule(intervalMs, Date.now());
    const options = Reflect.getOwnMetadata(SCHEDULE_CRON_OPTIONS, handler) as CronOptions | undefined;
    if (!options || options.disabled) return undefined;
    // The jobs don't tell their methods. Any job with the same times will do.
    const isSame = ({ source, timeZone }: CronTime): boolean =>
      source === options.cronTime && (options.timeZone ?? timeZone) === timeZone;
    const job = [...this.registry.getCronJobs().values()].find(({ cronTime }) => cronTime && isSame(cronTime));
    return job && cronSchedule(job.cronTime);
  }
}

interface CronOptions extends Pick<CronTime, 'timeZone'> {
  readonly cronTime: unknown;
  readonly disabled?: boolean;
}

function intervalOf(handler: object): number | undefined {
  const options = Reflect.getOwnMetadata(SCHEDULE_INTERVAL_OPTIONS, handler) as
    { readonly timeout: number } | undefined;
  return options?.timeout;
}

function cronSchedule(cronTime: CronTime): JobSchedule {
  if (cronTime.realDate) return { text: 'once' };
  return { text: String(cronTime.source), timeAfter: (time) => nextTimeAfter(cronTime, time) };
}

export function warnOfSharedKey(key: string, methods: Iterable<string>): void {
  logger.warn(
    `The scheduled methods ${[...methods].join(' and ')} share the lock key ${JSON.stringify(key)}. While one of them runs, the others ` +
      "are skipped. An `@Interval` method also keeps the key until its next run. Give each method its own key. Classes that inherit a method can use 'sync:{this.constructor.name}'.",
  );
}

function observeCronJobs(registry: SchedulerRegistry): void {
  let hasWarned = false;
  const observe = (name: string, job: CronJob): void => {
    if (observeTicks(job) || hasWarned) return;
    hasWarned = true;
    logger.warn(
      `The scheduled times of the cron job ${JSON.stringify(name)} are unknown, because this version of \`cron\` is not supported. ` +
        'Locked jobs keep their keys for a part of the time until their next run instead (`minHold`).',
    );
  };
  for (const [name, job] of registry.getCronJobs()) observe(name, job);
  // The scheduler adds the jobs of `@Cron` methods only when the application has started.
  const addCronJob = registry.addCronJob.bind(registry);
  registry.addCronJob = (name, job) => {
    addCronJob(name, job);
    observe(name, job);
  };
}

/** Returns false if the scheduled times of the job can't be known. */
function observeTicks(job: CronJob): boolean {
  if (typeof job.nextDate !== 'function') return false;
  const fireOnTick = job.fireOnTick.bind(job);
  const isSupported = typeof job.lastDate === 'function' && typeof job.cronTime?.getNextDateFrom === 'function';
  let lastDate = isSupported ? job.lastDate() : undefined;
  let overtaken: Date | null | undefined;
  if (isSupported) {
    const start = job.start.bind(job);
    // Before each run, the scheduler prepares the next one. If that one is already due, it runs first.
    job.start = () => {
      const startedAt = job.lastDate();
      const isBeforeRun = startedAt !== lastDate;
      start();
      if (isBeforeRun && job.lastDate() !== startedAt) overtaken = startedAt;
    };
  }
  job.fireOnTick = (...args) => {
    const startedAt = overtaken ?? (isSupported ? job.lastDate() : new Date());
    overtaken = undefined;
    // The application can also call `fireOnTick()`. Only the scheduler changes the date before.
    const isScheduled = startedAt !== lastDate;
    lastDate = startedAt;
    const tick = isScheduled && startedAt ? tickOf(job, startedAt.getTime(), isSupported) : undefined;
    return currentTick.run({ tick }, () => fireOnTick(...args));
  };
  return isSupported;
}

function tickOf(job: CronJob, startedAt: number, isSupported: boolean): Tick {
  return {
    time: isSupported ? scheduledTime(job.cronTime, startedAt) : undefined,
    // For a date in the past, `nextDate()` throws.
    nextTime: job.cronTime?.realDate ? Number.POSITIVE_INFINITY : job.nextDate().toMillis(),
    schedule: isSupported ? cronSchedule(job.cronTime) : { text: 'unknown' },
  };
}

/** Returns the last scheduled time that is not after `startedAt`, both in ms since 1970. */
export function scheduledTime(cronTime: CronTime, startedAt: number): number {
  if (cronTime.realDate) return Number(cronTime.source);
  const timeAfter = (start: number): number => nextTimeAfter(cronTime, start);
  // A run starts late if the process was busy.
  let delayMs = USUAL_DELAY_MS;
  while (timeAfter(startedAt - delayMs) > startedAt) delayMs *= 2;
  let time = timeAfter(startedAt - delayMs);
  for (let next = timeAfter(time); next > time && next <= startedAt; next = timeAfter(time)) time = next;
  return time;
}

function nextTimeAfter(cronTime: CronTime, start: number): number {
  // The method also takes an offset in minutes, but treats 0 like none.
  const zone = cronTime.timeZone ?? ((cronTime.utcOffset || 'UTC') as string);
  return cronTime.getNextDateFrom(new Date(start), zone).toMillis();
}

/** Whether the timer of an `@Interval` method has called the running code. */
function isCalledByInterval(registry: SchedulerRegistry): boolean {
  const current = executionAsyncId();
  // Converted to a number, a timer is its async id.
  return registry.getIntervals().some((name) => Number(registry.getInterval(name)) === current);
}
