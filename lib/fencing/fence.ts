import { LockOptionsError, StaleTokenError } from '../common/errors.js';
import { withLowerCaseIds } from '../common/lock-key.js';
import { HeldLock } from '../locks/holding/held-lock.js';
import { ReentrantLock } from '../locks/holding/reentrancy.js';
import { Lock } from '../locks/lock.js';
import { findScope } from '../locks/units/lock-scope.js';

/** Identifies a guarded write: the resource that it changes, and the fencing token of its lock. */
export interface ResourceAndToken {
  /**
   * The name of the protected resource, such as `'invoice:42'`, or several names. All code that writes to the resource
   * must use the same name, and a lock on the same key, because tokens of different keys can't be compared.
   */
  readonly resource: string | readonly string[];
  /**
   * The `lock.fencingToken`, or the value that `@FencingToken()` injects into an optional parameter. If it is undefined
   * at run time, the write throws a `LockOptionsError`.
   */
  readonly token: number | undefined;
}

/** What a guarded write reads from a `Lock`. Its keys are the resources. */
export interface FencingLock {
  readonly keys: readonly string[];
  readonly fencingToken: number;
}

/** For a guarded write whose data name the resource themselves. */
export type LockOrToken = FencingLock | { readonly token: number | undefined } | undefined;

/** Options of `fencedTransaction`, `claimFence` and `fencingSchemaSql`. */
export interface FenceOptions {
  /**
   * The schema that has the table `fencing_tokens`, or on MySQL, the database. Default: the one that the connection
   * finds. If PostgreSQL finds none on its `search_path`, the schema that the ORM is configured with.
   */
  readonly schema?: string | undefined;
}

/** A checked fence. */
export interface Claim {
  /**
   * Sorted, because transactions that claim them in different orders could deadlock. Their former spellings follow, so
   * that the tokens stored under those still count, and a holder that still uses them is refused.
   */
  readonly resources: readonly string[];
  readonly token: number;
  readonly schema: string | undefined;
  /** Undefined if the caller has given only a token. */
  readonly lock: Lock | undefined;
  /** The lock behind that handle or token. Undefined for a bare token outside of the work of its lock. */
  readonly heldLock: HeldLock | undefined;
}

export function toClaim(fence: FencingLock | ResourceAndToken | undefined, options?: FenceOptions): Claim {
  const token = tokenOf(
    fence,
    "`{ resource, token }`, where `resource` names the protected data, such as 'invoice:42'",
  );
  const given = toResources(isLock(fence) ? fence.keys : fence!.resource);
  const lock = fence instanceof Lock ? fence : undefined;
  const heldLock = heldLockOf(lock, token);
  const former = (lock && heldLock?.formerKeys) ?? given;
  const resources = [...new Set([...given.map(withLowerCaseIds).sort(), ...former])];
  return { resources, token, schema: options?.schema, lock, heldLock };
}

/** A bare token, as `@FencingToken()` injects it, has a known lock only in the async context of that lock. */
function heldLockOf(lock: Lock | undefined, token: number): HeldLock | undefined {
  if (lock instanceof ReentrantLock) return lock.outer.unwrap();
  if (lock instanceof HeldLock) return lock.unwrap();
  return findScope((scope) => scope.lock.token === token)?.lock;
}

const UNIT_TEST_ADVICE =
  "In a unit test, don't mock the lock or its manager: wrap the service with `withLocks()` from " +
  'nestjs-fenced-lock/testing, or give it a `new LockManager(new MemoryStore())`.';

/**
 * @param tokenForm how the calling function accepts a token, for the message
 * @throws LockOptionsError if there is no lock or no token. A lock with parallel holders throws it itself.
 */
export function tokenOf(fence: LockOrToken, tokenForm = '`{ token }`'): number {
  if (typeof fence === 'number') {
    const remedy = `this is a bare token. Give ${tokenForm}, or give the lock that \`@CurrentLock()\` injects.`;
    throw new LockOptionsError('lock', fence, remedy);
  }
  if (typeof fence !== 'object' || fence === null || !(isLock(fence) || 'token' in fence)) {
    const remedy =
      'give the lock that `@CurrentLock()` injects in a `@WithLock` method, or that `withLock()` or `acquire()` provides.';
    throw new LockOptionsError('lock', fence, `${remedy} ${UNIT_TEST_ADVICE}`);
  }
  const token = isLock(fence) ? fence.fencingToken : fence.token;
  if (token !== undefined && Number.isSafeInteger(token) && token > 0) return token;
  const remedy = 'give `lock.fencingToken` or what `@FencingToken()` injects: a positive whole number, as a number.';
  throw new LockOptionsError('token', token, token === undefined ? `${remedy} ${UNIT_TEST_ADVICE}` : remedy);
}

function isLock(fence: object | undefined): fence is FencingLock {
  return fence !== undefined && 'fencingToken' in fence && !('resource' in fence);
}

function toResources(resource: ResourceAndToken['resource']): readonly string[] {
  const resources = [resource].flat();
  if (resources.length === 0) {
    throw new LockOptionsError('resource', resource, 'the list is empty; name at least one resource.');
  }
  for (const name of resources) {
    if (typeof name === 'string' && name !== '') continue;
    throw new LockOptionsError('resource', name, "name what the token protects, such as 'invoice:42'.");
  }
  return resources.sort();
}

export const MOCK_ADVICE = 'In a unit test, pass the mock to `mockFences()` from nestjs-fenced-lock/testing.';

/** The table or collection with the latest token of each resource. */
export const TABLE = 'fencing_tokens';

/**
 * Whether the database has stored this token. Libraries return it as text, a number or a BigInt.
 * @param place where the token is stored, for the advice to delete a token from the future
 * @throws StaleTokenError if it has a higher one.
 */
export function isClaimed(stored: unknown, resource: string, token: number, place: string): boolean {
  const latest = Number(String(stored));
  if (latest > token) throw new StaleTokenError(resource, token, { token: latest, place });
  return String(stored) === String(token);
}
