import type { Type } from '@nestjs/common';
import { lockParametersOf } from '../decorators/lock-parameter.decorators.js';
import { toEventStreamError } from '../errors/application-filters.js';
import type { Feature } from '../feature.js';
import { hasControllerMethod, type InstanceWrapper } from '../internals/container.js';
import { isServerSentEvents, withOwnMetadata } from '../internals/handler-metadata.js';
import {
  handlerOf,
  isOverridden,
  lockedMethodsOf,
  misuse,
  oncePerMethod,
  type LockedMethod,
  type MethodName,
} from '../locked-method.js';
import { watchInterceptors } from './interceptor-chain.js';
import { patchEventStreams } from './internals/event-streams.js';
import { changeRoutes, type ArgumentFactory } from './internals/locked-routes.js';
import { requirements } from './internals/requirements.js';
import { isRouteHandler, readRouteParameters } from './internals/route-parameters.js';
import { responseArgumentOf } from './response-argument.js';
import { refuseContractRoute } from './returned-handlers.js';
import { callerWithoutRequest, RouteCaller } from './route-caller.js';

const isRoute = oncePerMethod((method) => isRouteHandler(handlerOf(method)));

/** The handlers of HTTP requests. `HttpServer` has their part of the start and the shutdown. */
export const routes: Feature = {
  prepare({ controllers }) {
    for (const { metatype } of controllers.values() as Iterable<InstanceWrapper>) prepareRoutes(metatype as Type);
  },
  checkMethod(method, classPrototype) {
    if (!isOverridden(method, classPrototype)) refuseContractRoute(method);
    if (method.reuse) refuseUnsentResult(method);
  },
  requirements,
  observe(modules) {
    if (hasControllerMethod(modules, isServerSentEvents)) patchEventStreams(toEventStreamError);
  },
  findCaller(method, _, received) {
    const argument = responseArgumentOf(method);
    // A spy of a test can have hidden the route at the first call.
    if (!argument.isLocated && !isRoute(method)) return undefined;
    const { response, args, keyArgs } = argument.takeFrom(received, lockParametersOf(method));
    return response ? new RouteCaller(response, { args, keyArgs }) : callerWithoutRequest({ args, keyArgs });
  },
};

/** @throws LockOptionsError if Nest doesn't send the result of the handler, so that a reused one would reach no client */
function refuseUnsentResult(method: LockedMethod): void {
  if (!readRouteParameters(method.prototype.constructor as Type, method.name).isSentByHandler) return;
  const remedy =
    'with @Res() or @Next(), a reused result would reach no client; move the work with `reuse` to a method that it calls.';
  throw misuse(method, remedy);
}

/** Makes Nest pass the response to route handlers with `@WithLock`. */
function prepareRoutes(controller: Type): void {
  const methods = lockedMethodsOf(controller.prototype as object);
  if (methods.length === 0) return;
  const locked = new Map<MethodName, ArgumentFactory | undefined>();
  for (const method of methods) {
    const { name, wrapper } = method;
    const handler = handlerOf(method);
    if (isOverridden(method, controller.prototype as object)) continue;
    if (!isRouteHandler(handler)) continue;
    const factory = responseArgumentOf(method).locate(controller, name, wrapper);
    // An aspect above the lock only inherits the route. If it caches by its arguments, it would miss with an added one.
    const isBelowAspect = handler !== wrapper && !isRouteHandler(withOwnMetadata(handler));
    locked.set(name, isBelowAspect ? undefined : factory);
  }
  changeRoutes(controller, locked, watchInterceptors);
}
