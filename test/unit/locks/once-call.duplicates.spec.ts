import { describe, expect, it, jest } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';

/** The first two differ in their name, and the last one in its keys. */
const WORKS: readonly (readonly [keys: string[], once: string])[] = [
  [['a'], 'x'],
  [['a'], 'y'],
  [['a', 'b'], 'x'],
];

describe('Calls with `once` that wait for one key', () => {
  function setUp() {
    const store = new MemoryStore();
    const managers = [new LockManager(store), new LockManager(store)];
    const call = (number: number, work: () => unknown): Promise<unknown> => {
      const [keys, once] = WORKS[number % WORKS.length]!;
      return managers[number % 2]!.withLock(keys, { once, rememberFor: '1m', wait: '1m' }, work);
    };
    return { store, managers, call };
  }

  it.each(['succeeds', 'throws'])('do each piece of work once if the first holder %s', async (first) => {
    const { managers, call } = setUp();
    const runs = [0, 0, 0];
    const holder = call(0, async () => {
      await setImmediate();
      if (first === 'throws') throw new Error('failed');
      runs[0]!++;
    });
    const others = Array.from({ length: 30 }, (_, number) => call(number, () => runs[number % WORKS.length]!++));
    await Promise.all([holder.catch(() => undefined), ...others]);
    expect(runs).toEqual([1, 1, 1]);
    expect(managers.map(({ context }) => context.waiters.duplicates.size)).toEqual([0, 0]);
  });

  it('do not take the key one by one, only to find the marker', async () => {
    const { store, call } = setUp();
    const release = jest.spyOn(store, 'release');
    await Promise.all(Array.from({ length: 50 }, (_, number) => call(3 * number, () => setImmediate())));
    expect(release.mock.calls.length).toBeLessThanOrEqual(3);
  });
});
