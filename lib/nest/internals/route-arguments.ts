import type { Type } from '@nestjs/common';
import { RouterExecutionContext } from '@nestjs/core/router/router-execution-context.js';
import { RouteParamtypes } from './handler-metadata.js';
import { patchShared } from './shared-methods.js';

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

interface Router {
  getMetadata?: (instance: object, handler: object, name: string, ...further: unknown[]) => RouteDescription;
}

/** By the prototype of the controller, and the name of the handler. */
const factories = new WeakMap<object, ReadonlyMap<string | symbol, ArgumentFactory>>();

/**
 * Makes Nest pass one more argument to these handlers. Must be called before Nest creates the routes.
 *
 * A parameter in Nest's metadata would need no patch. But other tools would take the route for one with `@Res()`, and the
 * value of a custom parameter passes through the pipes of the application.
 */
export function addRouteArguments(controller: Type, added: ReadonlyMap<string | symbol, ArgumentFactory>): void {
  factories.set(controller.prototype as object, added);
  patchShared<Router>('getMetadata', (getMetadata, instance, handler, name, ...further) => {
    const route = getMetadata(instance, handler, name, ...further);
    const factory = factoriesOf(instance)?.get(name);
    return factory && isKnown(route) ? withArgument(route, (response) => factory(response, handler)) : route;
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

function factoriesOf(instance: object | null): ReadonlyMap<string | symbol, ArgumentFactory> | undefined {
  if (!instance) return undefined;
  return factories.get(instance) ?? factoriesOf(Object.getPrototypeOf(instance) as object | null);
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
