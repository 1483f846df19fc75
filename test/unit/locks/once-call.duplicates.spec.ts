import { describe, expect, it, jest } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { FakeTransaction } from '../../integration/nest/fake-transaction.js';
import { provided } from '../../support/locks/provided-transaction.js';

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

  it.each([
    ['commits', 0],
    ['rolls back', 1],
  ])('wait for a transaction that has done their work, and %s', async (end, furtherRuns) => {
    const { call } = setUp();
    const tx = new FakeTransaction();
    const [isDone, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const work = jest.fn();
    const transaction = provided(tx, async () => {
      await call(0, () => (isDone.resolve(), setImmediate().then(() => tx.query('UPDATE accounts SET paid = true'))));
      await call(0, work);
      await mayEnd.promise;
      if (end === 'rolls back') throw new Error('failed');
    });
    await isDone.promise;
    const duplicates = [6, 12, 18].map((number) => call(number, work));
    for (let turn = 0; turn < 3; turn++) await setImmediate();
    mayEnd.resolve();
    await Promise.all([transaction.catch(() => undefined), ...duplicates]);
    expect(work).toHaveBeenCalledTimes(furtherRuns);
  });

  it('do not take the key one by one, only to find the marker', async () => {
    const { store, call } = setUp();
    const release = jest.spyOn(store, 'release');
    await Promise.all(Array.from({ length: 50 }, (_, number) => call(3 * number, () => setImmediate())));
    expect(release.mock.calls.length).toBeLessThanOrEqual(3);
  });
});
