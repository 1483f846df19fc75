import { Redis } from 'ioredis';
import { systemRuntime, type Clock } from '../../../../../lib/common/runtime.js';
import type { AcquireResult, LockStore } from '../../../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../../../lib/stores/redis/connect-redis.js';
import type { OpenLibrary, LibraryOptions } from '../lock-library.js';
import { libraryFor } from './ours.js';

/** Runs all work without a lock. The lab must detect that. */
export const noLock: OpenLibrary = async () => ({
  withLock: (_key, work) => work({ isHeld: () => true, onLost: () => undefined }),
  close: async () => undefined,
});

type StoreMethods = Pick<LockStore, 'acquire' | 'renew' | 'release'>;

/** Replaces some methods of the store. */
function withMethods(store: LockStore, methods: Partial<StoreMethods>): LockStore {
  return new Proxy(store, {
    get: (target, name) => {
      const own = methods[name as keyof StoreMethods] ?? (Reflect.get(target, name) as unknown);
      return typeof own === 'function' ? (own as (...args: unknown[]) => unknown).bind(target) : own;
    },
  });
}

async function open({ nodes, ttlMs }: LibraryOptions): Promise<{ store: LockStore; clients: Redis[] }> {
  const clients = nodes.map((url) => new Redis(url, { maxRetriesPerRequest: 0 }));
  for (const client of clients) client.on('error', () => undefined);
  return { store: await connectRedis({ nodes, ttlMs }), clients };
}

function mutation(mutate: (store: LockStore, clients: readonly Redis[]) => Partial<StoreMethods>): OpenLibrary {
  return async (options) => {
    const { store, clients } = await open(options);
    const locks = libraryFor(withMethods(store, mutate(store, clients)), options);
    const close = async (): Promise<void> => {
      await locks.close();
      clients.forEach((client) => client.disconnect());
    };
    return { ...locks, close };
  };
}

/** Treats refused renewals as successful. */
export const ignoresRefusedRenewals = mutation((store) => ({
  renew: async (key, owner, ttlMs) => {
    await store.renew(key, owner, ttlMs);
    return true;
  },
}));

/** Deletes the lock on release, even if another process holds it by now. */
export const releasesWithoutOwnerCheck = mutation((store, clients) => ({
  release: async (key, owner) => {
    // Through the store, so that the waiters are notified and start while the holder still works.
    const holders = await Promise.all(clients.map((client) => client.get(`lock:{${key}}`).catch(() => null)));
    await Promise.all([...new Set(holders)].map((holder) => store.release(key, holder ?? owner)));
    return true;
  },
}));

/** Returns the highest value of independent counters on the nodes as the token. */
export const tokensFromCounters = mutation((store, clients) => ({
  acquire: async (key, owner, ttlMs, place): Promise<AcquireResult> => {
    const result = await store.acquire(key, owner, ttlMs, place);
    if (!result.acquired) return result;
    const counts = await Promise.all(
      clients.map(async (client) => {
        const count = await client.incr(`count:{${key}}:fence`);
        await client.pexpire(`count:{${key}}:fence`, 60_000);
        return count;
      }),
    );
    return { ...result, fencingToken: Math.max(...counts) };
  },
}));

/** A clock that stops during requests. So a lease starts at the reply instead of before the request. */
class ClockWithoutRequestTime implements Clock {
  #requestMs = 0;

  monotonic(): number {
    return performance.now() - this.#requestMs;
  }

  wall(): number {
    return Date.now() - this.#requestMs;
  }

  async during<T>(request: Promise<T>): Promise<T> {
    const start = performance.now();
    try {
      return await request;
    } finally {
      this.#requestMs += performance.now() - start;
    }
  }
}

export const leaseFromReply: OpenLibrary = async (options) => {
  const store = await connectRedis({ nodes: options.nodes, ttlMs: options.ttlMs });
  const clock = new ClockWithoutRequestTime();
  const methods: Partial<StoreMethods> = {
    acquire: (...args) => clock.during(store.acquire(...args)),
    renew: (...args) => clock.during(store.renew(...args)),
  };
  return libraryFor(withMethods(store, methods), options, { ...systemRuntime, clock });
};

/** A clock that advances by at most 1 s between two calls. So it omits the time in which the process is paused. */
class ClockWithoutPauses implements Clock {
  #last = performance.now();
  #sum = 0;

  monotonic(): number {
    const now = performance.now();
    this.#sum += Math.min(now - this.#last, 1000);
    this.#last = now;
    return this.#sum;
  }

  wall(): number {
    return this.monotonic();
  }
}

export const ignoresPauses: OpenLibrary = async (options) => {
  const store = await connectRedis({ nodes: options.nodes, ttlMs: options.ttlMs });
  return libraryFor(store, options, { ...systemRuntime, clock: new ClockWithoutPauses() });
};

/** Creates the lock again shortly after its release, as a late renewal could. */
export const recreatesAfterRelease = mutation((store, clients) => ({
  release: async (key, owner) => {
    const released = await store.release(key, owner);
    setTimeout(() => {
      for (const client of clients) void client.set(`lock:{${key}}`, owner, 'PX', 1000, 'NX').catch(() => null);
    }, 5);
    return released;
  },
}));
