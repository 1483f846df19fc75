/**
 * Returns the prototype of a class of Nest, if `instance` belongs to that class or to a subclass. An optional package
 * can't be imported, and a minifier may rename its classes, so this goes by their methods.
 * @param methods are defined by that one class in each supported version. Name enough of them that no class of an
 * application has them all by chance.
 */
export function findNestPrototype<T = object>(instance: object, methods: readonly string[]): T | undefined {
  const prototype = Object.getPrototypeOf(instance) as object | null;
  if (!prototype) return undefined;
  const definesAll = methods.every((name) => Object.hasOwn(prototype, name));
  return findNestPrototype<T>(prototype, methods) ?? (definesAll ? (prototype as T) : undefined);
}
