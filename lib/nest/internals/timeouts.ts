import { AsyncVariable } from '../../common/async-variable.js';
import type { LockedMethod } from '../locked-method.js';

/** The call of a `@Timeout` method by the scheduler. Unlike other scheduled calls, it has no tick. */
interface TimeoutCall {
  readonly instance: object;
  readonly name: string;
}

const currentTimeout = new AsyncVariable<TimeoutCall>();

/** The async context carries the fact through other decorators that await something. */
export function runAsTimeout<T>(call: TimeoutCall, code: () => T): T {
  return currentTimeout.run(call, code);
}

/** Whether the scheduler has started the running code to call this `@Timeout` method. */
export function isTimeoutOf({ prototype, name }: LockedMethod): boolean {
  const call = currentTimeout.getStore();
  return call?.name === name && Object.prototype.isPrototypeOf.call(prototype, call.instance);
}
