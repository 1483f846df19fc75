import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockManager } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { cleanup } from './cleanup.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/migration.md');

describe('The page on migrating from another package', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  async function start() {
    const app = await Test.createTestingModule({ imports: [LockingTestingModule.forRoot()] }).compile();
    afterwards(() => app.close());
    return { locks: app.get(LockManager), others: app.get(TestLocks) };
  }

  it('replaces redlock in a transfer that locks two accounts', async () => {
    const { transfer } = await snippets.claim('function transfer').load<{
      transfer: (locks: LockManager, debit: () => Promise<void>, credit: () => Promise<void>) => Promise<void>;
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
