import type { Type } from '@nestjs/common';
import { ROUTE_ARGS_METADATA, RouteParamtypes, type RouteArguments } from '../../internals/handler-metadata.js';

/** Nest stores here whether the handler declares `@Res({ passthrough: true })`. */
const RESPONSE_PASSTHROUGH_METADATA = '__responsePassthrough__';

/** `@Get`, `@Post` and the like store the HTTP method here. */
const METHOD_METADATA = 'method';

export function isRouteHandler(handler: object): boolean {
  return Reflect.hasMetadata(METHOD_METADATA, handler);
}

/** What the decorators of its parameters say about a route handler. */
export interface RouteParameters {
  /** The position of `@Res()`. */
  readonly responseIndex: number | undefined;
  /** The position of `@Next()`. */
  readonly nextIndex: number | undefined;
  /** Whether the handler sends the response through one of these. Otherwise Nest sends its result. */
  readonly isSentByHandler: boolean;
  /** How many arguments Nest passes. */
  readonly count: number;
}

export function readRouteParameters(controller: Type, name: string | symbol): RouteParameters {
  const parameters = Object.entries(
    (Reflect.getMetadata(ROUTE_ARGS_METADATA, controller, name) ?? {}) as RouteArguments,
  );
  const indexOf = (kind: number) => parameters.find(([key]) => key.startsWith(`${kind}:`))?.[1].index;
  const responseIndex = indexOf(RouteParamtypes.RESPONSE);
  const nextIndex = indexOf(RouteParamtypes.NEXT);
  const isPassthrough = Boolean(Reflect.getMetadata(RESPONSE_PASSTHROUGH_METADATA, controller, name));
  return {
    responseIndex,
    nextIndex,
    isSentByHandler: (responseIndex ?? nextIndex) !== undefined && !isPassthrough,
    count: Math.max(-1, ...parameters.map(([, { index }]) => index)) + 1,
  };
}
