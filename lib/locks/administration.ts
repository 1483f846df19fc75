import { LockOptionsError } from '../common/errors.js';
import { toKeys, withLowerCaseIds } from '../common/lock-key.js';
import { invalidNumber } from '../common/options.js';
import type { StoreWith } from '../stores/capabilities.js';
import type { KeyQuery } from '../stores/lock-store.js';
import { hasTwoSpellings } from '../stores/support/owner.js';
import type { LockCallContext } from './lock-call-context.js';
import { withoutLoneExactMark } from './completed-work.js';
import { areSpellingsOfOneKey, startOfAllSpellings } from './key-spellings.js';
import { toLockInfo, type LockInfo, type LockPage, type LockQuery } from './lock-info.js';

const KNOWN = ['prefix', 'limit', 'cursor'];
const DEFAULT_LIMIT = 100;
const HIGHEST_LIMIT = 1000;
const LONGEST_PREFIX_BYTES = 512;
const LONGEST_CURSOR = 4096;

export async function releaseByForce(
  context: LockCallContext,
  key: string,
  owner: string | undefined,
  requestedBy: string,
): Promise<boolean> {
  const store = context.capabilities.require('forceRelease');
  const [checkedKey] = toKeys(key);
  // A store could take such a value for no owner, and release any holder.
  if (owner !== undefined && (typeof owner !== 'string' || owner === '')) {
    const remedy = 'give the `owner` that inspect() or list() has returned, or leave it out to release any holder.';
    throw new LockOptionsError('owner', owner, remedy);
  }
  const holder = owner ?? (await store.inspect?.(checkedKey))?.owner;
  if (holder !== undefined) await context.forcedReleases.record(holder, requestedBy);
  if (!(await store.forceRelease(checkedKey, owner))) return false;
  context.warnings.releasedByForce(key, holder, requestedBy);
  // If the store can't list its keys, the other one is free when its holder notices the loss, or after its ttl.
  if (holder && hasTwoSpellings(holder)) await releaseOtherSpelling(store, checkedKey, holder).catch(() => undefined);
  return true;
}

/** Only its template knows how a key is encoded, so this searches the locks of the store. */
async function releaseOtherSpelling(store: StoreWith<'forceRelease'>, key: string, owner: string): Promise<void> {
  const query = { prefix: startOfAllSpellings(key), limit: HIGHEST_LIMIT };
  let page = await store.list?.(query);
  while (page) {
    const other = page.keys.find((each) => each.owner === owner && areSpellingsOfOneKey(key, each.key));
    if (other) return void (await store.forceRelease(other.key, owner));
    page = page.cursor === undefined ? undefined : await store.list?.({ ...query, cursor: page.cursor });
  }
}

export async function inspectLock({ capabilities }: LockCallContext, key: string): Promise<LockInfo> {
  const store = capabilities.require('inspect');
  const [checkedKey] = toKeys(key);
  return toLockInfo(withoutLoneExactMark(checkedKey, await store.inspect(checkedKey)));
}

export async function listLocks({ capabilities }: LockCallContext, query: LockQuery): Promise<LockPage> {
  const { keys, cursor } = await capabilities.require('list').list(toKeyQuery(query));
  const locks = keys.map((state) => toLockInfo(withoutLoneExactMark(state.key, state)));
  return { locks, ...(cursor === undefined ? {} : { cursor }) };
}

/** @throws LockOptionsError naming the option, its value and what is accepted. */
function toKeyQuery(query: LockQuery): KeyQuery {
  if (typeof query !== 'object' || query === null) {
    throw new LockOptionsError('query', query, "give an object such as { prefix: 'job:' }.");
  }
  for (const name of Object.keys(query)) {
    if (!KNOWN.includes(name)) throw new LockOptionsError('query option', name, `known are ${KNOWN.join(', ')}.`);
  }
  const { prefix = '', limit = DEFAULT_LIMIT, cursor } = query;
  if (typeof prefix !== 'string' || Buffer.byteLength(prefix) > LONGEST_PREFIX_BYTES || !prefix.isWellFormed()) {
    throw new LockOptionsError('prefix', prefix, `give valid Unicode text of at most ${LONGEST_PREFIX_BYTES} bytes.`);
  }
  if (!Number.isSafeInteger(limit) || limit < 1 || limit > HIGHEST_LIMIT) {
    throw invalidNumber('limit', limit, `give a whole number from 1 to ${HIGHEST_LIMIT}.`);
  }
  const storedPrefix = withLowerCaseIds(prefix);
  if (cursor === undefined) return { prefix: storedPrefix, limit };
  if (typeof cursor !== 'string' || cursor.length > LONGEST_CURSOR) {
    throw new LockOptionsError('cursor', cursor, 'give the cursor of the previous page.');
  }
  return { prefix: storedPrefix, limit, cursor };
}
