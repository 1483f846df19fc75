import { type Type } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import { ROUTE_ARGS_METADATA, RouteParamtypes, type RouteArguments } from './handler-metadata.js';
import { isCopiedPlaceholder, Placeholder } from './response-placeholder.js';
import type { ArgumentFactory } from './route-arguments.js';

import { HttpResponse } from '../calls/http-response.js';

/** Nest stores here whether the handler declares `@Res({ passthrough: true })`. */
const RESPONSE_PASSTHROUGH_METADATA = '__responsePassthrough__';

/** The arguments of a call, without the placeholder. */
export interface CallArguments {
  readonly args: unknown[];
  /** For the key and `once`. They lack those that a decorator has appended, which may differ in each call. */
  readonly keyArgs: unknown[];
  /** Undefined if the call doesn't come from an HTTP request. */
  readonly response: HttpResponse | undefined;
}

/**
 * The argument of a route handler that contains the response. Nest passes it only to handlers that declare `@Res()`.
 * Others get a placeholder as their last argument, because the async context doesn't survive each decorator.
 */
export class ResponseArgument {
  #index: number | undefined;
  #nextIndex: number | undefined;
  #isAdded = false;
  #isSentByHandler = false;

  /** Reads the parameters of a route handler. Returns a function that creates its placeholder, if it has no `@Res()`. */
  locate(controller: Type, name: string | symbol, wrapper: object): ArgumentFactory | undefined {
    const { parameters, passthrough } = declaredParameters(controller, name);
    const ofKind = (kind: number) => parameters.find(([key]) => key.startsWith(`${kind}:`))?.[1];
    const declared = ofKind(RouteParamtypes.RESPONSE);
    this.#isSentByHandler = (declared ?? ofKind(RouteParamtypes.NEXT)) !== undefined && !passthrough;
    this.#nextIndex = ofKind(RouteParamtypes.NEXT)?.index;
    this.#isAdded = !declared;
    this.#index = declared?.index ?? Math.max(-1, ...parameters.map(([, { index }]) => index)) + 1;
    return declared ? undefined : (response, handler) => new Placeholder(response, handler !== wrapper);
  }

  /** @param reserved the parameters that the lock fills */
  takeFrom(args: unknown[], reserved: readonly { readonly index: number }[] | undefined): CallArguments {
    if (this.#index === undefined) return { args, keyArgs: args, response: undefined };
    // A decorator can have moved the placeholder.
    let position = args.findIndex((argument) => argument instanceof Placeholder);
    if (position < 0 && this.#isAdded && isCopiedPlaceholder(args[this.#index])) position = this.#index;
    if (position < 0) {
      return { args, keyArgs: args, response: this.#isAdded ? undefined : this.#toResponse(args[this.#index]) };
    }
    const keyArgs = args.slice(0, position);
    const remaining = [...keyArgs];
    for (const appended of args.slice(position + 1)) {
      while (reserved?.some(({ index }) => index === remaining.length)) remaining.push(undefined);
      remaining.push(appended);
    }
    return {
      args: remaining,
      keyArgs,
      response: this.#toResponse(Placeholder.responseOf(args[position] as Placeholder)),
    };
  }

  #toResponse(value: unknown): HttpResponse | undefined {
    const argument = value as { readonly raw?: unknown } | undefined;
    // Fastify's response has the response of Node.js in `raw`.
    const response = (argument?.raw ?? argument) as ServerResponse | undefined;
    if (typeof response?.writableEnded !== 'boolean' || !response.req) return undefined;
    return new HttpResponse(response, argument?.raw ? argument : undefined, {
      isSentByHandler: this.#isSentByHandler,
      isKnownToHandler: !this.#isAdded,
      nextIndex: this.#nextIndex,
    });
  }
}

/** Whether this file understands the metadata of a method that has `@Res({ passthrough: true })` and then `@Next()`. */
export function knowsResponseParameters(controller: Type, name: string): boolean {
  const { parameters, passthrough } = declaredParameters(controller, name);
  const indexOf = (key: string) => parameters.find(([each]) => each === key)?.[1].index;
  return (
    passthrough === true && indexOf(`${RouteParamtypes.RESPONSE}:0`) === 0 && indexOf(`${RouteParamtypes.NEXT}:1`) === 1
  );
}

function declaredParameters(controller: Type, name: string | symbol) {
  const all = (Reflect.getMetadata(ROUTE_ARGS_METADATA, controller, name) ?? {}) as RouteArguments;
  const passthrough: unknown = Reflect.getMetadata(RESPONSE_PASSTHROUGH_METADATA, controller, name);
  return { parameters: Object.entries(all), passthrough };
}
