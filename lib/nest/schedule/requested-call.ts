import { UseInterceptors, type NestInterceptor } from '@nestjs/common';
import type { MethodCall } from '../calls/method-call.js';
import { invokerOf, runAsInvoked } from '../invocation.js';
import { decoratedMethod, type LockedMethod } from '../locked-method.js';

/*
 * A scheduled method can also be a route, a resolver, a message handler or a queue processor. A client must get its
 * refusal. The application's own calls must not, because an error in a lifecycle hook would stop the start.
 */

const observed = new WeakSet<LockedMethod>();

/** Nest applies interceptors only to the calls that it makes for clients. Must be called before it binds the handlers. */
export function observeRequests(method: LockedMethod): void {
  if (observed.has(method)) return;
  observed.add(method);
  const { prototype, name } = method;
  const interceptor: NestInterceptor = {
    intercept: (_, next) => runAsInvoked('client', { owner: prototype, name }, () => next.handle()),
  };
  UseInterceptors(interceptor)(prototype, name, { value: decoratedMethod(prototype, name) });
}

/** Whether the call of a scheduled method is for a request, a message or the job of a queue. */
export function isRequested(call: MethodCall): boolean {
  // Queues have no interceptors.
  return invokerOf(call.method) === 'client' || call.callers.some((caller) => caller.hasQueueJob?.(call));
}
