import { describe, expect, it, jest } from '@jest/globals';
import { inspect } from 'node:util';
import { fencedTransaction, LockLostError, LockManager, MemoryStore, type Lock } from 'nestjs-fenced-lock';

function deepProxy<T extends object>(target: T): T {
  return new Proxy(target, {
    get(object, name, receiver) {
      const value: unknown = Reflect.get(object, name, receiver);
      return typeof value === 'object' && value !== null ? deepProxy(value) : value;
    },
  });
}

describe.each<[string, (lock: Lock) => Lock]>([
  ['A Proxy of a lock', (lock) => new Proxy(lock, {})],
  ['A deep Proxy of a lock', deepProxy],
  ['An object that inherits from a lock', (lock) => Object.create(lock)],
  ['A copy of a lock', (lock) => Object.assign(Object.create(Object.getPrototypeOf(lock)), lock)],
])('%s', (_, wrap) => {
  const locks = new LockManager(new MemoryStore());

  it('has its token and can be logged, also in a re-entered call', async () => {
    const check = (lock: Lock): void => {
      const wrapped = wrap(lock);
      expect([wrapped.fencingToken, wrapped.mode, wrapped.slots]).toEqual([lock.fencingToken, 'exclusive', undefined]);
      expect(JSON.stringify(wrapped)).toBe(JSON.stringify(lock));
      // Node 26 marks each proxied value in its output.
      expect(inspect(wrapped).replaceAll(/Proxy\((.*)\)/g, '$1')).toBe(inspect(lock));
    };
    await locks.withLock('a', check);
    await locks.withLock('a', () => locks.withLock('a', { reentrant: true }, check));
  });

  it('renews, completes and releases the lock itself', async () => {
    const lock = await locks.acquire('b', { once: 'march', rememberFor: '1d' });
    const wrapped = wrap(lock);
    await wrapped.renew();
    await wrapped.complete();
    expect([wrapped.held, wrapped.remaining > 0, wrapped.loss]).toEqual([true, true, undefined]);
    expect(await wrapped.release()).toBe(true);
    expect([wrapped.held, lock.held]).toEqual([false, false]);
    expect(() => wrapped.assertHeld()).toThrow(LockLostError);
  });

  it.each([{ slots: 2 }, { mode: 'shared' as const }])('has no token with %j', async (options) => {
    await expect(locks.withLock('a', options, (lock) => wrap(lock).fencingToken)).rejects.toMatchObject({
      code: 'LOCK_OPTIONS',
      option: expect.stringContaining('fencingToken'),
    });
  });

  it('joins the guarded transaction of the lock itself', async () => {
    await locks.withLock('a', async (lock) => {
      const query = async () => ({ rows: [{ token: lock.fencingToken }] });
      const pool = { connect: jest.fn(async () => ({ query, release: () => undefined })) };
      expect(await fencedTransaction(pool, lock, () => fencedTransaction(pool, wrap(lock), () => 1))).toBe(1);
      expect(pool.connect).toHaveBeenCalledTimes(1);
    });
  });
});
