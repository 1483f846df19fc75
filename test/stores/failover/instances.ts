import { expect } from '@jest/globals';
import { systemRuntime, type Runtime } from '../../../lib/common/runtime.js';
import { createFailover } from '../../../lib/stores/failover/connect-failover.js';
import type { FailoverCoordinator } from '../../../lib/stores/failover/failover-coordinator.js';
import type { FailoverLease } from '../../../lib/stores/failover/failover-lease.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import type { FailoverStore } from '../../../lib/stores/failover/failover.store.js';
import type { RedisHealth } from '../../../lib/stores/failover/redis-health.js';
import type { FailoverState } from '../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import type { RedisStoreOptions } from '../../../lib/stores/redis/open-redlock.js';
import type { RedisNodeOptions } from '../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../support/eventually.js';
import type { PostgresLab } from '../postgres/postgres-lab.js';

export const TTL_MS = 600_000;
export const LEASE_MS = 600_000;

interface Address extends Pick<RedisNodeOptions, 'url'> {
  readonly keyPrefix?: string;
}

/** An instance on real servers. It reads the failover state only when the test does, and reports what the test says. */
export class Instance {
  redis: RedisHealth['state'] = 'unsure';
  /** How far the clocks of this instance are ahead. */
  readonly aheadMs = { wall: 0, monotonic: 0 };
  lease!: FailoverLease;
  coordinator!: FailoverCoordinator;
  store!: FailoverStore;

  static async start(
    lab: PostgresLab,
    servers: Address | Address[],
    name: string,
    options: Pick<RedisStoreOptions, 'quarantine'> = { quarantine: 0 },
  ): Promise<Instance> {
    const instance = new Instance();
    const { clock } = systemRuntime;
    const { aheadMs } = instance;
    const runtime: Runtime = {
      ...systemRuntime,
      clock: { wall: () => clock.wall() + aheadMs.wall, monotonic: () => clock.monotonic() + aheadMs.monotonic },
    };
    const log = (): void => undefined;
    const nodes = [servers].flat().map(({ url, keyPrefix = '' }) => ({ url, keyPrefix }));
    // A busy machine must not fail a step, and new nodes must grant at once.
    const redis = await connectRedis({ nodes, ttlMs: TTL_MS, log, nodeTimeout: '20s', ...options }, runtime);
    const postgres = await lab.open();
    const settings = toFailoverSettings({ lease: `${LEASE_MS}ms` });
    const withoutTimers = { ...runtime, timers: { ...runtime.timers, start: () => () => undefined } };
    const context = { instance: name, ttlMs: TTL_MS, settings, runtime: withoutTimers, log };
    const { store, coordinator, health } = createFailover(redis, postgres, context);
    Object.defineProperty(health, 'state', { get: () => instance.redis });
    Object.assign(instance, { store, coordinator, lease: coordinator.lease });
    lab.onEnd(() => instance.store.close());
    await coordinator.guard.start(() => undefined);
    await coordinator.refresh();
    return instance;
  }

  /** Returns the token of a lock that stays held. */
  async hold(key: string, ttlMs = TTL_MS): Promise<number> {
    const result = await this.store.acquire(key, 'owner', ttlMs);
    if (!result.acquired) throw new Error(`${key} is busy`);
    return result.fencingToken;
  }

  async nextToken(key: string): Promise<number> {
    const token = await this.hold(key);
    await this.store.release(key, 'owner');
    return token;
  }
}

/** Lets the instances report that Redis is down or up, until all have read this state. */
export async function changeTo(state: FailoverState, ...instances: Instance[]): Promise<void> {
  for (const instance of instances) instance.redis = state === 'POSTGRES' ? 'down' : 'up';
  await eventually(async () => {
    const states: FailoverState[] = [];
    for (const { coordinator } of instances) states.push((await coordinator.refresh()).state);
    expect(states).toEqual(instances.map(() => state));
  });
}
