import { describe, expect, it } from '@jest/globals';
import { manualLocks, steal } from '../../../support/locks/manual-locks.js';

/** Returns a lock that the first step of a shutdown has ended after 1 s. Its key is renewed after 11 s, 21 s and so on. */
async function outlastShutdown(options: { autoRenew?: boolean; maxHold?: number; minHold?: number } = {}) {
  const setUp = manualLocks();
  const lock = await setUp.locks.acquire('export', { ttl: 30, ...options });
  void setUp.locks.context.shutdown.begin(1000);
  await setUp.runtime.advance(1000);
  expect(lock.loss?.reason).toBe('shutdown');
  const isTaken = async (): Promise<boolean> => (await setUp.memory.inspect('export')).locked;
  return { ...setUp, lock, isTaken };
}

describe('The key of work that outlasts the shutdown timeout', () => {
  it('is renewed every third of its ttl', async () => {
    const { runtime, store, isTaken } = await outlastShutdown();
    await runtime.advance(94_000);
    expect([await isTaken(), store.calls.renew]).toEqual([true, 9]);
  });

  it('stays taken after a renewal has failed, which is repeated once a second', async () => {
    const { runtime, store, isTaken } = await outlastShutdown();
    store.fail('renew', 'reject');
    await runtime.advance(11_500);
    expect(store.calls.renew).toBe(3);
    store.heal();
    await runtime.advance(60_000);
    expect(await isTaken()).toBe(true);
  });

  it('is given up when its renewals have failed for a whole ttl', async () => {
    const { runtime, store } = await outlastShutdown();
    store.fail('renew', 'reject');
    await runtime.advance(31_000);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('is given up when the store no longer has the lock', async () => {
    const { runtime, memory, store } = await outlastShutdown();
    await steal(memory, 'export');
    await runtime.advance(60_000);
    expect([store.calls.renew, runtime.pendingTimers]).toEqual([1, 0]);
  });

  it.each([{ maxHold: 45 }, { autoRenew: false }])('expires with %j', async (options) => {
    const { runtime, isTaken } = await outlastShutdown(options);
    await runtime.advance(75_000);
    expect(await isTaken()).toBe(false);
  });

  it('is not renewed after the release', async () => {
    const { runtime, store, lock, isTaken } = await outlastShutdown();
    await lock.release();
    await runtime.advance(60_000);
    expect([await isTaken(), store.calls.renew]).toEqual([false, 0]);
  });

  it('is free after the release despite `minHold`, so that another instance can repeat the work', async () => {
    const { lock, isTaken } = await outlastShutdown({ minHold: 60 });
    await lock.release();
    expect(await isTaken()).toBe(false);
  });

  it('is free when work with `once` releases it, although that work never returns', async () => {
    const { runtime, locks } = manualLocks();
    void locks.withLock('export', { once: 'March', rememberFor: '1d' }, (lock) => {
      lock.signal.addEventListener('abort', () => void lock.release());
      return new Promise(() => undefined);
    });
    await runtime.advance(0);
    void locks.context.shutdown.begin(1000);
    await runtime.advance(1000);
    expect([await locks.isLocked('export'), await locks.isDone('export', 'March')]).toEqual([false, false]);
  });

  it('is not renewed again if the release overtakes a renewal', async () => {
    const { runtime, store, lock } = await outlastShutdown();
    store.fail('renew', 'late');
    await runtime.advance(9500);
    await lock.release();
    store.heal();
    await runtime.advance(60_000);
    expect(store.calls.renew).toBe(1);
  });

  it('expires after the store is closed', async () => {
    const { runtime, store, locks, isTaken } = await outlastShutdown();
    void locks.shutdown(1000);
    await runtime.advance(30_000);
    expect([await isTaken(), store.calls.renew]).toEqual([false, 0]);
  });
});
