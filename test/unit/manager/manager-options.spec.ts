import { describe, expect, it, jest } from '@jest/globals';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { ManualRuntime } from 'nestjs-fenced-lock/testing';

describe('A LockManager without Nest', () => {
  it.each<[string, unknown, unknown]>([
    ['`await`', Promise.resolve(new MemoryStore()), {}],
    ['not open yet', postgres('postgres://localhost/shop'), {}],
    ['no acquire()', { get: () => undefined }, {}],
    ['give it to connectRedis()', new MemoryStore(), { namespace: 'shop' }],
    ['known are defaults', new MemoryStore(), { ttl: '10s' }],
    ['give an object', new MemoryStore(), 'shop'],
    ['give a logger', new MemoryStore(), { log: true }],
  ])('refuses its arguments with an error that says %s', (advice, store, options) => {
    expect(() => new LockManager(store as never, options as never)).toThrow(advice);
  });

  it.each(['a function', 'a logger'])('logs to %s', async (form) => {
    const warn = jest.fn();
    const locks = new LockManager(new MemoryStore(), { log: form === 'a function' ? warn : { warn } });
    locks.on('granted', () => {
      throw new Error('The listener is broken.');
    });
    await locks.withLock('key', () => undefined);
    expect(warn).toHaveBeenCalledWith(expect.stringContaining('The listener is broken.'));
  });

  it('takes the timeout of its shutdown as text with a unit', async () => {
    const runtime = new ManualRuntime();
    const locks = new LockManager(new MemoryStore(runtime), {}, runtime);
    const lock = await locks.acquire('key');
    await expect(locks.shutdown('20000')).rejects.toMatchObject({ option: 'timeoutMs' });
    const closed = locks.shutdown('20s');
    await runtime.advance(15_000);
    expect(lock.signal.aborted).toBe(false);
    await runtime.advance(5000);
    await closed;
    expect(lock.signal.aborted).toBe(true);
  });
});
