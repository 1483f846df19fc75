import type { MethodCall } from './method-call.js';

/** Holds the lock until the promise of the method has settled. */
export function callAsPromise(call: MethodCall): Promise<unknown> {
  return call.withLock(async (lock) => call.refuseStream(await call.invokeAsync(lock)));
}
