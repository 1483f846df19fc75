import { systemRuntime } from '../../../../lib/common/runtime.js';
import type { DistributedLockModuleOptions } from '../../../../lib/index.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { toSettings } from '../../../../lib/nest/distributed-lock.options.js';
import { connectFailover } from '../../../../lib/stores/failover/connect-failover.js';
import { isStoreSource, type LockStore } from '../../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { isRedisClient } from '../../../../lib/stores/redis/redis-client.js';

export interface Instance {
  readonly locks: LockManager;
  /** What the store has logged. */
  readonly log: string[];
  close(): Promise<void>;
}

/** Opens the store as the module does, but with a log of its own, because all instances share this process. */
export async function startInstance(options: DistributedLockModuleOptions, namespace: string): Promise<Instance> {
  const { source, ttlMs } = toSettings(options);
  const { replicas = 0, quarantine = 0 } = options;
  const log: string[] = [];
  const context = { ttlMs, namespace, log: (line: string): void => void log.push(line) };
  const open = async (): Promise<LockStore> => {
    if ('store' in source)
      return isStoreSource(source.store) ? source.store.open(context, systemRuntime) : source.store;
    const redis = await connectRedis({ nodes: source.nodes, replicas, quarantine, ...context });
    if (!source.fallback) return redis;
    const fallback = await source.fallback.source.open(context, systemRuntime);
    return connectFailover(redis, fallback, source.fallback.settings, context, systemRuntime);
  };
  const store = await open();
  const locks = new LockManager(store);
  const close = async (): Promise<void> => {
    await locks.shutdown();
    await store.close?.();
    if ('nodes' in source) for (const client of source.nodes.filter(isRedisClient)) client.disconnect();
  };
  return { locks, log, close };
}
