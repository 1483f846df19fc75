import { describe, expect, it } from '@jest/globals';
import { pause } from '../../../../lib/common/promises.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { MemoryStore } from '../../../../lib/stores/memory.store.js';
import { manualLocks, steal, watch, withMethods } from '../../../support/locks/manual-locks.js';

const HOUR_MS = 3_600_000;
const WAIT = { wait: '1h' };

/** Like PostgreSQL, it doesn't say who holds a busy key. */
const withoutOwners = (memory: MemoryStore) =>
  withMethods(memory, {
    acquire: async (...args) => {
      const result = await memory.acquire(...args);
      return result.acquired ? result : { acquired: false };
    },
  });

function setUp(wrap?: typeof withoutOwners) {
  const lab = manualLocks(wrap);
  const { memory, runtime } = lab;
  let owners = 0;
  const take = (key: string) => memory.acquire(key, `other ${owners++}`, HOUR_MS);
  /** Lets another instance take one key, and then free another. */
  const swap = async (taken: string, freed: string) => {
    expect(await take(taken)).toMatchObject({ acquired: true });
    await steal(memory, freed);
    await runtime.advance(0);
  };
  const start = async (keys: string[], options = {}) => {
    const call = watch(lab.locks.acquire(keys, { ...WAIT, ...options }));
    await runtime.advance(0);
    return call;
  };
  const taken = async () => (await memory.list({ prefix: '', limit: 10 })).keys.map(({ key }) => key);
  return { ...lab, take, swap, start, taken };
}

describe('A waiting list of keys', () => {
  it('reserves only the keys that sort before the busy one', async () => {
    const { take, swap, start, taken } = setUp();
    await take('c');
    await start(['d', 'c', 'b', 'a']);
    await swap('b', 'c');
    expect(await taken()).toEqual(['a', 'b']);
  });

  describe.each([
    { store: 'names the holder', wrap: undefined },
    { store: 'names no holder', wrap: withoutOwners },
  ])('on a store that $store', ({ wrap }) => {
    it('keeps a key that one holder has had for long, instead of blocking the others', async () => {
      const { runtime, take, swap, start, taken } = setUp(wrap);
      await take('b');
      await start(['a', 'b']);
      await runtime.advance(3000);
      await swap('a', 'b');
      expect(await taken()).toEqual(['a', 'b']);
    });

    it.each([
      { holders: 1, timeouts: 1 },
      { holders: 30, timeouts: 2 },
    ])('keeps a key out of order after $timeouts timeouts behind $holders holders', async ({ holders, timeouts }) => {
      const { runtime, memory, take, swap, start, taken } = setUp(wrap);
      // Another instance hears of each release first, and wins the key while it wants it.
      let isWanted = false;
      memory.onRelease('b', () => void (isWanted && take('b')));
      await take('b');
      await start(['a', 'b']);
      await swap('a', 'b');
      for (let round = 0; round < timeouts; round++) {
        expect(await taken()).toEqual(['a']);
        await swap('b', 'a');
        isWanted = true;
        for (let holder = 0; holder < holders; holder++) {
          if (holder > 0) await steal(memory, 'b');
          await runtime.advance(3000 / holders);
        }
        isWanted = false;
        await swap('a', 'b');
      }
      expect(await taken()).toEqual(['a', 'b']);
    });
  });

  it('keeps a key out of order after two timeouts, also at different keys', async () => {
    const { runtime, take, swap, start, taken } = setUp();
    // The longest reservation ends within this time, and the list doesn't see one holder for longer.
    const timeOut = () => runtime.advance(1800);
    await take('c');
    await start(['a', 'b', 'c']);
    await swap('b', 'c');
    await timeOut();
    await swap('a', 'b');
    await swap('c', 'a');
    expect(await taken()).toEqual(['a', 'b', 'c']);
    await timeOut();
    await swap('a', 'c');
    expect(await taken()).toEqual(['a', 'c']);
  });

  it('comes before an earlier list that has reserved nothing', async () => {
    const { runtime, memory, take, swap, start } = setUp();
    await Promise.all([take('y'), take('z')]);
    const [earlier, reserving] = [await start(['b', 'y']), await start(['a', 'b', 'z'])];
    await swap('b', 'y');
    for (const key of ['z', 'b']) {
      await steal(memory, key);
      await runtime.advance(0);
    }
    expect([earlier.outcome, reserving.outcome]).toMatchObject(['pending', { value: { held: true } }]);
  });

  it('lets the call behind it ask for the key when it gives up', async () => {
    const { runtime, memory, take, swap, start } = setUp();
    await take('b');
    await start(['a', 'b'], { wait: '10ms' });
    await swap('a', 'b');
    const single = await start(['a']);
    await runtime.advance(20);
    await steal(memory, 'a');
    await runtime.advance(0);
    expect(single.outcome).toMatchObject({ value: { held: true } });
  });

  it('delays a shutdown until the store has answered for the keys that it has given back', async () => {
    const { runtime, store, locks, take, swap, start } = setUp();
    await take('b');
    await start(['a', 'b']);
    store.fail('release', 'late');
    await swap('a', 'b');
    const shutdown = watch(locks.shutdown());
    await runtime.advance(10);
    expect(shutdown.outcome).toBe('pending');
    store.heal();
    await runtime.advance(0);
    expect(shutdown.outcome).toHaveProperty('value');
  });
});

describe('A call behind a holder with minHold', () => {
  it('gets the key when that ends, with one further request', async () => {
    const { runtime, memory, store, start } = setUp();
    void new LockManager(memory, {}, runtime).withLock('a', { minHold: '10010ms' }, () => pause(runtime, 10_000));
    const call = await start(['a']);
    await runtime.advance(9999);
    const attempts = store.calls.acquire;
    await runtime.advance(11);
    expect(call.outcome).toMatchObject({ value: { held: true } });
    expect(store.calls.acquire).toBe(attempts + 2);
  });
});
