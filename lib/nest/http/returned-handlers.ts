import { OncePerMethod } from '../../common/once-per-method.js';
import { isRouteHandler, ORPC_PROCEDURE } from '../internals/handler-metadata.js';
import { describeMethod, type LockedMethod } from '../locked-method.js';
import { logger } from '../call-logger.js';
import type { MethodCall } from '../calls/method-call.js';

/* With ts-rest and oRPC, a method of a controller only returns a handler, which an interceptor calls later. */

const warnings = new OncePerMethod(logger);

/** Warns of a method that implements one route. A service can return a function for other reasons. */
export function warnOfReturnedHandler(call: MethodCall, result: unknown): void {
  const isHandler =
    typeof result === 'function' ||
    (typeof result === 'object' && result !== null && Object.hasOwn(result, ORPC_PROCEDURE));
  if (isHandler && isRouteHandler(call.handler)) warn(call.method);
}

/**
 * Warns of a method that implements a whole router. Its decorator assigns a further method for each route, which is
 * enumerable, unlike the methods of a class. A call wouldn't show that, because these routes can bypass the lock.
 */
export function warnOfReturnedRouter(method: LockedMethod): void {
  const { prototype, name } = method;
  const isItsRoute = ([key, { enumerable, value }]: [string, PropertyDescriptor]): boolean =>
    enumerable === true && key.startsWith(`${String(name)}_`) && typeof value === 'function' && isRouteHandler(value);
  if (Object.entries(Object.getOwnPropertyDescriptors(prototype)).some(isItsRoute)) warn(method);
}

function warn(method: LockedMethod): void {
  warnings.warn(
    method,
    `${describeMethod(method.prototype, method.name)} returns a handler, which runs without the lock of that method. ` +
      'To protect its work, put @WithLock on a method of a service, and call that from the handler.',
  );
}
