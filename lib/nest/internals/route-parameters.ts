import type { Type } from '@nestjs/common';
import { ROUTE_ARGS_METADATA, RouteParamtypes, type RouteArguments } from './handler-metadata.js';

/** Nest stores here whether the handler declares `@Res({ passthrough: true })`. */
const RESPONSE_PASSTHROUGH_METADATA = '__responsePassthrough__';

/** What the decorators of its parameters say about a route handler. */
export interface RouteParameters {
  /** The position of `@Res()`. */
  readonly responseIndex: number | undefined;
  /** The position of `@Next()`. */
  readonly nextIndex: number | undefined;
  readonly isPassthrough: boolean;
  /** How many arguments Nest passes. */
  readonly count: number;
}

export function readRouteParameters(controller: Type, name: string | symbol): RouteParameters {
  const { parameters, passthrough } = declaredParameters(controller, name);
  const indexOf = (kind: number) => parameters.find(([key]) => key.startsWith(`${kind}:`))?.[1].index;
  return {
    responseIndex: indexOf(RouteParamtypes.RESPONSE),
    nextIndex: indexOf(RouteParamtypes.NEXT),
    isPassthrough: Boolean(passthrough),
    count: Math.max(-1, ...parameters.map(([, { index }]) => index)) + 1,
  };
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
