import { leaveUndone } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { isResolver } from '../internals/handler-metadata.js';
import type { MethodCall } from './method-call.js';
import { callAsObservable } from './observable-call.js';

/**
 * For code that waits for the result: a service, a route, a resolver, a gateway or a queue. It gets each refusal as an
 * error, which a filter makes safe before a client sees it. A shutdown serves these calls until Nest stops their source.
 *
 * Holds the lock until the promise or the Observable of the method has ended, unless a caller has its own rule.
 * @param onSuccess called when the method has ended without an error. Not for HTTP, where the response decides that.
 */
export function callDirectly(call: MethodCall, onSuccess?: (lock: Lock) => void): unknown {
  const holder = call.callers.find((caller) => caller.holdLock !== undefined);
  if (holder) return holder.holdLock!(call, onSuccess);
  if (call.method.returnsObservable) return callAsObservable(call, onSuccess);
  return call.withLock(async (lock) => {
    const result = await call.invokeAsync(lock);
    onSuccess?.(lock);
    // GraphQL treats a returned error like a thrown one.
    if (result instanceof Error && isResolver(call.handler)) leaveUndone(lock);
    call.checkResult(result);
    return result;
  });
}
