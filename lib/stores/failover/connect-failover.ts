import { hostname } from 'node:os';
import { LockOptionsError } from '../../common/errors.js';
import type { Runtime } from '../../common/runtime.js';
import type { FailoverRecord, FallbackStore, PrimaryStore } from '../fallback-store.js';
import type { LockStore, StoreContext } from '../lock-store.js';
import { FailoverCoordinator, type FailoverContext } from './failover-coordinator.js';
import { FailoverLease } from './failover-lease.js';
import type { FailoverSettings } from './failover.options.js';
import { FailoverStore } from './failover.store.js';
import { MinHolds } from './min-holds.js';
import { RedisComparison, RedisHealth } from './redis-health.js';
import { RestartGuard } from './restart-guard.js';

/**
 * Combines two open stores, and reads the failover state once before it returns.
 * @throws LockOptionsError if `fallback` can't store the failover state. It is then closed.
 */
export async function connectFailover(
  redis: PrimaryStore,
  fallback: FallbackStore,
  settings: FailoverSettings,
  { ttlMs, log }: StoreContext,
  runtime: Runtime,
): Promise<FailoverStore> {
  if (typeof fallback.sendReport !== 'function') {
    await (fallback as LockStore).close?.();
    const remedy =
      'it needs a PostgreSQL session of its own to replace Redis. Give postgres(…) a direct connection or one through a ' +
      "session pool, without `mode: 'transaction'`.";
    throw new LockOptionsError('fallback', fallback, remedy);
  }
  const context = { instance: `${hostname()}/${process.pid}/${runtime.random.id()}`, ttlMs, settings, runtime, log };
  const { store, coordinator } = createFailover(redis, fallback, context);
  await coordinator.start();
  redis.observe?.({
    nodeDown: () => coordinator.probe(),
    nodeUp: () => coordinator.probe(),
    failoverStateChanged: () => undefined,
  });
  return store;
}

/** The parts of the failover of one instance. */
export interface Failover {
  readonly store: FailoverStore;
  readonly coordinator: FailoverCoordinator;
  readonly health: RedisHealth;
}

/** Sends nothing until the coordinator is started. */
export function createFailover(
  redis: PrimaryStore,
  fallback: FallbackStore,
  context: FailoverContext,
  lease = new FailoverLease(context.settings, context.runtime.clock),
): Failover {
  const { instance, ttlMs, settings, runtime, log } = context;
  const health = new RedisHealth(redis, settings, instance, runtime, ttlMs);
  const comparison = new RedisComparison(redis, health, runtime.clock, log);
  const compareRedis = (record: FailoverRecord): void => {
    comparison.compare(record).catch(() => undefined); // compared again after the next read
  };
  const minHolds = new MinHolds(redis, fallback, lease, runtime);
  const guard = new RestartGuard(redis, fallback, lease, minHolds, instance, runtime);
  const coordinator = new FailoverCoordinator(lease, guard, minHolds, fallback, health, context, compareRedis);
  return { store: new FailoverStore(redis, fallback, coordinator, minHolds, runtime), coordinator, health };
}
