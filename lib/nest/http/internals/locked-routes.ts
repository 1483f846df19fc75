import type { NestInterceptor, Type } from '@nestjs/common';
import { RouterExecutionContext } from '@nestjs/core/router/router-execution-context.js';
import { RouteParamtypes } from '../../internals/handler-metadata.js';
import { patchShared } from '../../internals/shared-methods.js';

/** Returns the value of an added argument. `handler` is the function that Nest calls, with all its decorators. */
export type ArgumentFactory = (response: object, handler: object) => unknown;

interface RouteParameter {
  readonly index: number;
  readonly type: number;
  readonly pipes: readonly unknown[];
  readonly extractValue: (request: unknown, response: object) => unknown;
}

/** What the router has read from the decorators of a handler. */
interface RouteDescription {
  readonly argsLength: number;
  readonly getParamsMetadata: (...args: unknown[]) => RouteParameter[];
}

interface InterceptorFinder {
  create(...args: unknown[]): NestInterceptor[];
}

interface Router {
  readonly interceptorsContextCreator?: InterceptorFinder;
  create?: (instance: object, handler: object, name: string, ...further: unknown[]) => unknown;
  getMetadata?: (instance: object, handler: object, name: string, ...further: unknown[]) => RouteDescription;
}

/**
 * The locked routes of a controller by the name of their handler, each with its added argument, if it gets one. A parameter
 * in Nest's metadata would need no patch. But other tools would take the route for one with `@Res()`, and the value of a
 * custom parameter passes through the pipes of the application.
 */
type LockedRoutes = ReadonlyMap<string | symbol, ArgumentFactory | undefined>;

/**
 * Receives the interceptors, from the outermost one inwards, and returns those that Nest must run. A global interceptor
 * would slow down all routes, and need not be the outermost one.
 */
type InterceptorMapper = (interceptors: NestInterceptor[]) => NestInterceptor[];

/** By the prototype of the controller. */
const lockedRoutes = new WeakMap<object, LockedRoutes>();

/** Must be called before Nest creates the routes. All calls must pass the same `mapInterceptors`. */
export function changeRoutes(controller: Type, routes: LockedRoutes, mapInterceptors: InterceptorMapper): void {
  lockedRoutes.set(controller.prototype as object, routes);
  if (routes.size === 0) return;
  patchShared<Router>('getMetadata', (getMetadata, instance, handler, name, ...further) => {
    const route = getMetadata(instance, handler, name, ...further) as RouteDescription;
    const factory = routesOf(instance)?.get(name);
    return factory && isKnown(route) ? withArgument(route, (response) => factory(response, handler)) : route;
  });
  if (!canMapInterceptors()) return;
  patchShared<Router, 'create'>('create', function (create, instance, handler, name, ...further) {
    const router = routesOf(instance)?.has(name) ? withInterceptors(this, mapInterceptors) : this;
    return create.call(router, instance, handler, name, ...further);
  });
}

/** Whether the router of Nest describes a route as this file expects. */
export function canAddRouteArguments(): boolean {
  class Sample {
    handle(): void {}
  }
  const pipesCreator = { setModuleContext: (): void => {} };
  try {
    const sampleRouter = Reflect.construct(RouterExecutionContext, [{}, pipesCreator]) as Required<Router>;
    return isKnown(sampleRouter.getMetadata(new Sample(), () => {}, 'handle'));
  } catch {
    return false;
  }
}

/** Whether the router of Nest finds the interceptors of a route as this file expects. */
export function canMapInterceptors(): boolean {
  const finder = {};
  try {
    const sample = Reflect.construct(RouterExecutionContext, [{}, {}, {}, {}, {}, finder]) as Router;
    return sample.interceptorsContextCreator === finder && typeof sample.create === 'function';
  } catch {
    return false;
  }
}

function routesOf(instance: object | null): LockedRoutes | undefined {
  if (!instance) return undefined;
  return lockedRoutes.get(instance) ?? routesOf(Object.getPrototypeOf(instance) as object | null);
}

/** All routes share the router, so this one gets a derived object. */
function withInterceptors(shared: Router, mapInterceptors: InterceptorMapper): Router {
  const create = (...args: unknown[]): unknown => mapInterceptors(shared.interceptorsContextCreator!.create(...args));
  return Object.create(shared, { interceptorsContextCreator: { value: { create } } }) as Router;
}

function isKnown(route: Partial<RouteDescription> | undefined): boolean {
  return typeof route?.argsLength === 'number' && typeof route.getParamsMetadata === 'function';
}

function withArgument(route: RouteDescription, valueOf: (response: object) => unknown): RouteDescription {
  const added: RouteParameter = {
    index: route.argsLength,
    // Nest applies no pipes to this kind.
    type: RouteParamtypes.RESPONSE,
    pipes: [],
    extractValue: (_, response) => valueOf(response),
  };
  return {
    ...route,
    argsLength: route.argsLength + 1,
    getParamsMetadata: (...args) => [...route.getParamsMetadata(...args), added],
  };
}
