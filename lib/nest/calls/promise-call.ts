import type { LockedCall } from './locked-call.js';

/** Holds the lock until the promise of the method has settled. */
export function callAsPromise(call: LockedCall): Promise<unknown> {
  return call.withLock(async (lock) => call.refuseStream(await call.invokeAsync(lock)));
}
