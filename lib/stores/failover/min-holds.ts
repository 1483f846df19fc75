import { hash } from 'node:crypto';
import type { Runtime } from '../../common/runtime.js';
import type { FallbackStore, PrimaryStore, RedisIdentity } from '../fallback-store.js';

/** A released key needs a lock only for the two requests that keep it taken. */
const MAX_KEEP_TTL_MS = 10_000;
/** Entries that have ended are removed once per so many new ones. */
const SWEEP_EVERY = 1024;

interface MinHold {
  /** When the key becomes free, on the monotonic clock. */
  readonly until: number;
  /** The `generation` of the `RestartGuard` in which Redis has last confirmed the lock. */
  readonly generation: number;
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
  #added = 0;

  constructor(
    private readonly redis: PrimaryStore,
    private readonly postgres: FallbackStore,
    private readonly runtime: Runtime,
  ) {}

  /** Records that a released key stays taken on Redis for `keepForMs` from now. */
  keptOnRedis(key: string, keepForMs: number, generation: number): void {
    if (++this.#added % SWEEP_EVERY === 0) this.#sweep();
    this.#onlyOnRedis.set(key, { until: this.runtime.clock.monotonic() + keepForMs, generation });
  }

  /** Returns the oldest generation of the keys that only Redis has, or Infinity if there are none. */
  findOldestGeneration(): number {
    this.#sweep();
    const holds = [...this.#onlyOnRedis.values()];
    return holds.reduce((oldest, { generation }) => Math.min(oldest, generation), Number.POSITIVE_INFINITY);
  }

  /** Copies the keys that only these Redis servers have. */
  async copyToPostgres(servers: readonly RedisIdentity[]): Promise<void> {
    this.#sweep();
    const ownerPrefix = toOwnerPrefix(servers);
    await Promise.all([...this.#onlyOnRedis].map(([key, hold]) => this.#keepOnPostgres(key, hold, ownerPrefix)));
  }

  /** Reads which keys these servers may lack. Call it before their replies count. */
  async load(servers: readonly RedisIdentity[]): Promise<void> {
    this.#onlyOnPostgres = new Set(await this.postgres.listKeptKeys?.(toOwnerPrefix(servers)));
  }

  /** Whether Redis may lack the `minHold` of this key, or without one, of any key. */
  mayRedisLack(key?: string): boolean {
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
    const owner = ownerPrefix + this.runtime.random.id();
    const remainingMs = Math.max(1, hold.until - this.runtime.clock.monotonic());
    // With a short ttl, because the server keeps the session of a frozen process for the longest ttl.
    const { acquired } = await this.postgres.acquire(key, owner, Math.min(remainingMs, MAX_KEEP_TTL_MS));
    if (acquired) await this.postgres.release(key, owner, remainingMs);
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
