import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, type DynamicModule, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockBusyError, LockManager, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks, withLocks } from 'nestjs-fenced-lock/testing';
import { testRedis } from './redis.js';

@Injectable()
class BillingService {
  @WithLock('job:billing')
  async bill(): Promise<string> {
    return 'billed';
  }

  @WithLock('job:billing', { wait: '5s' })
  async billLater(): Promise<string> {
    return 'billed';
  }

  @WithLock('job:stuck')
  async stuck(): Promise<void> {
    await new Promise((resolve) => setTimeout(resolve, 60_000));
  }
}

/**
 * Jest's fake timers also replace `process.nextTick` and `queueMicrotask`. These tests hang if a lock depends on any of
 * them.
 */
describe('under fake timers that the test does not advance', () => {
  let app: INestApplicationContext;
  const service = (): BillingService => app.get(BillingService);

  async function start(locks: DynamicModule): Promise<void> {
    app = await Test.createTestingModule({ imports: [locks], providers: [BillingService] }).compile();
    await app.init();
  }

  beforeEach(() => start(LockingTestingModule.forRoot()));
  afterEach(async () => {
    await app.close();
    jest.useRealTimers();
  });

  it('locked methods run, one at a time or many at once', async () => {
    jest.useFakeTimers();
    expect(await service().bill()).toBe('billed');
    expect(await Promise.all([1, 2, 3, 4].map(() => service().billLater()))).toEqual(Array(4).fill('billed'));
    expect(await withLocks(new BillingService()).bill()).toBe('billed');
  });

  it('a waiting call runs when another instance releases the key', async () => {
    jest.useFakeTimers();
    const elsewhere = await app.get(TestLocks).holdElsewhere('job:billing');
    const waiting = service().billLater();
    await elsewhere.release();
    expect(await waiting).toBe('billed');
  });

  it('a wait for a busy key ends when the test advances the clock', async () => {
    jest.useFakeTimers();
    await app.get(TestLocks).holdElsewhere('job:billing');
    const refused = expect(service().billLater()).rejects.toBeInstanceOf(LockBusyError);
    await jest.advanceTimersByTimeAsync(5000);
    await refused;
  });

  it('a lock without renewal expires when the test advances the clock', async () => {
    jest.useFakeTimers();
    const lock = await app.get(LockManager).acquire('a', { ttl: '10s', autoRenew: false });
    await jest.advanceTimersByTimeAsync(9000);
    expect(lock.held).toBe(true);
    await jest.advanceTimersByTimeAsync(1000);
    expect(lock.held).toBe(false);
  });

  it('the application closes while work holds a lock', async () => {
    jest.useFakeTimers();
    const stuck = service().stuck();
    stuck.catch(() => undefined);
    await app.get(TestLocks).expectLocked('job:stuck');
    await app.close();
  });

  it('locks on Redis are acquired and released', async () => {
    await app.close();
    const redis = await testRedis();
    await start(DistributedLockModule.forRoot({ nodes: [redis.url], shutdownTimeout: '1s' }));
    jest.useFakeTimers();
    expect(await service().bill()).toBe('billed');
    expect(await Promise.all([1, 2, 3, 4].map(() => service().billLater()))).toEqual(Array(4).fill('billed'));
    expect(await app.get(LockManager).inspect('job:billing')).toMatchObject({ locked: false });
    await app.close();
    jest.useRealTimers();
    await redis.stop();
  });
});

it.each([
  ['calls back at once', (callback: () => void) => callback()],
  ['returns 0', () => 0],
  ['returns nothing', () => undefined],
])('An application and its locks work beside a spy on setTimeout that %s', async (kind, replacement) => {
  const spy = jest.spyOn(globalThis, 'setTimeout').mockImplementation(replacement as never);
  try {
    const imports = [LockingTestingModule.forRoot()];
    const app = await Test.createTestingModule({ imports, providers: [BillingService] }).compile();
    await app.init();
    await app.get(BillingService)[kind === 'calls back at once' ? 'stuck' : 'bill']();
    expect(await withLocks(new BillingService()).bill()).toBe('billed');
    await app.get(TestLocks).expectFree('job:stuck');
    await app.close();
  } finally {
    spy.mockRestore();
  }
});
