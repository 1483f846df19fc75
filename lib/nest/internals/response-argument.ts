import { type Type } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import {
  isRouteHandler,
  receivesAllMessageArguments,
  ROUTE_ARGS_METADATA,
  RouteParamtypes,
  type RouteArguments,
  type RouteParamMetadata,
} from './handler-metadata.js';

import { HttpResponse } from '../calls/http-response.js';

/** Nest stores here whether the handler declares `@Res({ passthrough: true })`. */
const RESPONSE_PASSTHROUGH_METADATA = '__responsePassthrough__';
/** Truthy, as Nest needs it, but different from the `true` of `@Res({ passthrough: true })`. */
const ADDED_PASSTHROUGH = 'added by nestjs-fenced-lock';
const addedParameters = new WeakSet<RouteParamMetadata>();

/**
 * The argument of a route handler that contains the response. Nest passes it only to handlers that declare `@Res()`.
 * For others, this class adds the parameter to Nest's metadata, and removes the argument before the handler is called.
 */
export class ResponseArgument {
  #index: number | undefined;
  #nextIndex: number | undefined;
  #isAdded = false;
  #isSentByHandler = false;

  /** Makes Nest pass the response to this handler. Must be called before Nest creates the routes. */
  addTo(controller: Type, name: string | symbol, handler: object): void {
    if (!isRouteHandler(handler)) return;
    const { parameters, passthrough } = declaredParameters(controller, name);
    // With an additional parameter, Nest would no longer pass all arguments of a message to the method.
    if (parameters.length === 0 && receivesAllMessageArguments(handler, controller, name)) return;
    const ofKind = (kind: number) => parameters.find(([key]) => key.startsWith(`${kind}:`))?.[1];
    const declared = ofKind(RouteParamtypes.RESPONSE);
    this.#isSentByHandler = (declared ?? ofKind(RouteParamtypes.NEXT)) !== undefined && !passthrough;
    this.#nextIndex = ofKind(RouteParamtypes.NEXT)?.index;
    this.#isAdded = !declared;
    this.#index = declared?.index ?? Math.max(-1, ...parameters.map(([, { index }]) => index)) + 1;
    if (declared) return;
    const added = { index: this.#index, data: undefined, pipes: [] };
    addedParameters.add(added);
    const all = Object.fromEntries([...parameters, [`${RouteParamtypes.RESPONSE}:${this.#index}`, added]]);
    // Without `passthrough`, Nest expects the handler to send the response.
    setParameters(controller, name, all, this.#isSentByHandler ? passthrough : ADDED_PASSTHROUGH);
  }

  /** Returns undefined if the call doesn't come from an HTTP request. Removes the argument if it was added. */
  takeFrom(args: unknown[]): HttpResponse | undefined {
    if (this.#index === undefined) return undefined;
    const argument = args[this.#index] as { readonly raw?: unknown } | undefined;
    // Fastify's response has the response of Node.js in `raw`.
    const response = (argument?.raw ?? argument) as ServerResponse | undefined;
    if (typeof response?.writableEnded !== 'boolean' || !response.req) return undefined;
    if (this.#isAdded) args.length = this.#index;
    return new HttpResponse(response, argument?.raw ? argument : undefined, {
      isSentByHandler: this.#isSentByHandler,
      isKnownToHandler: !this.#isAdded,
      nextIndex: this.#nextIndex,
    });
  }
}

/** Removes the parameter that `ResponseArgument` has added to a method, for an override without a lock. */
export function removeInheritedResponse(controller: Type, name: string | symbol): void {
  const { parameters, passthrough } = declaredParameters(controller, name);
  // For Nest, an empty object means that there are decorated parameters.
  setParameters(controller, name, parameters.length > 0 ? Object.fromEntries(parameters) : undefined, passthrough);
}

/** Whether this file understands the metadata of a method that has `@Res({ passthrough: true })` and then `@Next()`. */
export function knowsResponseParameters(controller: Type, name: string): boolean {
  const { parameters, passthrough } = declaredParameters(controller, name);
  const indexOf = (key: string) => parameters.find(([each]) => each === key)?.[1].index;
  return (
    passthrough === true && indexOf(`${RouteParamtypes.RESPONSE}:0`) === 0 && indexOf(`${RouteParamtypes.NEXT}:1`) === 1
  );
}

/** Returns the parameters and the `passthrough` without those that `ResponseArgument` has added. */
function declaredParameters(controller: Type, name: string | symbol) {
  const all = (Reflect.getMetadata(ROUTE_ARGS_METADATA, controller, name) ?? {}) as RouteArguments;
  const passthrough: unknown = Reflect.getMetadata(RESPONSE_PASSTHROUGH_METADATA, controller, name);
  return {
    parameters: Object.entries(all).filter(([, parameter]) => !addedParameters.has(parameter)),
    passthrough: passthrough === ADDED_PASSTHROUGH ? undefined : passthrough,
  };
}

function setParameters(
  controller: Type,
  name: string | symbol,
  parameters: RouteArguments | undefined,
  passthrough: unknown,
): void {
  Reflect.defineMetadata(ROUTE_ARGS_METADATA, parameters, controller, name);
  Reflect.defineMetadata(RESPONSE_PASSTHROUGH_METADATA, passthrough, controller, name);
}
