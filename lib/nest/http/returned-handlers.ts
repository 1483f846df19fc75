import type { MethodCall } from '../calls/method-call.js';
import { assignedMethodsOf, hasHandlerInterceptor, isReturnedHandler } from './internals/contract-routers.js';
import { isRouteHandler } from './internals/route-parameters.js';
import { decoratedMethod, misuse, type LockedMethod } from '../locked-method.js';

const ONLY_RETURNS_HANDLER =
  'it only returns a handler, which would run after the release of the lock. ' +
  'Put @WithLock on a method of a service, and call that from the handler.';

/** @throws LockOptionsError for a method that implements a route or a router of ts-rest or oRPC. */
export function refuseContractRoute(method: LockedMethod): void {
  const { prototype, name } = method;
  const isRouter = assignedMethodsOf(prototype, name).some(isRouteHandler);
  if (isRouter || hasHandlerInterceptor(decoratedMethod(prototype, name))) throw misuse(method, ONLY_RETURNS_HANDLER);
}

/**
 * Finds the routes that the start has not recognized, as in a minified bundle.
 * @throws LockOptionsError
 */
export function refuseReturnedHandler(call: MethodCall, result: unknown): void {
  if (isReturnedHandler(result)) throw misuse(call.method, ONLY_RETURNS_HANDLER);
}
