import { isInspectable } from '../../../common/passive-reading.js';

/* With ts-rest and oRPC, a method of a controller only returns a handler, which an interceptor calls later. */

const INTERCEPTORS_METADATA = '__interceptors__';
const HANDLER_INTERCEPTORS = new Set<unknown>(['TsRestHandlerInterceptor', 'ImplementInterceptor']);
/** A procedure of oRPC has this property. */
const ORPC_PROCEDURE = '~orpc';

/** Whether the method has `@TsRestHandler` or `@Implement` for one route. */
export function hasHandlerInterceptor(handler: object): boolean {
  const interceptors = (Reflect.getMetadata(INTERCEPTORS_METADATA, handler) ?? []) as readonly unknown[];
  return interceptors.some((each) => typeof each === 'function' && HANDLER_INTERCEPTORS.has(each.name));
}

/** For a whole router, these decorators assign a method for each route. It is enumerable, unlike the methods of a class. */
export function assignedMethodsOf(prototype: object, name: string | symbol): object[] {
  return Object.entries(Object.getOwnPropertyDescriptors(prototype))
    .filter(([key, { enumerable }]) => enumerable && key.startsWith(`${String(name)}_`))
    .flatMap(([, { value }]) => (typeof value === 'function' ? [value as object] : []));
}

/** A deep mock can be a function too, but it is a Proxy. */
export function isReturnedHandler(result: unknown): boolean {
  return isInspectable(result) && (typeof result === 'function' || Object.hasOwn(result, ORPC_PROCEDURE));
}
