import { type Type } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import { readRouteParameters } from '../internals/route-parameters.js';
import type { ArgumentFactory } from '../internals/locked-routes.js';
import { HttpResponse } from './http-response.js';
import { isCopiedPlaceholder, Placeholder } from './response-placeholder.js';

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
    const { responseIndex, nextIndex, isPassthrough, count } = readRouteParameters(controller, name);
    this.#isSentByHandler = (responseIndex ?? nextIndex) !== undefined && !isPassthrough;
    this.#nextIndex = nextIndex;
    this.#isAdded = responseIndex === undefined;
    this.#index = responseIndex ?? count;
    if (!this.#isAdded) return undefined;
    return (response, handler) => new Placeholder(response, handler !== wrapper);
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
