import { LockOptionsError, StaleTokenError } from '../common/errors.js';

/** Identifies a guarded write: the resource that it changes, and the fencing token of its lock. */
export interface Fence {
  /**
   * The name of the protected resource, such as `'invoice:42'`, or several names. All code that writes to the resource
   * must use the same name, and a lock on the same key, because tokens of different keys can't be compared.
   */
  readonly resource: string | readonly string[];
  /** The `lock.fencingToken`, or the value that `@FencingToken()` injects. */
  readonly token: number;
}

/** Returns the resources sorted, because transactions that claim them in different orders could deadlock. */
export function toResources(resource: Fence['resource']): readonly string[] {
  const resources: readonly unknown[] = Array.isArray(resource) ? resource : [resource];
  if (resources.length === 0) {
    throw new LockOptionsError('resource', resource, 'the list is empty; name at least one resource.');
  }
  for (const name of resources) {
    if (typeof name === 'string' && name !== '') continue;
    throw new LockOptionsError('resource', name, "name what the token protects, such as 'invoice:42'.");
  }
  return [...new Set(resources as readonly string[])].sort();
}

export function checkToken(token: number): void {
  if (Number.isSafeInteger(token) && token > 0) return;
  const remedy = 'give `lock.fencingToken` or what `@FencingToken()` injects: a positive whole number, as a number.';
  throw new LockOptionsError('token', token, remedy);
}

/** The table or collection with the latest token of each resource. */
export const TABLE = 'fencing_tokens';

/**
 * Whether the database has stored this token. Libraries return it as text, a number or a BigInt.
 * @throws StaleTokenError if it has a higher one.
 */
export function isClaimed(stored: unknown, resource: string, token: number): boolean {
  if (Number(String(stored)) > token) throw new StaleTokenError(resource, token);
  return String(stored) === String(token);
}

export function hasMethods(value: unknown, ...names: string[]): boolean {
  return names.every((name) => typeof (value as Record<string, unknown> | undefined)?.[name] === 'function');
}
