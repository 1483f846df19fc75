import { currentUnits, findUnit, runInUnit, runInUnits, type Unit } from '../locks/units/unit.js';
import type { LockedMethod } from './locked-method.js';

/** `emit` and `emitAsync` are the methods of the event emitter, and `timeout` is the scheduler for a `@Timeout` method. */
export type Invoker = 'emit' | 'emitAsync' | 'timeout' | 'client' | 'queue';

/** `owner` is an instance, or the prototype of its class. */
type InvokedMethod = { readonly owner: object; readonly name: string | symbol };

/**
 * Says who has called a method of the application, which the method itself can't tell. A unit carries that fact through
 * other decorators that await something.
 */
class Invocation implements Unit {
  readonly isOpen = false;

  constructor(
    readonly invoker: Invoker,
    readonly method: InvokedMethod | undefined,
  ) {}

  /** A listener from `emitter.on()` has no unit of its own that would say this. */
  get isDetached(): boolean {
    return this.invoker === 'emit' && this.method === undefined;
  }
}

/** @param method is undefined for an event, whose listeners the emitter can call later */
export function runAsInvoked<T>(invoker: Invoker, method: InvokedMethod | undefined, call: () => T): T {
  return runInUnit(new Invocation(invoker, method), call);
}

/** Returns undefined if other code has called the method. */
export function invokerOf({ prototype, name }: LockedMethod): Invoker | undefined {
  const { invoker, method } = findUnit(Invocation) ?? {};
  if (method?.name !== name) return undefined;
  return method.owner === prototype || Object.prototype.isPrototypeOf.call(prototype, method.owner)
    ? invoker
    : undefined;
}

/** Returns who has started the running code, for whichever method. */
export function findInvoker(): Invoker | undefined {
  return findUnit(Invocation)?.invoker;
}

/** Further calls of the invoked method that `work` makes are the application's own. */
export function runOutsideOfInvocation<T>(work: () => T): T {
  const others = currentUnits().filter((unit) => !(unit instanceof Invocation));
  return runInUnits(others, work);
}
