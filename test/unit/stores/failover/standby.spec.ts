import { expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { AcquireResult } from '../../../../lib/stores/lock-store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { FailoverSetup, PrimaryStandIn, TTL_MS } from './stand-ins.js';

/** Puts each refused attempt into its queue, as a single Redis does. */
class QueueingPrimary extends PrimaryStandIn {
  override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    const result = await super.acquire(key, owner, ttlMs);
    return result.acquired ? result : { ...result, queued: true };
  }

  leaveQueue(): void {}
}

it('A standby in the queue of Redis becomes the leader as soon as PostgreSQL grants the key', async () => {
  const runtime = new ManualRuntime();
  const setup = new FailoverSetup({}, runtime, new QueueingPrimary(runtime));
  await setup.coordinator.start();
  await setup.redis.acquire('feed', 'the leader', TTL_MS);
  const locks = new LockManager(setup.store, {}, runtime);
  const election = await locks.elect('feed', { onLeadershipAcquired: () => undefined });
  await runtime.advance(1000);
  expect(election.isLeader).toBe(false);

  setup.redis.down = true;
  await setup.changeTo('DRAINING');
  await runtime.advance(100);
  await setup.changeTo('POSTGRES');
  await runtime.advance(100);
  expect(election.isLeader).toBe(true);
});
