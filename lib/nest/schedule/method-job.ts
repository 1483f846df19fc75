import { toKeys } from '../../common/lock-key.js';
import { toVariant, type JobDescription } from '../../jobs/job-identity.js';
import { loopVariantOf, type Job, type Tick, type TickScope } from '../../jobs/job.js';
import type { ScheduledJobs } from '../../jobs/scheduled-jobs.js';
import { toFormerNames } from '../../locks/call-names.js';
import { describeMethod, type LockedMethod } from '../locked-method.js';
import { roleOf } from './method-role.js';

interface JobKeys {
  readonly inLock: readonly string[];
  /** Identify the job. They keep their former spelling, so that the job keeps its record. */
  readonly inRecord: readonly string[];
}

/** For each instance and method: what its key function has returned, or null if that has changed. */
const functionKeys = new WeakMap<object, Map<LockedMethod, string | null>>();

/**
 * Returns the tick for a call of a locked method. The scheduled method gets it once, and again after an error. A method
 * with `oncePerTick` gets it in each call. Other calls, and those inside of a run that only one instance makes, have none.
 */
export function takeTick(scope: TickScope, method: LockedMethod): Tick | undefined {
  const { kind, isCalledByLoop } = roleOf(method);
  if (scope.type === 'run' || kind === undefined) return undefined;
  const { tick, owner } = scope;
  if (owner?.method === method && owner.retryTick) {
    scope.owner = { method };
    return owner.retryTick;
  }
  const isOwnTick = !isCalledByLoop && (kind === 'interval') === (tick.schedule.intervalMs !== undefined);
  if (!isOwnTick || owner) return method.oncePerTick ? tick : undefined;
  scope.owner = { method };
  return tick;
}

export function describeJob(method: LockedMethod, instance: object): JobDescription {
  const { givenName, schedule } = roleOf(method);
  // A function can return another key each day, so its source stands for it, unless the job has a name.
  const keys =
    typeof method.key === 'function'
      ? [givenName ?? String(method.key)]
      : (keysWithoutArguments(method, instance)?.inRecord ?? [method.key].flat());
  return { method: describeMethod(instance, method.name), givenName, keys, schedule: schedule?.toString() };
}

/** The method must be a job. */
export function toJob(
  jobs: ScheduledJobs,
  method: LockedMethod,
  instance: object,
  keys = keysWithoutArguments(method, instance),
  tick?: Tick,
): Job {
  const { kind, isCalledByLoop, isWrapped, givenName } = roleOf(method);
  const job = {
    ...jobs.identities.identify(describeJob(method, instance)),
    key: keys?.inLock[0],
    ...(method.catchUp ?? { catchUpMs: undefined }),
    kind: kind!,
    givenName: givenName && toVariant(givenName),
    options: method,
    hasOwnWait: method.options.wait !== undefined,
    hasOwnMinHold: method.options.minHold !== undefined,
    hasOwnRememberFor: method.options.rememberFor !== undefined,
    isWrapped,
  };
  if (isCalledByLoop) return { ...job, variant: tick && loopVariantOf(tick) };
  if (typeof method.key !== 'function') return job;
  const key = fixedResult(method, instance, keys?.inRecord.join(' + '));
  return key === null ? { ...job, hasChangingKey: true } : { ...job, variant: toVariant(key) };
}

/** A key from the configuration, such as a region, names other work. One that changes, such as a date, does not. */
function fixedResult(method: LockedMethod, instance: object, key: string | undefined): string | null {
  const results = functionKeys.get(instance) ?? new Map<LockedMethod, string | null>();
  const result = key !== undefined && (!results.has(method) || results.get(method) === key) ? key : null;
  functionKeys.set(instance, results.set(method, result));
  return result;
}

/** Returns undefined if the keys depend on the call. */
function keysWithoutArguments({ keysOf }: LockedMethod, instance: object): JobKeys | undefined {
  try {
    const { name, former = name } = keysOf(instance, []);
    return { inLock: toKeys(name), inRecord: toFormerNames(former, undefined).keys };
  } catch {
    return undefined;
  }
}
