import { LockOptionsError } from './errors.js';

/** A longer key usually contains a value by mistake. */
export const LONGEST_KEY_BYTES = 512;
const LONGEST_CHARACTER_BYTES = 3;
const MOST_KEYS = 100;
/** A UUID, or an ObjectId of MongoDB. */
const HEXADECIMAL_ID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}|(?<![\da-f])[\da-f]{24}(?![\da-f])/gi;
const SHORTEST_HEXADECIMAL_ID = 24;
const UPPER_CASE_DIGIT = /[A-F]/;

/** A database finds the same row for a UUID or an ObjectId in upper and lower case, so both need the same lock. */
export function withLowerCaseIds(name: string): string {
  if (name.length < SHORTEST_HEXADECIMAL_ID || !UPPER_CASE_DIGIT.test(name)) return name;
  return name.replace(HEXADECIMAL_ID, (id) => id.toLowerCase());
}

/**
 * Returns the keys of one lock without duplicates, sorted, so that every process locks them in the same order. UUIDs and
 * ObjectIds are in lower case.
 * @throws LockOptionsError for an invalid key, and for no keys or more than 100.
 */
export function toKeys(keys: string | readonly string[]): readonly [string, ...string[]] {
  if (typeof keys === 'string') return [withLowerCaseIds(checkKey(keys))];
  if (!Array.isArray(keys)) throw new LockOptionsError('lock key', keys, 'give a string or an array of strings.');
  if (keys.length === 0) throw new LockOptionsError('lock keys', keys, 'the list is empty; give at least one key.');
  const unique = new Set<string>();
  // A list may come from a request, so the check stops at the limit.
  for (const key of keys) {
    unique.add(withLowerCaseIds(checkKey(key)));
    if (unique.size <= MOST_KEYS) continue;
    const remedy =
      `at most ${MOST_KEYS} can be locked together. Work in batches of up to ${MOST_KEYS} keys, each under its own lock. ` +
      'If you need all keys at once, remove duplicates, sort them, and lock each batch inside the `withLock` callback of the previous one.';
    throw new LockOptionsError('lock keys', `list of ${keys.length}`, remedy);
  }
  return [...unique].sort() as [string, ...string[]];
}

/**
 * Returns the keys of the slots of a semaphore: `report`, `report#slot-2`, `report#slot-3`. The first slot has the key
 * itself, so a lock without `slots` counts as one holder.
 */
export function slotKeys(key: string, slots: number): readonly string[] {
  return Array.from({ length: slots }, (_, index) => slotKey(key, index));
}

/** Returns the keys of one slot: one for each spelling of its semaphore. */
export function keysOfSlot(spellings: readonly [string, ...string[]], index: number): readonly [string, ...string[]] {
  return spellings.map((key) => slotKey(key, index)) as [string, ...string[]];
}

function slotKey(key: string, index: number): string {
  return index === 0 ? key : `${key}#slot-${index + 1}`;
}

/** The options with which a key has parallel holders. */
export interface ParallelOptions {
  readonly slots?: number | undefined;
  readonly mode?: 'exclusive' | 'shared' | undefined;
}

/** Returns the option with which a lock has parallel holders, and so no fencing token. Undefined without one. */
export function parallelOption({ slots, mode }: ParallelOptions): string | undefined {
  return slots !== undefined ? '`slots`' : mode === 'shared' ? "`mode: 'shared'`" : undefined;
}

/** @throws LockOptionsError for several keys with an option that allows parallel holders */
export function refuseSeveralKeys(keys: readonly unknown[], { slots, mode }: ParallelOptions): void {
  const remedy = 'it works only with a single key; remove it, or lock one key, and the others in a nested call.';
  if (keys.length === 1) return;
  if (slots !== undefined) throw new LockOptionsError('slots', slots, remedy);
  if (mode === 'shared') throw new LockOptionsError('mode', mode, remedy);
}

/** Returns the key of the semaphore that this slot belongs to. */
export function semaphoreOf(key: string): string {
  return key.replace(/#slot-\d+$/, '');
}

export function isTooLong(key: string): boolean {
  if (key.length > LONGEST_KEY_BYTES) return true;
  return key.length * LONGEST_CHARACTER_BYTES > LONGEST_KEY_BYTES && Buffer.byteLength(key) > LONGEST_KEY_BYTES;
}

/** @throws LockOptionsError unless the name of a piece of work, the option `once`, would also be a valid key */
export function checkWorkName(name: unknown): string {
  return checkKey(name, 'once');
}

function checkKey(key: unknown, what = 'lock key'): string {
  if (typeof key !== 'string') throw new LockOptionsError(what, key, 'give a non-empty string.');
  if (key === '') throw new LockOptionsError(what, key, 'it is empty; give a non-empty string.');
  if (isTooLong(key)) {
    throw new LockOptionsError(what, key, `it is over ${LONGEST_KEY_BYTES} bytes of UTF-8; hash the long part.`);
  }
  // All halves of surrogate pairs have the same bytes in UTF-8, and would be the same lock.
  if (!key.isWellFormed()) {
    const remedy =
      'it is not valid Unicode, because it was cut in the middle of a character such as an emoji; cut it elsewhere.';
    throw new LockOptionsError(what, key, remedy);
  }
  return key;
}

/** Such a namespace needs no escaping in a Redis key pattern, and fits into the 63 bytes of a PostgreSQL table name. */
const NAMESPACE = /^[a-z0-9-]{1,32}$/;
/**
 * Without a namespace, some Redis channels begin with `lock:turn:`. In PostgreSQL, the index of a table is named after
 * the table, with `_pkey`, which could be the table of another namespace.
 */
const RESERVED = /^turn$|(^|-)pkey$/;

/** @throws LockOptionsError for an invalid or reserved namespace */
export function checkNamespace(namespace: unknown): asserts namespace is string {
  if (typeof namespace !== 'string' || !NAMESPACE.test(namespace)) {
    const remedy = "give 1 to 32 lower-case letters, digits and hyphens, such as 'billing'.";
    throw new LockOptionsError('namespace', namespace, remedy);
  }
  if (RESERVED.test(namespace)) {
    throw new LockOptionsError('namespace', namespace, 'the module uses this name itself; give another one.');
  }
}
