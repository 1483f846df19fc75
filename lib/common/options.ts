import { LockOptionsError } from './errors.js';

/** One function for each option, which checks it and adds its default. */
export type OptionParsers<Options> = { readonly [Name in keyof Required<Options>]: (value: Options[Name]) => unknown };
export type Parsed<Parsers> = {
  readonly [Name in keyof Parsers]: Parsers[Name] extends (value: never) => infer T ? T : never;
};

/** Returns the checked options that have a parser, and the other ones. */
export function parseOptions<Parsers extends Record<string, (value: never) => unknown>>(
  parsers: Parsers,
  options: object,
): [Parsed<Parsers>, object] {
  const parsed = Object.entries(parsers).map(([name, parse]) => [name, parse(Reflect.get(options, name) as never)]);
  const others = Object.entries(options).filter(([name]) => !Object.hasOwn(parsers, name));
  return [Object.fromEntries(parsed) as Parsed<Parsers>, Object.fromEntries(others)];
}

/** For types whose optional members must be missing instead of undefined. */
export function withoutUndefined<T extends object>(values: T): { [Name in keyof T]?: Exclude<T[Name], undefined> } {
  return Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined)) as never;
}

/** @throws LockOptionsError for a value that is neither undefined nor one of `choices` */
export function checkChoice<T>(option: string, value: T, choices: readonly T[]): T {
  if (value === undefined || choices.includes(value)) return value;
  const shown = choices.map((choice) => (typeof choice === 'string' ? `'${choice}'` : String(choice)));
  throw new LockOptionsError(option, value, `give ${shown.slice(0, -1).join(', ')} or ${shown.at(-1)}.`);
}

const UNSET_VARIABLE =
  'If it comes from an environment variable, check that it is set. Decorators run before ConfigModule loads .env, so start with `node --env-file=.env`.';

/** Returns the error for a numeric option. Text, as from an environment variable, looks like a valid number otherwise. */
export function invalidNumber(option: string, value: unknown, remedy: string): LockOptionsError {
  if (typeof value === 'string') {
    return new LockOptionsError(option, value, `it is text. Convert it with Number(…). You must ${remedy}`);
  }
  return new LockOptionsError(option, value, Number.isNaN(value) ? `${remedy} ${UNSET_VARIABLE}` : remedy);
}

/** The error shows no entry, because after a split at commas, each can be a part of a password. */
export function refuseEmptyEntries(option: string, entries: readonly unknown[]): void {
  const index = entries.findIndex((entry) => typeof entry === 'string' && entry.trim() === '');
  if (index < 0) return;
  const remedy = `entry ${index + 1} is empty. Check that its variable is set, and that the list has no extra comma.`;
  throw new LockOptionsError(option, '…', remedy);
}

/**
 * A name that is ignored can make a process lock other keys than its application.
 * @param advise returns the remedy for a name that belongs elsewhere
 * @throws LockOptionsError unless `options` is an object that has only known names
 */
export function checkNames(
  owner: string,
  options: unknown,
  known: readonly string[],
  advise?: (name: string) => string | undefined,
): void {
  const list = `known are ${known.join(', ')}.`;
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw new LockOptionsError(`options of ${owner}`, options, `give an object; ${list}`);
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new LockOptionsError(`option of ${owner}`, unknown, advise?.(unknown) ?? list);
}

/** @throws LockOptionsError for a value that is neither undefined nor a boolean */
export function checkFlags(flags: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(flags)) {
    if (value !== undefined && typeof value !== 'boolean')
      throw new LockOptionsError(name, value, 'give true or false.');
  }
}
