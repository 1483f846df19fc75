import { hash } from 'node:crypto';
import type { Random } from '../../common/runtime.js';
import type { FallbackStore, RedisIdentity } from '../fallback-store.js';

/** A released key needs a lock on PostgreSQL only for the two statements that keep it taken. */
const MAX_KEEP_TTL_MS = 10_000;

/**
 * The released keys that PostgreSQL keeps taken for `minHold`. They outlast their instance and its registration, so the
 * owner of each one names the Redis servers that keep it too.
 */
export class KeptKeys {
  #onOtherServers = new Set<string>();

  constructor(
    private readonly postgres: FallbackStore,
    private readonly random: Random,
  ) {}

  async keep(key: string, remainingMs: number, servers: readonly RedisIdentity[]): Promise<void> {
    const owner = toOwnerPrefix(servers) + this.random.id();
    // With a short ttl, because the server keeps the session of a frozen process for the longest ttl.
    const { acquired } = await this.postgres.acquire(key, owner, Math.min(remainingMs, MAX_KEEP_TTL_MS));
    if (acquired) await this.postgres.release(key, owner, remainingMs);
  }

  /** Reads which keys these servers may lack. Call it before their replies count. */
  async load(servers: readonly RedisIdentity[]): Promise<void> {
    this.#onOtherServers = new Set(await this.postgres.listKeptKeys?.(toOwnerPrefix(servers)));
  }

  get mayAnyBeForgotten(): boolean {
    return this.#onOtherServers.size > 0;
  }

  mayBeForgotten(key: string): boolean {
    return this.#onOtherServers.has(key);
  }

  /** Returns 0 if the key is free, which a forced release can cause at any time. */
  async readRemainingMs(key: string): Promise<number> {
    // A `load` in the meantime knows more than this reply.
    const keys = this.#onOtherServers;
    const { released, remainingMs = 0 } = await this.postgres.inspect!(key);
    if (released) return remainingMs;
    keys.delete(key);
    return 0;
  }
}

function toOwnerPrefix(servers: readonly RedisIdentity[]): string {
  const ids = servers.map(({ runId = '', dataId }) => runId + dataId);
  return hash('sha256', ids.sort().join()).slice(0, 12);
}
