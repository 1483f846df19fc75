import { LockOptionsError } from '../common/errors.js';
import type { WithLockOptions } from '../locks/lock.options.js';
import type { Spelled } from './decorators/key-template.js';
import type { MethodSettings } from './decorators/with-lock.options.js';

export type MethodName = string | symbol;

/** A method with `@WithLock`, as the decorator describes it. All instances share this description. */
export interface LockedMethod extends MethodSettings {
  readonly prototype: object;
  readonly name: MethodName;
  /** The method without its lock. */
  readonly original: (...args: unknown[]) => unknown;
  /** The method with its lock, but without the decorators above `@WithLock`. */
  readonly wrapper: object;
  /** Whether the method is declared to return an Observable. Otherwise it returns a promise. */
  readonly returnsObservable: boolean;
  readonly keysOf: (instance: unknown, args: unknown[]) => Spelled<string | readonly string[]>;
  /** Returns the name of the work: the option `once`. */
  readonly workNameOf: ((instance: unknown, args: unknown[]) => Spelled<string>) | undefined;
  /** As the decorator has received it. */
  readonly key: string | readonly string[] | ((...args: never) => unknown);
  /** As the decorator has received it. */
  readonly once: string | ((...args: never) => unknown) | undefined;
  readonly managerProperty: symbol;
  readonly options: Omit<WithLockOptions, 'signal'>;
}

// Stored on the prototype, because another decorator may replace the method and lose its metadata.
const LOCKED_METHODS = Symbol.for('nestjs-fenced-lock: locked methods');

export function addLockedMethod(method: LockedMethod): void {
  const { prototype, name } = method;
  Reflect.defineMetadata(LOCKED_METHODS, new Map([...lockedMethods(prototype), [name, method]]), prototype);
}

/** The methods with `@WithLock` that this prototype declares, without inherited ones. */
export function lockedMethods(prototype: object): ReadonlyMap<MethodName, LockedMethod> {
  return (Reflect.getOwnMetadata(LOCKED_METHODS, prototype) as Map<MethodName, LockedMethod> | undefined) ?? new Map();
}

/** Returns the methods of an instance with `@WithLock`: those of its class first, and then the inherited ones. */
export function lockedMethodsOf(instance: object | null): LockedMethod[] {
  return prototypeChain(instance).flatMap((prototype) => [...lockedMethods(prototype).values()]);
}

/** Returns the prototype of a class and those of its base classes. */
export function prototypeChain(prototype: object | null | undefined): object[] {
  if (!prototype || prototype === Object.prototype) return [];
  return [prototype, ...prototypeChain(Object.getPrototypeOf(prototype) as object | null)];
}

/**
 * Returns a function that decides once for each method, at its first use. The decorator can't, because the decorators
 * above `@WithLock` run after it.
 */
export function oncePerMethod<T>(decide: (method: LockedMethod) => T): (method: LockedMethod) => T {
  const results = new WeakMap<LockedMethod, T>();
  return (method) => results.getOrInsertComputed(method, decide);
}

const WITHOUT_METADATA = Object.freeze({});

/**
 * Returns the method with all its decorators, which may have replaced it. Nest reads metadata from this function, and
 * ignores a method that has become a getter or another value.
 */
export function decoratedMethod(prototype: object, name: MethodName): object {
  const method: unknown = Object.getOwnPropertyDescriptor(prototype, name)?.value;
  return typeof method === 'function' ? method : WITHOUT_METADATA;
}

/** Returns the function that has the metadata of all decorators of the method. */
export function handlerOf({ prototype, name }: LockedMethod): object {
  return decoratedMethod(prototype, name);
}

/** Returns `BillingService.bill`, for messages. */
export function describeMethod(target: object, name: MethodName): string {
  const owner = typeof target === 'function' ? target : target.constructor;
  return `${owner?.name || 'anonymous'}.${String(name)}`;
}

export function misuse(
  { prototype, name }: Pick<LockedMethod, 'prototype' | 'name'>,
  remedy: string,
): LockOptionsError {
  return new LockOptionsError('use of @WithLock on', describeMethod(prototype, name), remedy);
}

/** This doesn't read the method, because a decorator can have replaced it by a getter that changes its object. */
export function isOverridden({ prototype, name }: LockedMethod, classPrototype: object | null): boolean {
  let owner = classPrototype;
  while (owner && !Object.hasOwn(owner, name)) owner = Object.getPrototypeOf(owner) as object | null;
  return owner !== prototype;
}
