/** Recognizes an object of an optional package, whose classes can't be imported. */
export function hasMethods(value: unknown, ...names: string[]): boolean;
export function hasMethods<T>(value: unknown, ...names: (keyof T & string)[]): value is T;
export function hasMethods(value: unknown, ...names: string[]): boolean {
  return names.every((name) => typeof (value as Record<string, unknown> | null | undefined)?.[name] === 'function');
}
