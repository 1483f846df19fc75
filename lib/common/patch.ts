type Method = (...args: any[]) => any;
type MethodOf<T, K extends keyof T> = Extract<T[K], Method>;

/** Runs in place of a method. `call` calls that method, with the same `this` unless it gets another one. */
export type Around<T, K extends keyof T> = (
  this: T,
  call: (...args: Parameters<MethodOf<T, K>>) => ReturnType<MethodOf<T, K>>,
  ...args: Parameters<MethodOf<T, K>>
) => unknown;

/**
 * A replacement can't be removed while a later one wraps it. Its restorer waits here until that one is gone. Otherwise,
 * a pooled connection would keep one more wrapper after each transaction.
 */
const postponedRestorers = new WeakMap<object, () => void>();

/**
 * Replaces a method of another package, and does nothing if `target` lacks it. Returns a function that restores it. The
 * replacement is a Proxy, which keeps the `length` of the method, and the members of a mock.
 */
export function patch<T extends object, K extends keyof T>(target: T, name: K, around: Around<T, K>): () => void {
  const original = target[name] as Method;
  if (typeof original !== 'function') return () => undefined;
  const isOwn = Object.hasOwn(target, name);
  let isActive = true;
  const replacement = new Proxy(original, {
    apply(method, self: T, args: Parameters<MethodOf<T, K>>): unknown {
      function call(this: unknown, ...actual: unknown[]): any {
        // A bundle can lack strict mode, which gives a plain call the global object.
        return Reflect.apply(method, (this ?? globalThis) === globalThis ? self : this, actual);
      }
      return isActive ? around.call(self, call, ...args) : call(...args);
    },
  });
  Reflect.set(target, name, replacement);
  return function restore(): void {
    isActive = false;
    if (target[name] !== replacement) return void postponedRestorers.set(replacement, restore);
    if (isOwn) Reflect.set(target, name, original);
    else Reflect.deleteProperty(target, name);
    postponedRestorers.get(original)?.();
  };
}

/** @param effect what doesn't work, because the package has changed a private member */
export function describeVersion(packageName: string, effect: string): string {
  return `This version of ${packageName} is not supported. ${effect} Update nestjs-fenced-lock, or install an earlier version of that package.`;
}
