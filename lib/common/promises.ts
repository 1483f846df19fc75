import { FailureError } from './failure.js';
import { startPause, type Runtime, type Timers } from './runtime.js';
import { ServerTimeout, type ServerTimeoutOptions } from './server-timeout.js';

/** Returns false if any result is false. Otherwise rejects if any promise has rejected. */
export async function allTrue(promises: readonly Promise<boolean>[]): Promise<boolean> {
  const results = await Promise.allSettled(promises);
  if (results.some((result) => result.status === 'fulfilled' && !result.value)) return false;
  const failed = results.find((result) => result.status === 'rejected');
  if (failed) throw failed.reason;
  return true;
}

/** Returns the results of the promises that resolve. Rejects if there are none. */
export async function anyResults<T>(promises: readonly Promise<T>[]): Promise<T[]> {
  const settled = await Promise.allSettled(promises);
  const results = settled.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
  const failed = settled.find((result) => result.status === 'rejected');
  if (results.length === 0 && failed) throw failed.reason;
  return results;
}

/** Returns the result of a promise, or rejects after `limitMs`, in which a blocked event loop doesn't count. */
export function withTimeout<T>(
  promise: Promise<T>,
  limitMs: number,
  timers: Timers,
  options?: ServerTimeoutOptions,
): Promise<T> {
  const { promise: outcome, resolve, reject } = Promise.withResolvers<T>();
  const timeout = new ServerTimeout(timers, limitMs, () => reject(new FailureError(timeout.explain())), options);
  const settleWith =
    <V>(settle: (value: V) => void) =>
    (value: V): void => {
      timeout.cancel();
      settle(value);
    };
  Promise.resolve(promise).then(settleWith(resolve), settleWith(reject));
  return outcome;
}

/** Resolves after `ms`, or when the signal aborts. In the background, it keeps no process alive and follows fake timers. */
export function pause(runtime: Runtime, ms: number, signal?: AbortSignal, inBackground = false): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      cancel();
      signal?.removeEventListener('abort', end);
      resolve();
    };
    if (signal?.aborted) return resolve();
    const cancel = inBackground ? runtime.timers.start(end, ms) : startPause(runtime, end, ms);
    signal?.addEventListener('abort', end);
  });
}

/** Resolves when the promise has settled, and after `ms` at the latest. Never rejects. */
export function waitAtMost(runtime: Runtime, ms: number, promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const cancel = startPause(runtime, resolve, ms);
    const end = (): void => {
      cancel();
      resolve();
    };
    promise.then(end, end);
  });
}
