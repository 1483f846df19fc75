import { leaveUndone } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { isResolver } from '../internals/handler-metadata.js';
import { callForRequest } from '../http/http-call.js';
import type { Caller, MethodCall } from './method-call.js';
import { callAsObservable } from './observable-call.js';
import { refuseReturnedHandler } from '../http/returned-handlers.js';

/**
 * Code that waits for the result: a service, a route, a resolver, a gateway or a queue. It gets each refusal as an
 * error, which a filter makes safe before a client sees it. A shutdown serves these calls until Nest stops their source.
 */
export const directCaller: Caller = { call: callDirectly };

/**
 * Holds the lock until the promise or the Observable of the method has ended, or its HTTP response has been sent.
 * @param onSuccess called when the method has ended without an error. Not for HTTP, where the response decides that.
 */
export function callDirectly(call: MethodCall, onSuccess?: (lock: Lock) => void): unknown {
  if (call.method.returnsObservable) return callAsObservable(call, onSuccess);
  if (call.response) return callForRequest(call, call.response);
  return call.withLock(async (lock) => {
    const result = await call.invokeAsync(lock);
    onSuccess?.(lock);
    refuseReturnedHandler(call, result);
    // GraphQL treats a returned error like a thrown one.
    if (result instanceof Error && isResolver(call.handler)) leaveUndone(lock);
    return call.refuseStream(result);
  });
}
