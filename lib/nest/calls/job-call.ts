import { toKeys } from '../../common/lock-key.js';
import type { JobMode } from '../../jobs/job-events.js';
import type { JobDescription } from '../../jobs/job-identity.js';
import type { Job, JobCall, Tick, TickScope } from '../../jobs/job.js';
import type { ScheduledJobs } from '../../jobs/scheduled-jobs.js';
import type { HeldLock } from '../../locks/held-lock.js';
import type { LockManager } from '../../locks/lock-manager.js';
import type { Lock } from '../../locks/lock.js';
import { toLockSettings, type WithLockOptions } from '../../locks/lock.options.js';
import { cronOptionsOf, hasCron, intervalOf, schedulerNameOf } from '../internals/handler-metadata.js';
import { decoratedMethod, describeMethod, type LockedMethod } from '../locked-method.js';

/**
 * Returns the tick for a call of a locked method. The scheduled method gets it once, and a method with `oncePerTick` in
 * each call. Other calls, and those inside of a run that only one instance makes, have no tick.
 */
export function takeTick(scope: TickScope, { oncePerTick }: LockedMethod, handler: object): Tick | undefined {
  if (scope.isInRun) return undefined;
  const isScheduled =
    scope.tick.schedule.intervalMs === undefined ? hasCron(handler) : intervalOf(handler) !== undefined;
  if (!isScheduled || scope.isTaken) return oncePerTick ? scope.tick : undefined;
  scope.isTaken = true;
  return scope.tick;
}

export function describeJob(method: LockedMethod, instance: object): JobDescription {
  const handler = decoratedMethod(method.prototype, method.name);
  const givenName = schedulerNameOf(handler);
  const schedule = cronOptionsOf(handler)?.cronTime ?? intervalOf(handler);
  // A function can return another key each day, so its source stands for it, unless the job has a name.
  const keys =
    typeof method.key === 'function'
      ? [givenName ?? String(method.key)]
      : (fixedKeys(method, instance) ?? [method.key].flat());
  return { method: describeMethod(instance, method.name), givenName, keys, schedule: schedule?.toString() };
}

export function toJob(
  jobs: ScheduledJobs,
  method: LockedMethod,
  instance: object,
  key = fixedKeys(method, instance)?.[0],
): Job {
  return {
    ...jobs.identities.identify(describeJob(method, instance)),
    key,
    catchUpMs: method.catchUp,
    mode: modeOf(method),
  };
}

export function modeOf({ prototype, name, workOf, oncePerTick }: LockedMethod): JobMode | undefined {
  const handler = decoratedMethod(prototype, name);
  if (intervalOf(handler) !== undefined) return 'interval';
  if (!hasCron(handler)) return 'called';
  if (workOf) return 'once';
  return oncePerTick === false ? 'each' : undefined;
}

/** Returns undefined if the keys depend on the call. */
function fixedKeys({ key, keysOf }: LockedMethod, instance: object): readonly string[] | undefined {
  try {
    return typeof key === 'function' ? undefined : toKeys(keysOf(instance, []));
  } catch {
    return undefined;
  }
}

export function toJobCall(
  manager: LockManager,
  method: LockedMethod,
  instance: object,
  keys: JobCall['keys'],
  options: WithLockOptions,
  work: (lock: Lock) => Promise<unknown>,
): JobCall {
  const settings = toLockSettings(options, manager.context.defaults);
  const { once, waitMs, minHoldMs, rememberForMs } = settings;
  const rememberFor = options.rememberFor !== undefined && { rememberForMs };
  return {
    job: toJob(manager.scheduledJobs, method, instance, keys[0]),
    keys,
    settings: { ...method, once, waitMs, minHoldMs, hasOwnMinHold: options.minHold !== undefined, ...rememberFor },
    withLock: (changes, run) =>
      manager.withSettings(keys, { ...settings, ...changes }, (lock) => run(lock as HeldLock, () => work(lock))),
  };
}
