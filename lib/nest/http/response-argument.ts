import { type Type } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import type { CallArguments } from '../calls/method-call.js';
import type { LockedMethod } from '../locked-method.js';
import { readRouteParameters, type RouteParameters } from './internals/route-parameters.js';
import type { ArgumentFactory } from './internals/locked-routes.js';
import { HttpResponse } from './http-response.js';
import { isCopiedPlaceholder, Placeholder } from './response-placeholder.js';

/** The arguments of a call, without the placeholder. */
interface RouteArguments extends CallArguments {
  /** Undefined if the call doesn't come from an HTTP request. */
  readonly response: HttpResponse | undefined;
}

/**
 * The argument of a route handler that contains the response. Nest passes it only to handlers that declare `@Res()`.
 * Others get a placeholder as their last argument, because the async context doesn't survive each decorator.
 */
class ResponseArgument {
  /** Undefined unless the method handles a route. */
  #route: RouteParameters | undefined;

  get isLocated(): boolean {
    return this.#route !== undefined;
  }

  /** Reads the parameters of a route handler. Returns a function that creates its placeholder, if it has no `@Res()`. */
  locate(controller: Type, name: string | symbol, wrapper: object): ArgumentFactory | undefined {
    this.#route = readRouteParameters(controller, name);
    if (this.#route.responseIndex !== undefined) return undefined;
    return (response, handler) => new Placeholder(response, handler !== wrapper);
  }

  /** @param reserved the parameters that the lock fills */
  takeFrom(args: unknown[], reserved: readonly { readonly index: number }[] | undefined): RouteArguments {
    const route = this.#route;
    if (!route) return { args, keyArgs: args, response: undefined };
    const { responseIndex, count } = route;
    // A decorator can have moved the placeholder.
    let position = args.findIndex((argument) => argument instanceof Placeholder);
    if (position < 0 && responseIndex === undefined && isCopiedPlaceholder(args[count])) position = count;
    if (position < 0) {
      const response = responseIndex === undefined ? undefined : toResponse(args[responseIndex], route);
      return { args, keyArgs: args, response };
    }
    const keyArgs = args.slice(0, position);
    const remaining = [...keyArgs];
    for (const appended of args.slice(position + 1)) {
      while (reserved?.some(({ index }) => index === remaining.length)) remaining.push(undefined);
      remaining.push(appended);
    }
    const response = toResponse(Placeholder.responseOf(args[position] as Placeholder), route);
    return { args: remaining, keyArgs, response };
  }
}

// Another copy of this package can have prepared the route.
const RESPONSE_ARGUMENT = Symbol.for('nestjs-fenced-lock: response argument');

export function responseArgumentOf(
  method: LockedMethod & { [RESPONSE_ARGUMENT]?: ResponseArgument },
): ResponseArgument {
  return (method[RESPONSE_ARGUMENT] ??= new ResponseArgument());
}

function toResponse(value: unknown, route: RouteParameters): HttpResponse | undefined {
  const argument = value as { readonly raw?: unknown } | undefined;
  // Fastify's response has the response of Node.js in `raw`.
  const response = (argument?.raw ?? argument) as ServerResponse | undefined;
  if (typeof response?.writableEnded !== 'boolean' || !response.req) return undefined;
  return new HttpResponse(response, argument?.raw ? argument : undefined, route);
}
