import { findUnit, runInUnit, runOutsideOf, type Unit } from '../locks/units/unit.js';
import type { LockedMethod } from './locked-method.js';

/** `emit` and `emitAsync` are the methods of the event emitter, and `timeout` is the scheduler for a `@Timeout` method. */
export type Invoker = 'emit' | 'emitAsync' | 'timeout' | 'client';

/**
 * Says who has called a method of the application, which the method itself can't tell. A unit carries that fact through
 * other decorators that await something.
 */
class Invocation implements Unit {
  readonly isOpen = false;

  constructor(
    readonly invoker: Invoker,
    readonly instance: object,
    readonly name: string | symbol,
  ) {}
}

/** @param instance or the prototype of its class */
export function runAsInvoked<T>(invoker: Invoker, instance: object, name: string | symbol, call: () => T): T {
  return runInUnit(new Invocation(invoker, instance, name), call);
}

/** Returns undefined if other code has called the method. */
export function invokerOf({ prototype, name }: LockedMethod): Invoker | undefined {
  const call = findUnit(Invocation);
  if (call?.name !== name) return undefined;
  const isOfMethod = call.instance === prototype || Object.prototype.isPrototypeOf.call(prototype, call.instance);
  return isOfMethod ? call.invoker : undefined;
}

/** Whether a `@Timeout` method has started the running code. */
export function isInTimeout(): boolean {
  return findUnit(Invocation)?.invoker === 'timeout';
}

/** Further calls of the invoked method that `work` makes are the application's own. */
export function runOutsideOfInvocation<T>(work: () => T): T {
  return runOutsideOf(findUnit(Invocation), work);
}
