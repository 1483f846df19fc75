import { types } from 'node:util';

/** Whether this is an object that can be inspected without running a trap of a Proxy, also one that it inherits from. */
export function isInspectable(value: unknown): value is object {
  if (!isObject(value) || types.isProxy(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === null || prototype === Object.prototype || isInspectable(prototype);
}

/** Whether an inspectable object has or inherits these methods. It runs no getter. */
export function definesMethods(object: object, names: readonly string[]): boolean {
  return names.every((name) => typeof readValue(object, name) === 'function');
}

/** Returns a property of an inspectable object, or undefined if it has a getter. */
export function readValue(object: object, name: string): unknown {
  if (!(name in object)) return undefined;
  const own = Object.getOwnPropertyDescriptor(object, name);
  return own ? own.value : readValue(Object.getPrototypeOf(object) as object, name);
}

export function isObject(value: unknown): value is object {
  return typeof value === 'function' || (typeof value === 'object' && value !== null);
}

/** An object of another package that throws, such as a revoked Proxy, must not fail a call, or end the process in a timer. */
export function ignoringErrors<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
