import type { Type } from '@nestjs/common';
import { providedValues, type NestModule } from './internals/container.js';
import { lockedMethodsOf, type LockedMethod } from './locked-method.js';

/** A locked method, and the prototype of the provided class that declares or inherits it. */
export interface ProvidedMethod {
  readonly classPrototype: object;
  readonly method: LockedMethod;
}

/** Returns the locked methods of the classes and the values that these modules provide. */
export function providedMethods(modules: readonly NestModule[]): ProvidedMethod[] {
  const ofClasses = [...classesOf(modules)].map(({ prototype }) => prototype as object | undefined);
  const ofValues = providedValues(modules).map((value) =>
    typeof value === 'object' && value ? Reflect.getPrototypeOf(value) : null,
  );
  return [...new Set([...ofClasses, ...ofValues])].flatMap((classPrototype) => {
    if (!classPrototype) return [];
    // A method that declares its lock again replaces the inherited one.
    const all = lockedMethodsOf(classPrototype);
    const inUse = all.filter((method) => method === all.find(({ name }) => name === method.name));
    return inUse.map((method) => ({ classPrototype, method }));
  });
}

/** Returns the locked methods of the classes of these modules that use this manager. */
export function methodsOf(modules: Iterable<NestModule>, manager: string | undefined): LockedMethod[] {
  return allMethodsOf(modules).filter((method) => method.manager === manager);
}

export function allMethodsOf(modules: Iterable<NestModule>): LockedMethod[] {
  return [...classesOf(modules)].flatMap(({ prototype }) => lockedMethodsOf(prototype as object));
}

export function classesOf(modules: Iterable<NestModule>): Set<Type> {
  const members = [...modules].flatMap((module) => [...module.providers.values(), ...module.controllers.values()]);
  const classes = members.filter(({ metatype, isNotMetatype }) => metatype && !isNotMetatype);
  return new Set(classes.map(({ metatype }) => metatype as Type));
}
