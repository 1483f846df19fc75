import { describe, expect, it, jest } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { toFailoverSettings } from '../../../../lib/stores/failover/failover.options.js';
import { RedisHealth } from '../../../../lib/stores/failover/redis-health.js';
import { MemoryStore } from '../../../../lib/stores/memory.store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { PrimaryStandIn } from './stand-ins.js';

function probing(ttlMs?: number) {
  const store = new MemoryStore();
  const acquire = jest.spyOn(store, 'acquire');
  const health = new RedisHealth(store, toFailoverSettings(), 'pod-1', systemRuntime, ttlMs);
  return { health, acquire, store };
}

describe('RedisHealth', () => {
  it('calls Redis down, or up, once it has failed, or worked, for long enough; and knows nothing at first', async () => {
    const runtime = new ManualRuntime();
    const redis = new PrimaryStandIn(runtime);
    const terms = toFailoverSettings({ failoverAfter: '4s', returnAfter: '10s' });
    const health = new RedisHealth(redis, terms, 'pod-1', runtime);
    expect(health.state).toBe('unsure');
    for (const [down, state, afterMs] of [
      [true, 'down', 4000],
      [false, 'up', 10_000],
      [true, 'down', 4000],
    ] as const) {
      redis.down = down;
      await health.probe();
      await runtime.advance(afterMs - 1);
      await health.probe(); // one more of the same kind does not start the time anew
      expect(health.state).toBe('unsure');
      await runtime.advance(1);
      expect(health.state).toBe(state);
    }
  });

  it('calls Redis down during its quarantine, so that PostgreSQL grants locks meanwhile', async () => {
    const runtime = new ManualRuntime();
    const redis = new PrimaryStandIn(runtime);
    const health = new RedisHealth(redis, toFailoverSettings(), 'pod-1', runtime);
    const acquire = jest.spyOn(redis, 'acquire');
    const quarantine = { node: 'a', reason: 'in quarantine', untilMs: runtime.clock.wall() + 30_000 };
    acquire.mockRejectedValue(new LockUnavailableError('probe', [quarantine]));
    await health.probe();
    await runtime.advance(3000);
    expect(health.state).toBe('down');
    expect(health.downReason).toContain('in quarantine');
  });

  it('notices the failure of a Redis that sends requests in batches', async () => {
    const runtime = new ManualRuntime();
    const redis = Object.assign(new PrimaryStandIn(runtime), { batch: <T>(send: () => T): T => send() });
    const health = new RedisHealth(redis, toFailoverSettings(), 'pod-1', runtime);
    await health.probe();
    redis.down = true;
    await health.probe();
    expect(health.isFailing).toBe(true);
  });

  it.each([
    ['down', true],
    ['up', false],
  ] as const)(
    'follows the health check (%s) if grants need replicas, which another shard may lack',
    async (status, isFailing) => {
      const { health, store } = probing();
      Object.assign(store, { waitsForReplicas: true, checkHealth: async () => ({ status, nodes: [] }) });
      await health.probe();
      expect(health.isFailing).toBe(isFailing);
    },
  );

  it('leaves no lock of its own behind', async () => {
    const { health, store } = probing();
    await health.probe();
    expect(await store.inspect('nestjs-fenced-lock:probe:pod-1')).toEqual({ locked: false });
  });

  it('probes once at a time', async () => {
    const { health, acquire } = probing();
    await Promise.all([health.probe(), health.probe()]);
    expect(acquire).toHaveBeenCalledTimes(1);
  });

  it('probes with no longer a ttl than locks have, so that Redis does not warn of the probe', async () => {
    const { health, acquire } = probing(3000);
    await health.probe();
    expect(acquire.mock.lastCall?.[2]).toBe(3000);
  });

  it('lets no probe of a process that died linger for as long as locks may be held', async () => {
    const { health, acquire } = probing(60_000);
    await health.probe();
    expect(acquire.mock.lastCall?.[2]).toBe(5000);
  });

  it('names what each node said, and neither the key of the probe nor advice about it', async () => {
    const { health, acquire } = probing();
    acquire.mockRejectedValue(
      new LockUnavailableError('probe', [
        { node: 'a:6379', reason: 'not connected' },
        { node: 'b:6379', reason: 'READONLY' },
      ]),
    );
    await health.probe();
    expect(health.downReason).toBe('a:6379: not connected; b:6379: READONLY');
  });

  it('has no trouble to tell of once Redis works again', async () => {
    const { health, acquire } = probing();
    acquire.mockRejectedValueOnce(new Error('out of memory'));
    await health.probe();
    expect(health.downReason).toBe('out of memory');
    await health.probe();
    expect(health.downReason).toBeUndefined();
  });
});
