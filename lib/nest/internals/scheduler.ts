import { Inject, Injectable, Logger } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { toVariant } from '../../jobs/job-identity.js';
import { intervalSchedule, runWithTick, type JobTrigger, type Switch } from '../../jobs/job.js';
import { describeMethod } from '../locked-method.js';
import { instancesOf } from './container.js';
import { observeCronJob, type CronJob, type CronListener } from './cron-job.js';

// The parts of `@nestjs/schedule` that are used here. The package is optional, so it isn't imported.
interface Registry {
  getCronJobs(): ReadonlyMap<string, CronJob>;
  addCronJob(name: string, job: CronJob): void;
  getIntervals(): readonly string[];
}

interface Explorer {
  lookupSchedulers(instance: object, method: string): unknown;
}

interface CronOptions {
  readonly name?: string;
  readonly disabled?: boolean;
  readonly initialDelay?: number;
}

/** Has the scheduled methods by their names in the registry, from their discovery until it starts them. */
interface Orchestrator {
  readonly cronJobs: Record<string, { options: CronOptions }>;
  readonly intervals: Record<string, { target: () => unknown; readonly timeout: number }>;
}

const UNKNOWN_SCHEDULER =
  'This version of @nestjs/schedule is not supported. A locked `@Interval` method can run on each instance in turn, ' +
  'and missed runs are neither reported nor caught up. Update nestjs-fenced-lock, or install an earlier version of the scheduler.';

const MOST_CALLERS = 2000;

/** A `@Cron` or `@Interval` method that the scheduler runs on this instance. */
export interface ScheduledMethod {
  readonly instance: object;
  readonly method: string;
  readonly trigger: JobTrigger;
}

/**
 * Patches the scheduler of an application, which tells a method neither that it has called it, nor for which time, and
 * whose jobs don't tell their methods. Recognizes its classes by their methods, because a minifier may rename them.
 */
@Injectable()
export class SchedulerObserver {
  /** Complete when the application has been initialized. Undefined if it has no `ScheduleModule`. */
  methods: ScheduledMethod[] | undefined;
  readonly listeners = new Set<CronListener>();
  private readonly triggers = new WeakMap<CronJob, JobTrigger | undefined>();
  /** The methods of jobs for which the scheduler has made up a name, by that name. */
  private readonly methodNames = new Map<string, string>();
  private readonly callers = new Map<string, JobTrigger>();
  /** The names of the jobs that this class starts in place of the scheduler. */
  private readonly unstarted = new Set<string>();
  private hasWarned = false;

  constructor(@Inject(ModulesContainer) private readonly modules: ModulesContainer) {}

  /** Must run before this hook of the scheduler. */
  onModuleInit(): void {
    for (const module of this.modules.values()) {
      const instances = instancesOf([module]);
      const having = (...methods: string[]): unknown => instances.find((each) => methods.every((name) => name in each));
      const registry = having('getCronJobs', 'addCronJob', 'getIntervals') as Registry | undefined;
      if (!registry) continue;
      this.methods ??= [];
      this.observeRegistry(registry);
      const explorer = having('lookupSchedulers') as Explorer | undefined;
      const orchestrator = having('cronJobs', 'intervals', 'addInterval') as Orchestrator | undefined;
      if (explorer && orchestrator) this.observeDiscovery(explorer, orchestrator, registry);
      else new Logger('WithLock').warn(UNKNOWN_SCHEDULER);
    }
  }

  /** Returns a job with an expression by its variant, also after the application has deleted it. */
  findCaller(variant: string): JobTrigger | undefined {
    return this.callers.get(variant);
  }

  private observeRegistry(registry: Registry): void {
    const listener: CronListener = {
      onTick: (scope) => this.listeners.forEach((each) => each.onTick(scope)),
      onSwitch: () => this.listeners.forEach((each) => each.onSwitch()),
    };
    const observe = (job: CronJob, name: string): void => {
      const caller = this.methodNames.get(name) ?? name;
      if (!this.triggers.has(job)) this.triggers.set(job, observeCronJob(job, caller, listener));
      const trigger = this.triggers.get(job);
      if (trigger && !job.cronTime.realDate) this.addCaller(toVariant(caller), trigger);
      if (trigger || this.hasWarned) return;
      this.hasWarned = true;
      new Logger('WithLock').warn(
        `The scheduled times of the cron job ${JSON.stringify(name)} are unknown, because this version of \`cron\` is not supported. ` +
          'Locked jobs keep their keys for a part of the time until their next run instead (`minHold`).',
      );
    };
    registry.getCronJobs().forEach(observe);
    // The scheduler adds the jobs of `@Cron` methods only when the application has started.
    const addCronJob = registry.addCronJob.bind(registry);
    registry.addCronJob = (name, job) => {
      addCronJob(name, job);
      observe(registry.getCronJobs().get(name) ?? job, name);
      if (this.unstarted.delete(name)) job.start();
    };
  }

  /** An application can add and delete any number of jobs, so only the last deleted ones are kept. */
  private addCaller(variant: string, trigger: JobTrigger): void {
    this.callers.delete(variant);
    this.callers.set(variant, trigger);
    if (this.callers.size <= MOST_CALLERS) return;
    for (const [name, each] of this.callers) if (each !== trigger && !each.switch()?.isOn) this.callers.delete(name);
  }

  private observeDiscovery(explorer: Explorer, { cronJobs, intervals }: Orchestrator, registry: Registry): void {
    const lookupSchedulers = explorer.lookupSchedulers.bind(explorer);
    const seen = new Set<object>();
    const findNew = <T extends object>(entries: Record<string, T>): [string, T][] =>
      Object.entries(entries).filter(([, entry]) => !seen.has(entry) && seen.add(entry));
    explorer.lookupSchedulers = (instance, method) => {
      const result = lookupSchedulers(instance, method);
      const newJobs = findNew(cronJobs);
      for (const [name, { options }] of newJobs)
        if (!options.name) this.methodNames.set(name, describeMethod(instance, method));
      const triggers = [
        ...newJobs.map(([name, { options }]) => this.cronTrigger(registry, name, options)),
        ...findNew(intervals).map(([, interval]) => observeInterval(interval)),
      ];
      for (const trigger of triggers) this.methods!.push({ instance, method, trigger });
      for (const [name, job] of newJobs) this.startWhenObserved(name, job);
      return result;
    };
  }

  /**
   * The scheduler starts a job before it adds it to the registry. If a scheduled time passes during that start, the job
   * runs at once, and would have no tick.
   */
  private startWhenObserved(name: string, job: Orchestrator['cronJobs'][string]): void {
    if (job.options.disabled || job.options.initialDelay) return;
    job.options = { ...job.options, disabled: true };
    this.unstarted.add(name);
  }

  /** Looks the job up each time, because the application can stop or delete it. */
  private cronTrigger(registry: Registry, name: string, { disabled, initialDelay }: CronOptions): JobTrigger {
    let last: JobTrigger | undefined;
    let delayed: Switch | undefined;
    const find = (): JobTrigger | undefined => (last = this.triggers.get(registry.getCronJobs().get(name)!) ?? last);
    return {
      schedule: () => find()?.schedule(),
      switch: () => {
        const state = find()?.switch();
        // The first state lasts until the scheduler starts the job.
        if (initialDelay && !disabled) delayed ??= state;
        return state === delayed && !state?.isOn ? undefined : state;
      },
      fire: (tick) => find()?.fire(tick),
    };
  }
}

/** The async context carries the tick through other decorators that await something. */
function observeInterval(interval: Orchestrator['intervals'][string]): JobTrigger {
  const { target, timeout } = interval;
  const schedule = () => intervalSchedule(timeout, Date.now());
  const fire: JobTrigger['fire'] = (tick) => void runWithTick(tick, target);
  interval.target = () => fire({ time: undefined, nextTime: Date.now() + timeout, schedule: schedule() });
  const state = { isOn: true, since: Date.now() };
  return { schedule, fire, switch: () => state };
}
