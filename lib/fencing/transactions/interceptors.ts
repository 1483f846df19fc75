import { patch } from '../../common/patch.js';

/** Runs in place of a method. `call` calls the method itself. */
export type Interceptor = (call: (args: any[]) => any, args: any[], self?: any) => unknown;
/** By the name of the method. Names that an object lacks are skipped. */
export type Interceptors = Readonly<Record<PropertyKey, Interceptor>>;

export function forMethods(names: readonly string[], interceptor: Interceptor): Interceptors {
  return Object.fromEntries(names.map((name) => [name, interceptor]));
}

export function before(listener: (...args: any[]) => unknown): Interceptor {
  return (call, args) => {
    listener(...args);
    return call(args);
  };
}

/** Delays a result until `react` has ended, so that the keys are free when the caller learns of its commit. */
export function after<T>(
  result: PromiseLike<T>,
  react: (hasSucceeded: boolean, error?: unknown) => unknown,
): Promise<T> {
  return Promise.resolve(result).then(
    async (value) => {
      await react(true);
      return value;
    },
    async (error: unknown) => {
      await react(false, error);
      throw error;
    },
  );
}

/** For a method that passes a transaction to its callback. The callback gets the result of `replace` instead. */
export function replacingTransaction(replace: (tx: any) => unknown): Interceptor {
  const wrap = (work: (tx: unknown) => unknown): unknown =>
    function (this: unknown, tx: unknown): unknown {
      return work.call(this, replace(tx));
    };
  return (call, args) => call(args.map((each) => (typeof each === 'function' ? wrap(each) : each)));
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

/** Replaces methods of an object that the library passes to the work itself. Returns a function that restores them. */
export function intercept(target: any, interceptors: Interceptors): () => void {
  const restorers = Reflect.ownKeys(interceptors).map((name) =>
    patch(target ?? {}, name, function (call, ...args) {
      return interceptors[name]!((actual) => call(...actual), args, this);
    }),
  );
  return () => restorers.forEach((restore) => restore());
}

const hooked = new WeakSet<object>();

/** Replaces methods for good. Several providers and applications can lead to the same object. */
export function hookOnce(target: object, interceptors: Interceptors): void {
  if (!hooked.has(target)) intercept(target, interceptors);
  hooked.add(target);
}
