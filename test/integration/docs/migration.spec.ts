import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Logger, type Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { cleanup } from './cleanup.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/migration.md');

interface LockService {
  acquire(key: string): Promise<boolean>;
  release(key: string): Promise<void>;
}

interface CronService {
  add(name: string, cronTime: string, callback: () => Promise<void>): void;
}

describe('The page on migrating from another package', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  async function start() {
    const app = await Test.createTestingModule({ imports: [LockingTestingModule.forRoot()] }).compile();
    afterwards(() => app.close());
    return { locks: app.get(LockManager), others: app.get(TestLocks) };
  }

  it('replaces a helper with acquire and release, which never frees the lock of another holder', async () => {
    const { LockService } = await snippets.claim('class LockService').load<{ LockService: Type<LockService> }>();
    const { locks, others } = await start();
    const helper = new LockService(locks);

    expect(await Promise.all([helper.acquire('a'), helper.acquire('a')])).toEqual([true, false]);
    await helper.release('a');
    expect(await helper.acquire('a')).toBe(true);

    // Until the first caller has released its lost lock, no second one of this process may take its place in the map.
    await others.loseLock('a');
    expect(await helper.acquire('a')).toBe(false);
    await others.holdElsewhere('a');
    await helper.release('a');
    expect(await locks.isLocked('a')).toBe(true);
    expect(await helper.acquire('a')).toBe(false);
  });

  it('starts each run of the jobs from addCronJob on one instance, and records a failure for its job', async () => {
    const { CronService } = await snippets.claim('class CronService').load<{ CronService: Type<CronService> }>();
    using errors = jest.spyOn(Logger, 'error').mockReturnValue();
    jest.useFakeTimers({
      now: new Date('2027-03-01T01:59:50Z'),
      doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
    });
    afterwards(async () => void jest.useRealTimers());
    const store = new MemoryStore();
    const clean = jest.fn(async () => undefined);
    const report = jest.fn(() => Promise.reject(new Error('No data')));
    const startInstance = async (): Promise<LockManager> => {
      const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store })];
      const app = await (await Test.createTestingModule({ imports, providers: [CronService] }).compile()).init();
      afterwards(() => app.close());
      app.get(CronService).add('cleanup', '* * * * *', clean);
      app.get(CronService).add('report', '0 2 * * *', report);
      return app.get(LockManager);
    };
    const locks = await startInstance();
    await startInstance();

    await jest.advanceTimersByTimeAsync(90_000);
    expect([clean, report, errors].map(({ mock }) => mock.calls.length)).toEqual([2, 1, 1]);
    const jobs = await locks.jobs();
    expect(jobs.map(({ name, incomplete }) => [name, incomplete?.result]).sort()).toEqual([
      [expect.stringContaining('cleanup'), undefined],
      [expect.stringContaining('report'), 'failed'],
    ]);
  });

  it('replaces redlock in a transfer that locks two accounts', async () => {
    const { transfer } = await snippets.claim('function transfer').load<{
      transfer: (locks: LockManager, check: () => Promise<void>, move: () => Promise<void>) => Promise<void>;
    }>();
    const { locks, others } = await start();
    const seen: boolean[] = [];
    const note = async (): Promise<void> => {
      for (const key of ['account:1', 'account:2']) seen.push(await locks.isLocked(key));
    };
    await transfer(locks, note, note);
    expect(seen).toEqual([true, true, true, true]);

    const lost = transfer(locks, () => others.loseLock('account:1'), note);
    await expect(lost).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(seen).toHaveLength(4);
  });

  it('replaces the mutex of redis-semaphore in a report that stops when its lock is lost', async () => {
    const { writeReport } = await snippets
      .claim('function writeReport')
      .load<{ writeReport: (locks: LockManager, next: () => Promise<boolean>) => Promise<boolean> }>();
    const { locks, others } = await start();
    let left = 3;
    expect(await writeReport(locks, async () => --left > 0)).toBe(true);
    expect(left).toBe(0);

    left = 3;
    const elsewhere = await others.holdElsewhere('report');
    expect(await writeReport(locks, async () => --left > 0)).toBe(false);
    expect(left).toBe(3);
    await elsewhere.release();

    expect(await writeReport(locks, () => others.loseLock('report').then(() => --left > 0))).toBe(false);
    expect(left).toBe(2);
  });

  it('has a test for each example', () => {
    // libraries/rollout.spec.ts runs these with the real packages.
    for (const text of ['function withBothLocks', 'class ReportJob']) snippets.claim(text);
  });
});
