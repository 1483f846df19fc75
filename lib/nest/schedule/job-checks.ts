import { parallelOption } from '../../common/lock-key.js';
import type { Capabilities } from '../../stores/capabilities.js';
import { logger } from '../call-logger.js';
import { refuseBackgroundObservable } from '../calls/ignored-observables.js';
import type { NestModule } from '../internals/container.js';
import { describeMethod, isOverridden, lockedMethodsOf, misuse, type LockedMethod } from '../locked-method.js';
import { classesOf } from '../provided-methods.js';
import { roleOf } from './method-role.js';

/** @throws LockOptionsError if the options don't fit the schedule of the method, or need one. */
export function checkJob(method: LockedMethod): void {
  const conflict = findConflict(method);
  if (conflict) throw misuse(method, conflict);
  if (roleOf(method).isScheduled) refuseBackgroundObservable(method);
}

/** If `@WithLock` doesn't fit the other decorators, returns what is wrong, and how to correct it. */
function findConflict(method: LockedMethod): string | undefined {
  const { kind, schedule, isScheduled } = roleOf(method);
  const { oncePerTick = kind === 'cron', onBusy, workNameOf } = method;
  if (onBusy === 'rerun' && (!oncePerTick || workNameOf)) {
    return "`onBusy: 'rerun'` works only with @Cron, and without `once` and `oncePerTick: false`.";
  }
  const isRepeatable = kind === 'cron' ? typeof schedule === 'string' : kind === 'called' && !workNameOf;
  if (method.catchUp !== undefined && !isRepeatable) {
    return '`catchUp` needs @Cron with an expression on the same method, or `oncePerTick: true` on a method that a cron job calls. It works neither with `once` nor with `oncePerTick: false`.';
  }
  const option = parallelOption(method.options);
  if (option !== undefined && (isScheduled || oncePerTick)) {
    return `a scheduled job has one holder; move the work that needs ${option} to a method that it calls.`;
  }
  if (method.reuse && (isScheduled || oncePerTick)) {
    return 'a scheduled job has no result to reuse; move the work with `reuse` to a method that it calls.';
  }
  return undefined;
}

/** Refuses options of a job that the store can't honor. */
export function checkJobSupport(
  { prototype, name, onBusy, retryFor, catchUp }: LockedMethod,
  store: Capabilities,
): void {
  const method = describeMethod(prototype, name);
  for (const needed of catchUp ? (['marks', 'logs', 'inspect'] as const) : [])
    store.require(needed, 'lock store for `catchUp` of', method);
  if (onBusy === 'rerun') store.require('marks', "lock store for `onBusy: 'rerun'` of", method);
  if (retryFor !== undefined) store.require('marks', 'lock store for `retryFor` of', method);
}

/** Warns of keys that a `@Timeout` method shares with other scheduled methods, or with other classes that inherit it. */
export function warnOfSharedKeys(modules: Iterable<NestModule>, manager: string | undefined): void {
  const methodsByKey = new Map<string, Map<string, LockedMethod>>();
  for (const { prototype } of classesOf(modules)) {
    for (const method of lockedMethodsOf(prototype as object)) {
      if (method.manager !== manager || isOverridden(method, prototype as object) || !roleOf(method).isScheduled)
        continue;
      const name = describeMethod(prototype as object, method.name);
      const keys = typeof method.key === 'function' ? [] : [method.key].flat().filter((key) => !key.includes('{'));
      for (const key of keys) methodsByKey.getOrInsertComputed(key, () => new Map()).set(name, method);
    }
  }
  for (const [key, methods] of methodsByKey) {
    const skipped = [...methods].filter(([, method]) => !handlesBusyKey(method)).map(([name]) => name);
    if (methods.size === 1 || skipped.length === 0) continue;
    logger.warn(
      `Several scheduled methods share the lock key ${JSON.stringify(key)}. While one of them runs, a run of ${skipped.join(' or ')} is skipped. ` +
        "If they may run at the same time, give each method its own key. Classes that inherit a method can use 'sync:{this.constructor.name}'. " +
        "If they must not, give each a `wait` that outlasts the others, or `onBusy: 'skip'`.",
    );
  }
}

/** A `@Timeout` method can't wait by default: nothing shows whether the holder is the same method on another instance. */
function handlesBusyKey(method: LockedMethod): boolean {
  return !roleOf(method).isTimeout || method.options.wait !== undefined || method.onBusy !== undefined;
}
