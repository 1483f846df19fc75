import { executionAsyncId } from 'node:async_hooks';
import { currentTick, intervalSchedule, type JobContext, type JobSchedule, type Tick } from '../../jobs/job.js';
import type { ScheduledJobs } from '../../jobs/scheduled-jobs.js';
import type { NestModule } from './container.js';
import { cronOptionsOf, hasCron, intervalOf } from './handler-metadata.js';

/** The methods of the `SchedulerRegistry` that are used here. Its package, `@nestjs/schedule`, is optional. */
export interface SchedulerRegistry {
  getCronJobs(): ReadonlyMap<string, CronJob>;
  addCronJob(name: string, job: CronJob): void;
  getIntervals(): readonly string[];
  getInterval(name: string): NodeJS.Timeout;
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

/** Timers usually start a run within this time. */
const USUAL_DELAY_MS = 1000;
const REGISTRY_METHODS = ['getCronJobs', 'addCronJob', 'getIntervals', 'getInterval'];
/** An application can have several lock managers, and its registry is patched once. */
const observedRegistries = new WeakSet<SchedulerRegistry>();
const registries = new WeakMap<ScheduledJobs, SchedulerRegistry>();

/** Lets locked methods know their ticks. Returns undefined if the application has no `ScheduleModule`. */
export function observeScheduler(
  modules: Iterable<NestModule>,
  jobs: ScheduledJobs,
  log: JobContext['log'],
): SchedulerRegistry | undefined {
  // Recognizes the class by its methods, because a minifier may change its name.
  const registry = [...modules]
    .flatMap(({ providers }) => [...providers.values()])
    .find(({ metatype }) => REGISTRY_METHODS.every((name) => name in (metatype?.prototype ?? {})))?.instance as
    SchedulerRegistry | undefined;
  if (!registry) return undefined;
  if (!observedRegistries.has(registry)) observeCronJobs(registry, log);
  observedRegistries.add(registry);
  registries.set(jobs, registry);
  jobs.context.log = log;
  return registry;
}

/**
 * Returns the tick for which the scheduler has started the running code, but only to the first call of a locked method.
 * @param withoutCron whether a method without `@Cron` can have a tick, because a job of the application may call it
 */
export function takeTick(jobs: ScheduledJobs, handler: object, withoutCron: boolean): Tick | undefined {
  const [registry, current] = [registries.get(jobs), currentTick.getStore()];
  const intervalMs = registry && intervalOf(handler);
  if (intervalMs !== undefined && isCalledByInterval(registry!)) {
    return { time: undefined, nextTime: Date.now() + intervalMs, schedule: intervalSchedule(intervalMs, Date.now()) };
  }
  if (!current || !(withoutCron || hasCron(handler))) return undefined;
  const { tick } = current;
  current.tick = undefined;
  return tick;
}

/** Returns undefined for a job that doesn't repeat or is disabled. */
export function findSchedule(registry: SchedulerRegistry, handler: object): JobSchedule | undefined {
  const [intervalMs, options] = [intervalOf(handler), cronOptionsOf(handler)];
  if (intervalMs !== undefined) return intervalSchedule(intervalMs, Date.now());
  if (!options || options.disabled) return undefined;
  // The jobs don't tell their methods. Any job with the same times will do.
  const isSame = ({ source, timeZone }: CronTime): boolean =>
    source === options.cronTime && (options.timeZone ?? timeZone) === timeZone;
  const job = [...registry.getCronJobs().values()].find(({ cronTime }) => cronTime && isSame(cronTime));
  return job && cronSchedule(job.cronTime);
}

function cronSchedule(cronTime: CronTime): JobSchedule {
  if (cronTime.realDate) return { text: 'once' };
  return { text: String(cronTime.source), timeAfter: (time) => nextTimeAfter(cronTime, time) };
}

function observeCronJobs(registry: SchedulerRegistry, logger: JobContext['log']): void {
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
