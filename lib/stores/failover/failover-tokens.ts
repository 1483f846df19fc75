import type { Runtime } from '../../common/runtime.js';
import type { FallbackStore, KeyToken, PrimaryStore } from '../fallback-store.js';
import type { AcquireResult } from '../lock-store.js';
import type { FailoverCoordinator } from './failover-coordinator.js';
import type { FailoverLock } from './failover-lock.js';

/** The copy delays the reports of this instance. The tokens of further keys raise the floor of all keys instead. */
const MAX_COPIED_KEYS = 1000;
/** The copy needs the key on Redis for only one request. */
const COPY_TTL_MS = 5000;

/**
 * Keeps the tokens of each key rising when the other store takes over. The floor and the ceiling do that for all keys
 * at once. A token from the future would move all keys with them, so it is written to the other store for its own key.
 * In REDIS, its grant counts only after PostgreSQL has stored it, in the same epoch. Before the change back to REDIS, an
 * instance raises the fence of each such key on Redis, and the floor leaves out only the keys for which it has done that.
 *
 * After that change, the tokens of Redis stay as far ahead of the clock as the floor was. So they still rise if a Redis
 * server loses its data.
 */
export class FailoverTokens {
  constructor(
    private readonly redis: PrimaryStore,
    private readonly postgres: FallbackStore,
    private readonly coordinator: FailoverCoordinator,
    private readonly runtime: Runtime,
  ) {}

  /** Tries to make a grant of Redis valid whose token is above the ceiling, or during which this process was paused. */
  async confirmGrant(epoch: number | undefined, key: string, token: number, ttlMs: number): Promise<boolean> {
    const { lease } = this.coordinator;
    const isFromFuture = this.postgres.futureTokens !== undefined && lease.isFarAboveCeiling(token);
    if (!isFromFuture || !lease.isGrantValid(epoch, 0)) {
      this.coordinator.addToNextReport(ttlMs, isFromFuture ? 0 : token);
      await this.coordinator.readState(key).catch(() => undefined); // then the grant stays invalid
    }
    return lease.isGrantValid(epoch, token) || this.#recordOnPostgres(epoch, key, token);
  }

  /** Whether the other store will also continue above the raised token of this lock, which may be that of another key. */
  async confirmRaise({ key, token, location }: Pick<FailoverLock, 'key' | 'token' | 'location'>): Promise<boolean> {
    const { lease } = this.coordinator;
    const { record } = lease;
    if (!record || token <= record.tokenCeiling || !this.postgres.futureTokens) return true;
    if (location === 'redis') return lease.ignoresLease || this.#recordOnPostgres(record.epoch, key, token);
    if (location === 'both' || !lease.isFarAboveCeiling(token)) return true;
    // After a change to BOTH, another instance may already have copied the earlier token of the key.
    return (await this.coordinator.readState(key)) === 'POSTGRES';
  }

  /** Takes a key on Redis that PostgreSQL has granted. The next token of Redis is then above that of the lock. */
  async acquireOnRedis({ key, token }: FailoverLock, owner: string, ttlMs: number): Promise<AcquireResult> {
    if (!this.coordinator.lease.isFarAboveCeiling(token)) this.redis.proposeAbove(token);
    const result = await this.redis.acquire(key, owner, ttlMs);
    if (!result.acquired || result.fencingToken >= token) return result;
    let isRaised = false;
    try {
      isRaised = await this.redis.raiseFence(key, owner, token);
      return isRaised ? { acquired: true, fencingToken: token } : { acquired: false };
    } finally {
      if (!isRaised) this.redis.release(key, owner).catch(() => undefined); // it expires
    }
  }

  /** Copies the tokens from the future to Redis. Returns their keys, or undefined if Redis lacks one of them. */
  async copyToRedis(): Promise<readonly string[] | undefined> {
    const tokens = (await this.postgres.futureTokens?.list(MAX_COPIED_KEYS)) ?? [];
    const results = await Promise.all(tokens.map((each) => this.#copy(each).catch(() => false)));
    return results.includes(false) ? undefined : tokens.map(({ key }) => key);
  }

  /** Redis raises a fence only for the owner of the key, so this takes a free key, and uses the owner of a held one. */
  async #copy({ key, token }: KeyToken): Promise<boolean> {
    const { redis } = this;
    const owner = this.runtime.random.id();
    const result = await redis.acquire(key, owner, COPY_TTL_MS);
    if (!result.acquired) {
      const { owner: holder, fencingToken = 0 } = (await redis.inspect?.(key)) ?? {};
      return holder !== undefined && redis.raiseFence(key, holder, Math.max(token, fencingToken));
    }
    try {
      return result.fencingToken >= token || (await redis.raiseFence(key, owner, token));
    } finally {
      await redis.release(key, owner);
    }
  }

  async #recordOnPostgres(epoch: number | undefined, key: string, token: number): Promise<boolean> {
    const { lease } = this.coordinator;
    if (epoch === undefined || !lease.isGrantValid(epoch, 0)) return false;
    try {
      const isRecorded = await this.postgres.futureTokens?.record(epoch, key, token);
      return isRecorded === true && lease.isGrantValid(epoch, 0);
    } catch {
      await this.coordinator.readState(key).catch(() => undefined); // then the grant stays invalid
      return lease.ignoresLease;
    }
  }
}
