import { toMs, type Duration } from '../../common/duration.js';
import { LockOptionsError } from '../../common/errors.js';
import { parseOptions, type OptionParsers, type Parsed } from '../../common/options.js';
import { JOB_OPTIONS, type JobOptions } from '../../jobs/job.options.js';
import { checkReuse, LOCK_OPTIONS, toLockSettings, type WithLockOptions } from '../../locks/lock.options.js';
import { checkManagerName } from './inject-lock-manager.decorator.js';

/**
 * Options of `@WithLock`. Without them, the lock uses the `defaults` of the module.
 * @typeParam A the arguments that `reuse` takes
 * @typeParam I the class of the instance, if `reuse` declares it
 * @typeParam R the result of `reuse`
 */
export interface WithLockDecoratorOptions<A extends any[] = any[], I = any, R = any>
  extends Omit<WithLockOptions, 'signal' | 'once' | 'reuse'>, JobOptions {
  /**
   * Reads the result of the work from where your application keeps it, such as a table or a cache. If that is neither
   * null nor undefined, the call returns it, and the method doesn't run. So of many calls that miss a result, one
   * does the work. Without a `wait` here or in `defaults`, the others wait for twice the `ttl`. Default: the work always runs.
   *
   * It runs several times for one call. So it and the work must bypass each cache of the request: with MikroORM, read
   * with `em.fork().findOne(…)`, and not with `em.findOne(…)`. It gets the arguments of the call, and the
   * instance as `this`. A reused result also skips the decorators below `@WithLock`.
   *
   * ```ts
   * reuse(this: TokensService, id: string) { return this.findValid(id); }
   * ```
   */
  readonly reuse?: (this: I, ...args: A) => PromiseLike<R | null | undefined> | R | null | undefined;
  /**
   * The name of the work under this key: a template such as `'{0.id}'`, or a function that gets the arguments of the
   * call, and the instance as `this`. Work that is done doesn't run again: the method doesn't run, and the call resolves
   * with undefined. Work that threw, or whose lock was lost, is not done. It needs `rememberFor`. Default: the work
   * always runs.
   *
   * The start fails if two methods have the same key and name, or if the method handles messages of a gateway or gRPC.
   * The work can still run twice, for example after a crash just before its completion marker is saved, or if the store
   * loses its data. docs/run-once.md lists the cases.
   */
  readonly once?: string | ((this: any, ...args: any[]) => string);
  /**
   * How long a client may take to receive a response that the route handler streams or sends to `@Res()`. The lock is
   * held until then. After this time, the connection is closed and the lock is released. Default: 5 minutes. It doesn't
   * apply to `@Sse()` methods, which `maxHold` can limit. A number means seconds.
   */
  readonly streamTimeout?: Duration;
  /** The `name` of the lock manager in `DistributedLockModule.forRoot()`. Default: the manager without a name. */
  readonly manager?: string;
}

const METHOD_OPTIONS = {
  ...JOB_OPTIONS,
  reuse: (value) => (value === undefined ? undefined : checkReuse(value)),
  streamTimeout: (value = '5m') => toMs('streamTimeout', value, 1),
  manager: (value) => (value === undefined ? undefined : checkManagerName(value)),
} satisfies OptionParsers<Omit<WithLockDecoratorOptions, Exclude<keyof WithLockOptions, 'reuse'>>>;
const KNOWN = [...LOCK_OPTIONS.filter((name) => name !== 'signal' && name !== 'reuse'), ...Object.keys(METHOD_OPTIONS)];

/** The checked options that only the decorator has, with durations in ms. */
export type MethodSettings = Parsed<typeof METHOD_OPTIONS>;

/** Returns the settings of the method, and the options of its lock without `once`. */
export function splitOptions(options: WithLockDecoratorOptions): [MethodSettings, WithLockOptions] {
  if (typeof options !== 'object' || options === null) {
    throw new LockOptionsError('options of @WithLock', options, 'give an object such as { ttl: 30 }.');
  }
  if ('signal' in options) {
    const remedy = 'all calls would share the signal. Use LockManager instead.';
    throw new LockOptionsError('option of @WithLock', 'signal', remedy);
  }
  const { once, ...others } = options;
  const [settings, lockOptions] = parseOptions(METHOD_OPTIONS, others);
  // Each call checks the name that a function returns. Here, any valid name stands for it.
  const work = once === undefined ? {} : { once: typeof once === 'function' ? 'work' : once };
  // The module can supply `rememberFor`, so only the start of the application tells whether it is missing.
  const reuse = settings.reuse && { reuse: settings.reuse };
  toLockSettings({ ...lockOptions, ...work, ...reuse, rememberFor: options.rememberFor ?? 1 }, undefined, KNOWN);
  // With the `wait` of the module, the instances would run the method in turn.
  return [settings, settings.onBusy === 'skip' ? { ...lockOptions, wait: options.wait ?? 0 } : lockOptions];
}
