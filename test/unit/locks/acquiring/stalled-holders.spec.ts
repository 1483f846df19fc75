import { describe, expect, it } from '@jest/globals';
import { LockManager, type LockEventMap, type LockOptions } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import type { AcquireResult, StoreObserver } from '../../../../lib/stores/lock-store.js';
import { readOwner } from '../../../../lib/stores/support/owner.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

/** Two processes on one store. `change` alters the refusals that the observing process gets. */
function setUp(change: Partial<Extract<AcquireResult, { acquired: false }>> = {}) {
  const observers: StoreObserver[] = [];
  const world = manualLocks((memory) =>
    withMethods(memory, {
      observe: (observer) => {
        observers.push(observer);
        return () => undefined;
      },
      acquire: async (...args) => {
        const result = await memory.acquire(...args);
        return result.acquired ? result : { ...result, ...change };
      },
    }),
  );
  const holderStore = new FaultyStore(world.memory);
  const events: LockEventMap['holderStalled'][] = [];
  world.locks.on('holderStalled', (event) => events.push(event));
  return {
    ...world,
    events,
    holder: new LockManager(holderStore, { defaults: { ttl: '2m' } }, world.runtime),
    crash: () => holderStore.fail('renew', 'hang'),
    holderStore,
    /** Lets the renewals fail for a minute. The observing process reconnects before the holder. */
    async passOutage(): Promise<void> {
      holderStore.fail('renew', 'reject');
      await world.runtime.advance(60_000);
      for (const observer of observers) observer.nodeUp('redis:6379');
    },
    /** Asks for the keys once a second. */
    async askFor(seconds: number, keys = ['a'], options: LockOptions = {}): Promise<void> {
      for (let second = 0; second < seconds; second++) {
        await world.runtime.advance(1000);
        for (const key of keys) await (await world.locks.tryAcquire(key, { label: 'seat', ...options }))?.release();
      }
    },
  };
}

describe('A holder that has stopped renewing', () => {
  it('is reported when its renewal is overdue, once for all its keys', async () => {
    const { holder, crash, askFor, warnings, events } = setUp();
    await holder.acquire('a');
    await holder.acquire('b');
    crash();
    await askFor(51, ['a', 'b']);
    expect(warnings).toEqual([]);
    await askFor(1, ['a', 'b']);
    expect(events).toMatchObject([
      { key: 'a', label: 'seat', holder: { pid: process.pid }, ttlMs: 120_000, silentMs: 52_000, remainingMs: 68_000 },
    ]);
    await askFor(100, ['a', 'b']);
    expect(events).toHaveLength(1);
    expect(warnings).toEqual([
      expect.stringMatching(
        /^The holder of lock "a", \S+ \(pid \d+\), has stopped renewing it: a renewal is due every 40 s, and none has arrived for 52 s\. .* until .* UTC\. .*release "a"`/,
      ),
    ]);
  });

  it('is reported again if it stops a second time, after its earlier locks have expired', async () => {
    const { holder, crash, askFor, events } = setUp();
    crash();
    await holder.acquire('a');
    await askFor(125);
    await holder.acquire('b');
    await askFor(60, ['b']);
    expect(events).toMatchObject([{ key: 'a' }, { key: 'b' }]);
  });

  it('is reported by a follower of an election, which only waits', async () => {
    const { holder, crash, locks, runtime, warnings } = setUp();
    const callbacks = { onLeadershipAcquired: () => undefined };
    await holder.elect('a', callbacks);
    await runtime.advance(1);
    await locks.elect('a', callbacks);
    await runtime.advance(300_000);
    expect(warnings).toEqual([]);
    crash();
    await runtime.advance(55_000);
    expect(warnings).toEqual([expect.stringContaining('has stopped renewing')]);
  });

  it('is reported a few seconds after an outage', async () => {
    const { holder, passOutage, askFor, events } = setUp();
    await holder.acquire('a');
    await passOutage();
    await askFor(3);
    expect(events).toHaveLength(1);
  });

  it('still has an owner that earlier releases can read and transfer', async () => {
    const { holder, memory } = setUp();
    await holder.acquire('a', { ttl: '24h' });
    const { owner } = await memory.inspect('a');
    expect(owner).toMatch(/^[\w.-]+-\d+-[0-9a-f]{12}\/[0-9a-z]{1,10}-[0-9a-z]{1,29}$/);
    expect(readOwner(owner!)).toMatchObject({ pid: process.pid });
  });
});

describe('No holder is reported', () => {
  type World = ReturnType<typeof setUp>;
  it.each<[string, (world: World) => Promise<unknown>]>([
    [
      'that renews its lock, with a shorter ttl than that of the caller',
      ({ holder }) => holder.acquire('a', { ttl: 9 }),
    ],
    ['without `autoRenew`', ({ holder }) => holder.acquire('a', { autoRenew: false })],
    ['whose key is kept by `minHold`', ({ holder }) => holder.withLock('a', { minHold: '50s' }, () => undefined)],
    ['that has transferred its lock', async ({ holder }) => (await holder.acquire('a')).transfer({ within: '50s' })],
    ['of an earlier release', ({ memory }) => memory.acquire('a', 'pod-1-0123456789ab/o5uatc00-30000r1', 20_000)],
    [
      'that has just been handed the key for a short time',
      ({ memory }) => memory.acquire('a', 'pod-1-0123456789ab/o5uatc00-030000r1', 2000),
    ],
  ])('%s', async (_, hold) => {
    const world = setUp();
    await hold(world);
    expect(await world.locks.tryAcquire('a')).toBeNull();
    await world.askFor(130);
    expect(world.warnings).toEqual([]);
  });

  it('that reconnects a little later than this process after an outage', async () => {
    const { holder, holderStore, passOutage, askFor, warnings, events } = setUp();
    const lock = await holder.acquire('a');
    await passOutage();
    await askFor(1);
    holderStore.heal();
    await askFor(130);
    expect([warnings, events, lock.held]).toEqual([[], [], true]);
  });

  it('if only some nodes have missed its renewals', async () => {
    const { holder, askFor, warnings } = setUp({ retryAfterMs: 10_000, longestLeaseMs: 110_000 });
    await holder.acquire('a');
    await askFor(1);
    expect(warnings).toEqual([]);
  });

  it('that is this process, which reports its failed renewals itself', async () => {
    const { locks, store, runtime, events } = setUp();
    await locks.acquire('a');
    store.fail('renew', 'reject');
    watch(locks.acquire('a', { wait: '1m' }));
    await runtime.advance(29_000);
    expect(events).toEqual([]);
  });
});
