import { describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';

/** Takes all slots one after the other. The instances take turns. */
async function takeAllSlots(slots: number, instances: number) {
  const { store, runtime } = manualLocks();
  const managers = Array.from({ length: instances }, () => new LockManager(store, {}, runtime));
  const held = [];
  for (let call = 0; call < slots; call++) held.push(await managers[call % instances]!.acquire('a', { slots }));
  return { calls: store.calls, managers, held };
}

describe('Taking all slots of a semaphore', () => {
  it.each([10, 100])('costs one instance one request for each of %d slots', async (slots) => {
    const { calls } = await takeAllSlots(slots, 1);
    expect(calls).toMatchObject({ acquire: slots, inspect: 0 });
  });

  it('costs the same if each call has ended, and `minHold` keeps its slot', async () => {
    const { store, locks } = manualLocks();
    for (let call = 0; call < 100; call++) await locks.withLock('a', { slots: 100, minHold: '1m' }, () => undefined);
    expect(store.calls).toMatchObject({ acquire: 100, inspect: 0 });
  });

  it('costs each of three instances a few readings of 100 slots', async () => {
    const { calls } = await takeAllSlots(100, 3);
    expect(calls.acquire).toBeLessThan(200);
    expect(calls.inspect / 100 / 3).toBeLessThanOrEqual(3);
  });
});

describe('What an instance remembers about slots', () => {
  it('does not hide a slot that another instance has released since', async () => {
    const { managers, held } = await takeAllSlots(100, 2);
    expect(await managers[0]!.tryAcquire('a', { slots: 100 })).toBeNull();
    await held[51]!.release();
    expect(await managers[0]!.tryAcquire('a', { slots: 100 })).toMatchObject({ key: held[51]!.key });
  });

  it('lets it refuse further calls after one attempt and one reading', async () => {
    const { calls, managers } = await takeAllSlots(100, 3);
    await managers[0]!.tryAcquire('a', { slots: 100 });
    const { acquire, inspect } = calls;
    await managers[0]!.tryAcquire('a', { slots: 100 });
    expect(calls).toMatchObject({ acquire: acquire + 1, inspect: inspect + 100 });
  });

  it('is kept for a semaphore in use, while thousands of others come and go', async () => {
    const { store, locks } = manualLocks();
    for (let call = 0; call < 100; call++) {
      await locks.acquire('a', { slots: 100 });
      for (let other = 0; other < 50; other++) await locks.withLock(`${call}:${other}`, { slots: 2 }, () => undefined);
    }
    expect(store.calls.inspect).toBe(0);
  });
});
