import { hash } from 'node:crypto';
import type { Runtime } from '../../common/runtime.js';
import type { FallbackStore, PrimaryStore, RedisIdentity } from '../fallback-store.js';
import type { FailoverLease } from './failover-lease.js';

/** A released key needs a lock only for the two requests that keep it taken. */
const MAX_KEEP_TTL_MS = 10_000;
/** Entries that have ended are removed once per so many new ones. */
const SWEEP_EVERY = 1024;
/** A copy delays the next report, which held locks need. */
const MAX_COPIES_PER_REPORT = 500;

interface MinHold {
  /** When the key becomes free, on the monotonic clock. */
  readonly until: number;
  /** The `generation` of the `RestartGuard` in which Redis has last confirmed the lock. */
  readonly generation: number;
  /** The token of the lock. */
  readonly token: number;
}

/**
 * Keeps released keys taken for their `minHold` when the other store decides next, or when Redis restarts.
 *
 * A `minHold` on PostgreSQL outlasts its instance and its registration. So its owner names the Redis servers that have
 * it too. If any other server grants the key, PostgreSQL decides.
 */
export class MinHolds {
  /** The keys that this instance has released, and that PostgreSQL does not have. */
  readonly #onlyOnRedis = new Map<string, MinHold>();
  /** The keys of any instance that PostgreSQL has, and that Redis may lack. */
  #onlyOnPostgres = new Set<string>();
  /** In any other epoch, PostgreSQL may have further keys. */
  #loadedEpoch: number | undefined;
  #added = 0;

  constructor(
    private readonly redis: PrimaryStore,
    private readonly postgres: FallbackStore,
    private readonly lease: FailoverLease,
    private readonly runtime: Runtime,
  ) {}

  /** Records that a released key stays taken on Redis for `keepForMs` from now. */
  keptOnRedis(key: string, keepForMs: number, { generation, token }: Omit<MinHold, 'until'>): void {
    if (++this.#added % SWEEP_EVERY === 0) this.#sweep();
    this.#onlyOnRedis.set(key, { until: this.runtime.clock.monotonic() + keepForMs, generation, token });
  }

  /** Records that Redis has granted a key. So a forced release has ended its `minHold`, if it had one. */
  grantedOnRedis(key: string): void {
    this.#onlyOnRedis.delete(key);
  }

  /** Returns the oldest generation of the keys that only Redis has, or Infinity if there are none. */
  findOldestGeneration(): number {
    this.#sweep();
    const holds = [...this.#onlyOnRedis.values()];
    return holds.reduce((oldest, { generation }) => Math.min(oldest, generation), Number.POSITIVE_INFINITY);
  }

  /** The keys that only Redis has, and how long each of them stays taken, in ms. */
  findUncopied(): Map<string, number> {
    this.#sweep();
    const now = this.runtime.clock.monotonic();
    return new Map([...this.#onlyOnRedis].map(([key, { until }]) => [key, until - now]));
  }

  /**
   * Copies all keys that only Redis has, also if some fail. Name its servers only if they work: otherwise they may have
   * missed a release.
   */
  async copyToPostgres(servers?: readonly RedisIdentity[]): Promise<void> {
    this.#sweep();
    const ownerPrefix = servers ? toOwnerPrefix(servers) : '';
    const copies = [...this.#onlyOnRedis].map(([key, hold]) => this.#keepOnPostgres(key, hold, ownerPrefix));
    await Promise.allSettled(copies);
    await Promise.all(copies);
  }

  /** Copies some of the keys from before this generation, so that a restarted server need not wait for their end. */
  async copyOutdatedToPostgres(generation: number): Promise<void> {
    this.#sweep();
    const outdated = [...this.#onlyOnRedis].filter(([, hold]) => hold.generation < generation);
    await Promise.all(
      outdated.slice(0, MAX_COPIES_PER_REPORT).map(([key, hold]) => this.#keepOnPostgres(key, hold, '')),
    );
  }

  /** Copies the loaded keys, one at a time. With the policy 'available', an instance can ask Redis alone. */
  async copyToRedis(): Promise<void> {
    const keys = this.#onlyOnPostgres;
    for (const key of keys) {
      if (keys !== this.#onlyOnPostgres || this.needsLoad) return;
      const remainingMs = await this.#readRemainingMs(key);
      if (remainingMs === 0) continue;
      const owner = this.runtime.random.id();
      const { acquired } = await this.redis.acquire(key, owner, Math.min(this.lease.coveredTtlMs, MAX_KEEP_TTL_MS));
      if (acquired) await this.redis.release(key, owner, remainingMs);
    }
  }

  get needsLoad(): boolean {
    return this.postgres.listKeptKeys !== undefined && this.#loadedEpoch !== this.lease.record?.epoch;
  }

  /** Reads which keys these servers may lack. Call it before their replies count, and after each return to Redis. */
  async load(servers: readonly RedisIdentity[]): Promise<void> {
    const epoch = this.lease.record?.epoch;
    this.#onlyOnPostgres = new Set(await this.postgres.listKeptKeys?.(toOwnerPrefix(servers)));
    this.#loadedEpoch = epoch;
  }

  /** Whether Redis may lack the `minHold` of this key, or without one, of any key. */
  mayRedisLack(key?: string): boolean {
    if (this.needsLoad) return true;
    return key === undefined ? this.#onlyOnPostgres.size > 0 : this.#onlyOnPostgres.has(key);
  }

  /**
   * Turns a grant of Redis into the rest of the `minHold` that PostgreSQL has for its key, and returns that time. If it
   * is 0, the grant stands.
   */
  async restoreOnRedis(key: string, owner: string): Promise<number> {
    const remainingMs = await this.#readRemainingMs(key);
    // If this fails, the grant expires, and the next one asks PostgreSQL again.
    if (remainingMs > 0) await this.redis.release(key, owner, remainingMs).catch(() => undefined);
    return remainingMs;
  }

  /** Returns 0 if the key is free, which a forced release can cause at any time. */
  async #readRemainingMs(key: string): Promise<number> {
    // A `load` in the meantime knows more than this reply.
    const keys = this.#onlyOnPostgres;
    const { released, remainingMs = 0 } = await this.postgres.inspect!(key);
    if (released) return remainingMs;
    keys.delete(key);
    return 0;
  }

  async #keepOnPostgres(key: string, hold: MinHold, ownerPrefix: string): Promise<void> {
    const remainingMs = Math.max(1, hold.until - this.runtime.clock.monotonic());
    await this.postgres.copyMinHold(key, ownerPrefix + this.runtime.random.id(), hold.token, remainingMs);
    if (this.#onlyOnRedis.get(key) === hold) this.#onlyOnRedis.delete(key);
  }

  #sweep(): void {
    const now = this.runtime.clock.monotonic();
    for (const [key, { until }] of this.#onlyOnRedis) if (until <= now) this.#onlyOnRedis.delete(key);
  }
}

function toOwnerPrefix(servers: readonly RedisIdentity[]): string {
  const ids = servers.map(({ runId = '', dataId }) => runId + dataId);
  return hash('sha256', ids.sort().join()).slice(0, 12);
}
