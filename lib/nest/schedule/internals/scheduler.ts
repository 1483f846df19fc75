import type { ModulesContainer } from '@nestjs/core';
import { types } from 'node:util';
import { logOnce } from '../../../common/log-once.js';
import { describeVersion, patch } from '../../../common/patch.js';
import { toVariant } from '../../../jobs/job-identity.js';
import {
  intervalSchedule,
  runScheduledCode,
  runWithTick,
  type JobTrigger,
  type LoopCaller,
  type Switch,
} from '../../../jobs/job.js';
import { logger } from '../../call-logger.js';
import { runAsInvoked } from '../../invocation.js';
import { describeMethod } from '../../locked-method.js';
import { instancesWith, type NestModule } from '../../internals/container.js';
import { observeCronJob, RUNS_WITHOUT_TICK, tickAt, type CronJob, type CronListener } from './cron-job.js';
import { DueJobs } from './due-jobs.js';
import { SCHEDULER_TYPE } from '../../internals/handler-metadata.js';
import { hasUnknownScheduleMetadata, isRecurring } from './schedule-metadata.js';
import { withoutRandomClass } from './mixins.js';
import { TickCheck, UNOBSERVED_METHODS } from './tick-check.js';

// The parts of `@nestjs/schedule` that are used here. The package is optional, so it isn't imported.
interface Registry {
  readonly getIntervals: unknown;
  getCronJobs(): ReadonlyMap<string, CronJob>;
  addCronJob(name: string, job: CronJob): void;
}

interface Explorer {
  lookupSchedulers(instance: object, method: string): unknown;
  /** Returns a function that calls the method, and logs its error instead of throwing it. */
  wrapFunctionInTryCatchBlocks?(method: (...args: unknown[]) => unknown, instance: object): unknown;
}

interface CronOptions {
  readonly name?: string;
  readonly disabled?: boolean;
  readonly initialDelay?: number;
  readonly runOnInit?: boolean;
  readonly timeZone?: string;
  readonly utcOffset?: number;
}

interface CronEntry {
  readonly options: CronOptions;
  target: (...args: unknown[]) => unknown;
  /** Set after the scheduler has created and started the job, and before it adds the job to the registry. */
  readonly ref?: CronJob;
}

interface IntervalEntry {
  target: () => unknown;
  /** In milliseconds. A period from an environment variable is text, which `setInterval` converts. */
  readonly timeout: unknown;
}

/** Has the scheduled methods by their names in the registry, from their discovery until it starts them. */
interface Orchestrator {
  readonly cronJobs: Record<string, CronEntry>;
  readonly intervals: Record<string, IntervalEntry>;
  readonly addInterval: unknown;
  onApplicationBootstrap?: () => unknown;
}

const UNOBSERVED_ERRORS =
  'A `@Cron` method that throws between its calls of a method with `oncePerTick` counts as done.';

const MOST_CALLERS = 2000;

/** A `@Cron` or `@Interval` method that the scheduler runs on this instance. */
export interface ScheduledMethod {
  readonly instance: object;
  readonly method: string;
  readonly trigger: JobTrigger;
}

/** A `@Cron` method without a `name`. */
interface UnnamedMethod {
  readonly instance: object;
  /** Its class and method, which are the same on all instances of the application. */
  readonly caller: string;
}

/**
 * Patches the scheduler of an application, which tells a method neither that it has called it, nor for which time, and
 * whose jobs don't tell their methods. Recognizes its classes by their methods, because a minifier may rename them.
 */
export class SchedulerObserver {
  /** Complete when the application has been initialized. Undefined if it has no `ScheduleModule`. */
  methods: ScheduledMethod[] | undefined;
  readonly listeners = new Set<CronListener>();
  private readonly triggers = new WeakMap<CronJob, JobTrigger | undefined>();
  /** The methods of jobs for which the scheduler has made up a name, by that name. */
  private readonly unnamedMethods = new Map<string, UnnamedMethod>();
  /** The providers of these methods, by `caller`. */
  private readonly providersOfCallers = new Map<string, Set<object>>();
  private readonly callers = new Map<string, LoopCaller>();
  /** The jobs of `@Cron` methods that set no zone. A job itself doesn't show that, because `cron` fills it in. */
  private readonly namesWithoutZone = new Set<string>();
  private readonly dueJobs = new DueJobs();
  /** The orchestrators that have not created their jobs yet. */
  private readonly unmounted = new Set<Orchestrator>();
  private readonly checksAfterMounting: (() => Promise<void>)[] = [];
  /** The names of the jobs of `@Cron` methods that have not been added to the registry. */
  private readonly unobserved = new Set<string>();
  /** The explorers that have not called the patched method yet. */
  private readonly silentExplorers = new Set<Explorer>();
  /** By the name of the job of a `@Cron` method. */
  private readonly tickChecks = new Map<string, TickCheck>();
  /** The check of the method that the explorer has wrapped last. */
  private lastTickCheck: TickCheck | undefined;
  /** The name of the method that the explorer is looking up. */
  private lastMethod = '';
  private readonly logOnce = logOnce(logger.warn);
  private isLate = false;
  /** When the scheduler began to create its jobs. Undefined before that, and when it has created them. */
  private mountingSince: number | undefined;

  constructor(private readonly modules: ModulesContainer) {}

  /**
   * Must be called before `onModuleInit` of the scheduler.
   * @param isLate whether Nest may have called that hook already. Then the scheduler is not to blame for a missed patch.
   */
  observe({ isLate }: { isLate: boolean }): void {
    this.isLate ||= isLate;
    for (const module of this.modules.values()) {
      const registry = findRegistry(module);
      if (!registry) continue;
      this.methods ??= [];
      const [explorer] = instancesWith<Explorer>([module], 'lookupSchedulers');
      const [orchestrator] = instancesWith<Orchestrator>([module], 'cronJobs', 'intervals', 'addInterval');
      this.observeRegistry(registry, orchestrator !== undefined && waitsForRuns(orchestrator));
      if (explorer && orchestrator && [orchestrator.cronJobs, orchestrator.intervals].every(isRecord))
        this.observeDiscovery(explorer, orchestrator, registry);
      else if (isSchedulerModule(module)) this.warnOnce('@nestjs/schedule', UNOBSERVED_METHODS);
    }
  }

  /** Must be called after the last `onModuleInit`. An explorer looks up each method, so it must have called the patch. */
  checkDiscovery(): void {
    if (this.silentExplorers.size > 0) this.warnOnce('@nestjs/schedule', UNOBSERVED_METHODS);
  }

  /** Returns a job with an expression by its variant, also after the application has deleted it. */
  findCaller(variant: string): LoopCaller | undefined {
    return this.callers.get(variant);
  }

  listCallers(): string[] {
    return [...this.callers.keys()];
  }

  /** Runs `check` when the scheduler has created its jobs. The start of the application waits for it, and fails with it. */
  afterMounting(check: () => Promise<void>): Promise<void> | undefined {
    if (this.unmounted.size === 0) return check();
    this.checksAfterMounting.push(check);
    return undefined;
  }

  private warnOnce(packageName: string, effect: string): void {
    if (!this.isLate || effect !== UNOBSERVED_METHODS) this.logOnce(describeVersion(packageName, effect), effect);
  }

  private observeRegistry(registry: Registry, isAwaited: boolean): void {
    const listener: CronListener = {
      onTick: (scope) => this.listeners.forEach((each) => each.onTick(scope)),
      onSwitch: () => this.listeners.forEach((each) => each.onSwitch()),
    };
    const warn = (effect: string): void => this.warnOnce('`cron`', effect);
    const observe = (job: CronJob, name: string): void => {
      const unnamed = this.unnamedMethods.get(name);
      const caller = unnamed?.caller ?? name;
      this.unobserved.delete(name);
      if (!this.triggers.has(job)) {
        this.tickChecks.get(name)?.foundCronJob(job);
        this.triggers.set(job, observeCronJob(job, caller, listener, warn, isAwaited, this.dueJobs.findAt));
      }
      const trigger = this.triggers.get(job);
      if (trigger && !job.cronTime.realDate) {
        if (unnamed) this.addProvider(unnamed);
        const hasSharedName = (this.providersOfCallers.get(caller)?.size ?? 0) > 1;
        const hasOwnZone = !this.namesWithoutZone.has(name);
        this.addCaller(toVariant(caller), { ...trigger, hasSharedName, hasOwnZone });
      }
      if (trigger) return this.dueJobs.add(toVariant(caller), job, trigger);
      this.logOnce(
        `The scheduled times of the cron job ${JSON.stringify(name)} are unknown, because this version of \`cron\` is not supported. ` +
          'Locked jobs keep their keys for a part of the time until their next run instead (`minHold`).',
        'unknown times',
      );
    };
    registry.getCronJobs().forEach(observe);
    // The scheduler adds the jobs of `@Cron` methods only when the application has started.
    patch(registry, 'addCronJob', (addCronJob, name, job) => {
      addCronJob(name, job);
      observe(registry.getCronJobs().get(name) ?? job, name);
    });
  }

  /** The scheduler can find one provider twice, as with `useExisting`. Both jobs then do the same work. */
  private addProvider({ caller, instance }: UnnamedMethod): void {
    this.providersOfCallers.getOrInsertComputed(caller, () => new Set()).add(instance);
  }

  /** An application can add and delete any number of jobs, so only the last deleted ones are kept. */
  private addCaller(variant: string, trigger: LoopCaller): void {
    this.callers.delete(variant);
    this.callers.set(variant, trigger);
    if (this.callers.size <= MOST_CALLERS) return;
    for (const [name, each] of this.callers) if (each !== trigger && !each.switch()?.isOn) this.callers.delete(name);
  }

  private observeDiscovery(explorer: Explorer, orchestrator: Orchestrator, registry: Registry): void {
    // Before version 12, the scheduler replaces an entry if a later method has the same name.
    const seen = new Set<unknown>();
    const methodsByName = new Map<string, ScheduledMethod>();
    const setMethod = (name: string, scheduled: ScheduledMethod): void => {
      const replaced = methodsByName.get(name);
      if (replaced) this.methods!.splice(this.methods!.indexOf(replaced), 1);
      methodsByName.set(name, scheduled);
      this.methods!.push(scheduled);
    };
    const findNew = <T>(table: Record<string, T>, isKnown: (entry: T) => boolean): [string, T][] => {
      const added = Object.keys(table).filter((name) => !seen.has(table[name]) && seen.add(table[name]));
      const known = added.filter((name) => isKnown(table[name]!));
      if (known.length < added.length) this.warnOnce('@nestjs/schedule', UNOBSERVED_METHODS);
      return known.map((name) => [name, table[name]!]);
    };
    this.observeErrors(explorer);
    this.observeMounting(orchestrator);
    this.silentExplorers.add(explorer);
    patch(explorer, 'lookupSchedulers', (lookupSchedulers, instance, method) => {
      this.lastTickCheck = undefined;
      this.lastMethod = method;
      const result = lookupSchedulers(instance, method);
      const isFirst = this.silentExplorers.delete(explorer);
      const handler = Object((instance as Record<string, unknown>)[method]) as object;
      // A search after each method would delay the start. The first one finds the entries that other packages have added.
      if (!isFirst && !Reflect.hasMetadata(SCHEDULER_TYPE, handler)) return result;
      const newJobs = findNew(orchestrator.cronJobs, ({ options }) => options !== undefined);
      const newIntervals = findNew(orchestrator.intervals, isKnownInterval);
      if (isRecurring(handler)) this.startTickCheck(newJobs, newIntervals.length);
      if (newJobs.length + newIntervals.length === 0) return result;
      if (hasUnknownScheduleMetadata(handler)) this.warnOnce('@nestjs/schedule', UNOBSERVED_METHODS);
      for (const [name, entry] of newJobs) {
        const caller = withoutRandomClass(describeMethod(instance, method));
        if (!entry.options.name) this.unnamedMethods.set(name, { instance, caller });
        if ((entry.options.timeZone ?? entry.options.utcOffset) === undefined) this.namesWithoutZone.add(name);
        setMethod(`cron ${name}`, { instance, method, trigger: this.cronTrigger(registry, name, entry.options) });
        this.postponeEarlyRun(name, entry);
      }
      for (const [name, entry] of newIntervals) {
        setMethod(`interval ${name}`, { instance, method, trigger: observeInterval(entry) });
      }
      return result;
    });
  }

  /** Gets the entries that the lookup of one method has found. If there are several, others have added some of them. */
  private startTickCheck(jobs: readonly [string, CronEntry][], intervals: number): void {
    const check = this.lastTickCheck;
    if (!check || jobs.length + intervals > 1) return;
    if (intervals === 1) return check.foundInterval();
    if (!jobs[0]) return check.foundNoEntry();
    const [name, entry] = jobs[0];
    check.foundCronEntry(entry);
    this.tickChecks.set(name, check);
  }

  /** The scheduler catches the errors of a method, so its job would seem to have succeeded. */
  private observeErrors(explorer: Explorer): void {
    if (!explorer.wrapFunctionInTryCatchBlocks) return this.warnOnce('@nestjs/schedule', UNOBSERVED_ERRORS);
    patch(explorer, 'wrapFunctionInTryCatchBlocks', (wrap, method, instance) => {
      const check = (this.lastTickCheck = new TickCheck((packageName, effect) => this.warnOnce(packageName, effect)));
      const timeout = isRecurring(method) ? undefined : { owner: instance, name: this.lastMethod };
      return wrap((...args) => {
        check.methodCalled();
        const call = (): unknown => runScheduledCode(() => toNativePromise(method.apply(instance, args)));
        return timeout ? runAsInvoked('timeout', timeout, call) : call();
      }, instance);
    });
  }

  private observeMounting(orchestrator: Orchestrator): void {
    // A later version may lack this hook, and the checks must still run.
    orchestrator.onApplicationBootstrap ??= () => undefined;
    this.unmounted.add(orchestrator);
    patch(orchestrator, 'onApplicationBootstrap', (mount) => {
      let result: unknown;
      this.mountingSince = Date.now();
      try {
        result = mount();
      } finally {
        this.mountingSince = undefined;
      }
      this.unmounted.delete(orchestrator);
      const checks = this.unmounted.size === 0 ? this.checksAfterMounting.splice(0) : [];
      return checks.length === 0 ? result : Promise.all([result, ...checks.map((check) => check())]);
    });
  }

  /**
   * The scheduler starts a job before it adds it to the registry. If a scheduled time passes during that start, version 4
   * of `cron` runs the job at once, and the run would have no tick. Only this run waits: the job itself stays as the
   * scheduler has created it, because the application can read and change it on its way to the registry.
   */
  private postponeEarlyRun(name: string, entry: CronEntry): void {
    const { options, target } = entry;
    // Such a job asks for a run without a tick at each start.
    if (options.runOnInit) return;
    this.unobserved.add(name);
    const runWithoutTick = (args: unknown[]): unknown => {
      this.warnOnce('@nestjs/schedule', RUNS_WITHOUT_TICK);
      return target(...args);
    };
    entry.target = (...args) => {
      if (!this.unobserved.has(name)) return target(...args);
      const [since, startedAt] = [this.mountingSince, Date.now()];
      if (since === undefined) return runWithoutTick(args);
      // The application can also call `fireOnTick()`. Only the scheduler sets the date before.
      if (entry.ref && !entry.ref.lastDate?.()) return target(...args);
      // With `waitForCompletion`, the job accepts a further run only after this call has settled.
      setImmediate(() => {
        const job = entry.ref;
        // By now, the application can have stopped the job, or have given it other times.
        if ((job?.isActive ?? job?.running) === false) return;
        const trigger = job && this.triggers.get(job);
        if (!trigger) return void runWithoutTick(args);
        const tick = tickAt(job.cronTime, startedAt, trigger.schedule());
        if (tick.time !== undefined && since <= tick.time && tick.time <= startedAt) void trigger.fire(tick);
      });
      return undefined;
    };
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

/** An application can also list the registry in its own providers, as tests often do. */
export function isSchedulerModule(module: NestModule): boolean {
  return 'forRoot' in module.metatype && findRegistry(module) !== undefined;
}

/** Since 12.0.4, the scheduler awaits the end of its jobs when it closes them. A tracing tool can wrap the instance's methods. */
function waitsForRuns(orchestrator: Orchestrator): boolean {
  return types.isAsyncFunction(Reflect.get(Object.getPrototypeOf(orchestrator) as object, 'closeCronJobs'));
}

/** A service that manages jobs often has the public methods of the registry, but neither its name nor its fields. */
function findRegistry(module: NestModule): Registry | undefined {
  const hasFields = (instance: object): boolean =>
    ['doesExist', 'cronJobs', 'timeouts'].every((member) => member in instance);
  const candidates = instancesWith<Registry>([module], 'getCronJobs', 'addCronJob', 'getIntervals');
  return candidates.find((instance) => instance.constructor.name === 'SchedulerRegistry' || hasFields(instance));
}

/** The scheduler awaits any object with `then`. Returns other results as they are. */
function toNativePromise(result: unknown): unknown {
  return typeof (result as PromiseLike<unknown> | undefined)?.then === 'function' ? Promise.resolve(result) : result;
}

/** False for a `Map`, whose entries `Object.entries` would not find. */
function isRecord(value: unknown): boolean {
  return Object.prototype.toString.call(value) === '[object Object]';
}

/** A period such as `'1m'` has a format that only a later scheduler knows. A missing one is no sign of that. */
function isKnownInterval(entry: IntervalEntry): boolean {
  const { target, timeout } = entry;
  if (typeof target !== 'function' || !('timeout' in entry)) return false;
  return !timeout || !Number.isNaN(Number(timeout));
}

/** The async context carries the tick through other decorators that await something. */
function observeInterval(interval: IntervalEntry): JobTrigger {
  const { target } = interval;
  const timeout = Number(interval.timeout);
  const schedule = () => intervalSchedule(timeout, Date.now());
  const fire: JobTrigger['fire'] = (tick) => void runWithTick(tick, target);
  // The scheduler gets the promise of the method, as it does without this patch.
  interval.target = () =>
    runWithTick({ time: undefined, nextTime: Date.now() + timeout, schedule: schedule() }, target);
  const state = { isOn: true, since: Date.now() };
  return { schedule, fire, switch: () => state };
}
