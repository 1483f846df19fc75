import { LockOptionsError } from '../../common/errors.js';
import type { Capabilities } from '../capabilities.js';
import type { FailoverState, KeyPage, KeyQuery, LockState } from '../lock-store.js';
import type { FailoverCoordinator } from './failover-coordinator.js';

/** The store of a listing, and the cursor of that store. */
const CURSOR = /^([pr])(.*)$/s;

/** Inspects, lists and releases the locks of any instance, on the stores that have them in the present failover state. */
export class FailoverAdministration {
  constructor(
    private readonly redis: Capabilities,
    private readonly postgres: Capabilities,
    private readonly coordinator: FailoverCoordinator,
  ) {}

  async inspect(key: string): Promise<LockState> {
    const state = await this.#state(key);
    if (state === 'REDIS') return this.redis.require('inspect').inspect(key);
    const onPostgres = await this.postgres.require('inspect').inspect(key);
    return state === 'DRAINING' && !onPostgres.locked ? this.redis.require('inspect').inspect(key) : onPostgres;
  }

  /**
   * Lists the keys of the store that decides. In DRAINING, these are the keys on PostgreSQL, and then those that only
   * Redis has. After a change of state, the other store is listed from its beginning.
   */
  async list({ cursor, ...query }: KeyQuery): Promise<KeyPage> {
    const state = await this.#state(query.prefix);
    const usesPostgres = state !== 'REDIS';
    const usesRedis = state === 'REDIS' || state === 'DRAINING';
    const [, store, storeCursor = ''] = cursor === undefined ? [] : parseCursor(cursor);
    const continued = storeCursor === '' ? query : { ...query, cursor: storeCursor };
    if (usesPostgres && !(store === 'r' && usesRedis)) {
      const page = await this.postgres.require('list').list(store === 'p' ? continued : query);
      if (page.cursor !== undefined) return { keys: page.keys, cursor: `p${page.cursor}` };
      return usesRedis ? { keys: page.keys, cursor: 'r' } : page;
    }
    const page = await this.redis.require('list').list(store === 'r' ? continued : query);
    const next = page.cursor === undefined ? {} : { cursor: `r${page.cursor}` };
    if (!usesPostgres) return { keys: page.keys, ...next };
    const onPostgres = await Promise.all(page.keys.map(({ key }) => this.postgres.require('inspect').inspect(key)));
    return { keys: page.keys.filter((_, index) => !onPostgres[index]!.locked), ...next };
  }

  async forceRelease(key: string, owner?: string): Promise<boolean> {
    const state = await this.#state(key);
    if (state === 'REDIS' && this.coordinator.guard.keptKeys.mayBeForgotten(key)) {
      // The key has another owner on each store, and the caller knows the one on Redis.
      const isReleased = await this.#forceReleaseOnRedis(key, owner);
      return (
        (await this.postgres.require('forceRelease').forceRelease(key, isReleased ? undefined : owner)) || isReleased
      );
    }
    const releases: Promise<boolean>[] = [];
    if (state !== 'POSTGRES') releases.push(this.#forceReleaseOnRedis(key, owner));
    if (state !== 'REDIS') releases.push(this.postgres.require('forceRelease').forceRelease(key, owner));
    const outcomes = await Promise.allSettled(releases);
    const failed = outcomes.find((outcome) => outcome.status === 'rejected');
    if (failed) throw failed.reason;
    return outcomes.some((outcome) => outcome.status === 'fulfilled' && outcome.value);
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

function parseCursor(cursor: string): RegExpExecArray {
  const parts = CURSOR.exec(cursor);
  if (!parts) throw new LockOptionsError('cursor', cursor, 'give the cursor of the previous page.');
  return parts;
}
