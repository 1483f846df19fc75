import { LockOptionsError } from '../../common/errors.js';
import type { Capabilities } from '../capabilities.js';
import type { FailoverState, KeyPage, KeyQuery, LockState } from '../lock-store.js';
import type { FailoverCoordinator } from './failover-coordinator.js';
import type { MinHolds } from './min-holds.js';

/** The store of a listing, and the cursor of that store. */
const CURSOR = /^([pr])(.*)$/s;

/** Inspects, lists and releases the locks of any instance, on the stores that have them in the present failover state. */
export class FailoverAdministration {
  constructor(
    private readonly redis: Capabilities,
    private readonly postgres: Capabilities,
    private readonly coordinator: FailoverCoordinator,
    private readonly minHolds: MinHolds,
  ) {}

  async inspect(key: string): Promise<LockState> {
    const state = await this.#state(key);
    if (!this.#asksPostgres(state, key)) return this.redis.require('inspect').inspect(key);
    const onPostgres = await this.postgres.require('inspect').inspect(key);
    return asksRedis(state) && !onPostgres.locked ? this.redis.require('inspect').inspect(key) : onPostgres;
  }

  /**
   * Lists the keys of the store that decides. If both do, these are the keys on PostgreSQL, and then those that only
   * Redis has. After a change of state, the other store is listed from its beginning.
   */
  async list({ cursor, ...query }: KeyQuery): Promise<KeyPage> {
    const state = await this.#state(query.prefix);
    const usesPostgres = this.#asksPostgres(state);
    const usesRedis = asksRedis(state);
    const [, store, storeCursor = ''] = cursor === undefined ? [] : parseCursor(cursor);
    const continued = storeCursor === '' ? query : { ...query, cursor: storeCursor };
    if (usesPostgres && !(store === 'r' && usesRedis)) {
      const page = await this.postgres.require('list').list(store === 'p' ? continued : query);
      const keys = page.keys.filter(({ key }) => this.#asksPostgres(state, key));
      if (page.cursor !== undefined) return { keys, cursor: `p${page.cursor}` };
      return usesRedis ? { keys, cursor: 'r' } : { keys };
    }
    const page = await this.redis.require('list').list(store === 'r' ? continued : query);
    const next = page.cursor === undefined ? {} : { cursor: `r${page.cursor}` };
    const isOnPostgres = async (key: string): Promise<boolean> =>
      this.#asksPostgres(state, key) && (await this.postgres.require('inspect').inspect(key)).locked;
    const isListed = await Promise.all(page.keys.map(({ key }) => isOnPostgres(key)));
    return { keys: page.keys.filter((_, index) => !isListed[index]), ...next };
  }

  async forceRelease(key: string, owner?: string): Promise<boolean> {
    const state = await this.#state(key);
    const outcomes = await Promise.allSettled([
      state === 'POSTGRES' ? Promise.resolve(false) : this.#forceReleaseOnRedis(key, owner),
      this.#asksPostgres(state, key)
        ? this.postgres.require('forceRelease').forceRelease(key, owner)
        : Promise.resolve(false),
    ]);
    const failed = outcomes.find((outcome) => outcome.status === 'rejected');
    if (failed) throw failed.reason;
    const [onRedis, onPostgres] = outcomes.map((outcome) => outcome.status === 'fulfilled' && outcome.value);
    // The key of a stopped instance has another owner on each store.
    if (state === 'REDIS' && onPostgres && !onRedis) await endMinHold(this.redis, key);
    if (state === 'REDIS' && onRedis && !onPostgres) await endMinHold(this.postgres, key).catch(() => undefined); // it expires
    return onRedis === true || onPostgres === true;
  }

  /** Whether PostgreSQL decides about this key, or without one, about any key. */
  #asksPostgres(state: FailoverState, key?: string): boolean {
    return state !== 'REDIS' || (!this.coordinator.lease.ignoresLease && this.minHolds.mayRedisLack(key));
  }

  async #forceReleaseOnRedis(key: string, owner: string | undefined): Promise<boolean> {
    if (owner === undefined) return this.redis.require('forceRelease').forceRelease(key);
    // The owner id of a lock that returned from PostgreSQL is longer on Redis: see `#takeOnRedis` of the store.
    const { owner: redisOwner } = await this.redis.require('inspect').inspect(key);
    return this.redis
      .require('forceRelease')
      .forceRelease(key, redisOwner?.startsWith(`${owner}/`) ? redisOwner : owner);
  }

  async #state(key: string): Promise<FailoverState> {
    return this.coordinator.lease.record?.state ?? this.coordinator.readState(key);
  }
}

function asksRedis(state: FailoverState): boolean {
  return state === 'REDIS' || state === 'DRAINING';
}

async function endMinHold(store: Capabilities, key: string): Promise<void> {
  const { released, owner } = await store.require('inspect').inspect(key);
  if (released) await store.require('forceRelease').forceRelease(key, owner);
}

function parseCursor(cursor: string): RegExpExecArray {
  const parts = CURSOR.exec(cursor);
  if (!parts) throw new LockOptionsError('cursor', cursor, 'give the cursor of the previous page.');
  return parts;
}
