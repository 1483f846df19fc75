import { describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockBusyError, LockManager, LockSignal, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { eventually } from '../../support/eventually.js';
import { LockingTestingModule, ManualRuntime, TestLocks, testLocksToken, withLocks } from 'nestjs-fenced-lock/testing';

@Injectable()
class BillingService {
  @WithLock('job:billing')
  async bill(): Promise<string> {
    return 'billed';
  }

  @WithLock('job:report', { ttl: '10s' })
  async report(@LockSignal() signal?: AbortSignal): Promise<string> {
    return new Promise((resolve) => signal!.addEventListener('abort', () => resolve('stopped')));
  }

  @WithLock('job:billing', { manager: 'second' })
  async other(): Promise<string> {
    return 'other';
  }
}

describe('LockingTestingModule', () => {
  it('locks in memory, with a store that the test can share', async () => {
    const store = new MemoryStore();
    const app = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot({ store }), LockingTestingModule.forRoot({ name: 'second' })],
      providers: [BillingService],
    }).compile();
    const service = app.get(BillingService);
    await expect(service.bill()).resolves.toBe('billed');

    const elsewhere = await new LockManager(store).acquire('job:billing');
    await expect(service.bill()).rejects.toThrow(LockBusyError);
    await expect(service.other()).resolves.toBe('other');
    await elsewhere.release();
    await expect(service.bill()).resolves.toBe('billed');
    await app.close();
  });

  describe('TestLocks', () => {
    async function start(options: Parameters<typeof LockingTestingModule.forRoot>[0] = {}) {
      const app = await Test.createTestingModule({
        imports: [LockingTestingModule.forRoot(options), LockingTestingModule.forRoot({ name: 'second' })],
        providers: [BillingService],
      }).compile();
      return { app, service: app.get(BillingService), locks: app.get(TestLocks) };
    }

    it('holds a key as another instance', async () => {
      const { app, service, locks } = await start();
      const elsewhere = await locks.holdElsewhere('job:billing');
      await expect(service.bill()).rejects.toThrow(LockBusyError);
      await elsewhere.release();
      await expect(service.bill()).resolves.toBe('billed');
      const secondLocks = app.get<TestLocks>(testLocksToken('second'));
      await using _ = await secondLocks.holdElsewhere('job:billing');
      await expect(service.other()).rejects.toThrow(LockBusyError);
      await expect(service.bill()).resolves.toBe('billed');
      await app.close();
    });

    it('takes a lock from its holder', async () => {
      const { app, service, locks } = await start();
      const report = service.report();
      await eventually(() => locks.expectLocked('job:report'));
      await locks.loseLock('job:report');
      await expect(report).rejects.toMatchObject({ code: 'LOCK_LOST', result: 'stopped', reason: 'disconnected' });
      await locks.expectFree('job:report');
      await expect(locks.loseLock('job:report')).rejects.toThrow(/the key is free/);
      await app.close();
    });

    it('takes a key from all of its readers', async () => {
      const { app, locks } = await start();
      const read = () => app.get(LockManager).acquire('prices', { mode: 'shared' });
      const readers = [await read(), await read()];
      await locks.expectLocked('prices');
      await locks.loseLock('prices');
      expect(readers.map(({ loss }) => loss?.reason)).toEqual(['disconnected', 'disconnected']);
      await locks.expectFree('prices');
      await app.close();
    });

    it('reports the key of a semaphore, whichever slot a call gets', async () => {
      const { app, locks } = await start();
      const takeSlot = () => app.get(LockManager).acquire('pool', { slots: 3 });
      const taken = await locks.takenDuring(async () => [await takeSlot(), await takeSlot(), await takeSlot()]);
      expect(taken).toEqual(['pool', 'pool', 'pool']);
      await app.close();
    });

    it('finds each slot of a key, and takes one at a time', async () => {
      const { app, locks } = await start();
      const takeSlot = () => app.get(LockManager).acquire('pool', { slots: 3 });
      const holders = [await takeSlot(), await takeSlot(), await takeSlot()];
      await using _ = await locks.holdElsewhere('pool:other');
      for (const remaining of [2, 1, 0]) {
        await locks.expectLocked('pool');
        await expect(locks.expectFree('pool')).rejects.toThrow(/it is held/);
        await locks.loseLock('pool');
        expect(holders.filter(({ held }) => held)).toHaveLength(remaining);
      }
      await locks.expectFree('pool');
      await expect(locks.expectLocked('pool')).rejects.toThrow(/the key is free/);
      await expect(locks.loseLock('pool')).rejects.toThrow(/the key is free/);
      await app.close();
    });

    it('works with a manual clock', async () => {
      const clock = new ManualRuntime();
      const { app, service, locks } = await start({ clock, defaults: { wait: '5s' } });
      await using _ = await locks.holdElsewhere('job:billing');
      let refused: unknown;
      void service.bill().catch((error: unknown) => (refused = error));
      await clock.advance(4999);
      expect(refused).toBeUndefined();
      await clock.advance(1);
      expect(refused).toBeInstanceOf(LockBusyError);
      await app.close();
    });

    it('returns the keys that were taken, and checks whether a key is held', async () => {
      const { app, service, locks } = await start();
      expect(await locks.takenDuring(() => service.bill())).toEqual(['job:billing']);
      expect(await locks.takenDuring(() => undefined)).toEqual([]);
      await expect(locks.expectLocked('job:billing')).rejects.toThrow(/"job:billing" was expected to be held/);
      await using _ = await locks.holdElsewhere('job:billing');
      await locks.expectLocked('job:billing');
      await expect(locks.expectFree('job:billing')).rejects.toThrow(/"job:billing" was expected to be free/);
      await app.close();
    });

    it('refuses to take a lock from its holder in a custom store', async () => {
      const { app, locks } = await start({ store: new MemoryStore() });
      await expect(locks.loseLock('job:billing')).rejects.toThrow(/only with the default store/);
      await app.close();
    });

    it('works for an instance that Nest did not create', async () => {
      await expect(new BillingService().bill()).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
      await expect(withLocks(new BillingService()).bill()).resolves.toBe('billed');
      const store = new MemoryStore();
      await using _ = await new LockManager(store).acquire('job:billing');
      const service = withLocks(new BillingService(), new LockManager(store), 'second');
      await expect(service.other()).rejects.toThrow(LockBusyError);
    });
  });
});
