/** Runs in place of a method. `call` calls the method itself. */
export type Interceptor = (call: (args: any[]) => any, args: any[]) => unknown;
/** By the name of the method. Names that an object lacks are skipped. */
export type Interceptors = Readonly<Record<PropertyKey, Interceptor>>;

export function forMethods(names: readonly string[], interceptor: Interceptor): Interceptors {
  return Object.fromEntries(names.map((name) => [name, interceptor]));
}

/**
 * Returns a handle of an object that outlives the transaction, such as a pooled connection. The object stays as it is.
 * @param getters replace properties of the object
 */
export function createHandle<T extends object>(
  target: T,
  interceptors: Interceptors,
  getters: Readonly<Record<string, () => unknown>> = {},
): T {
  const handle: T = new Proxy(target, {
    get(_target, name): unknown {
      if (Object.hasOwn(getters, name)) return getters[name as string]!();
      const value: unknown = Reflect.get(target, name);
      if (typeof value !== 'function' || name === 'constructor') return value;
      return new Proxy(value, {
        apply(method, _self, args): unknown {
          // Private fields and native methods need the object itself.
          const call = (actual: unknown[]): unknown => Reflect.apply(method, target, actual);
          const result = Object.hasOwn(interceptors, name) ? interceptors[name as string]!(call, args) : call(args);
          return result === target ? handle : result;
        },
      });
    },
    set: (_target, name, value) => Reflect.set(target, name, value),
  });
  return handle;
}

/**
 * A replacement can't be removed while a later one wraps it. Its restorer waits here until that one is gone. Otherwise,
 * a pooled connection would keep one more wrapper after each transaction.
 */
const postponedRestorers = new WeakMap<object, () => void>();

/** Replaces methods of an object that the library passes to the work itself. Returns a function that restores them. */
export function intercept(target: any, interceptors: Interceptors): () => void {
  let isActive = true;
  const names = Reflect.ownKeys(interceptors).filter((name) => typeof target?.[name] === 'function');
  const restorers = names.map((name) => {
    const original = target[name];
    const isOwn = Object.hasOwn(target, name);
    // A proxy keeps the properties of the method, such as those of a mock.
    const replacement = new Proxy(original, {
      apply(method, self, args): unknown {
        const call = (actual: unknown[]): unknown => Reflect.apply(method, self, actual);
        return isActive ? interceptors[name]!(call, args) : call(args);
      },
    });
    Reflect.set(target, name, replacement);
    return function restore(): void {
      // The watch of this transaction, or another transaction on its connection, may have replaced the method again.
      if (target[name] !== replacement) return void postponedRestorers.set(replacement, restore);
      if (isOwn) Reflect.set(target, name, original);
      else Reflect.deleteProperty(target, name);
      postponedRestorers.get(original)?.();
    };
  });
  return () => {
    isActive = false;
    for (const restore of restorers) restore();
  };
}
