/*
 * Features wrap the places where Nest's packages call the handlers of the application, because a handler needs no
 * `@WithLock` to call a locked service. If a version lacks such a place, only handlers with `@WithLock` are known.
 */

/** Makes one call of a handler. `name` is a function, because few calls need it. */
export type RunHandler = (name: () => string, args: readonly unknown[], handler: () => unknown) => unknown;

export type Handler = (...args: unknown[]) => unknown;

/** Returns a stand-in for the package, so that the object stays as the application and its tests know it. */
export function withMethod<T extends object>(target: T, name: string, method: Handler): T {
  return new Proxy(target, { get: (_, key) => (key === name ? method : Reflect.get(target, key)) });
}
