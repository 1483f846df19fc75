import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { pass, setUpApplications } from '../../support/locks/job-application.js';
import { cleanup } from './cleanup.js';
import { ReportJob } from './scenarios/report-job.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/migration.md');

interface LockService {
  acquire(key: string): Promise<boolean>;
  release(key: string): Promise<void>;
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

  describe('refuses a duplicate call as the old lock did, although the module has a default for `wait`,', () => {
    /** Makes the call while another instance holds the key `mail` for a second. */
    async function callAsDuplicate(call: (locks: LockManager) => Promise<unknown>): Promise<unknown> {
      const clock = new ManualRuntime();
      const store = new MemoryStore(clock);
      const first = await new LockManager(store, {}, clock).acquire('mail');
      const locks = new LockManager(store, { defaults: { wait: '10s' } }, clock);
      const outcome = call(locks).catch((error: unknown) => error);
      await clock.advance(1000);
      await first.release();
      return outcome;
    }

    it('in the helper', async () => {
      const { LockService } = await snippets.claim('class LockService').load<{ LockService: Type<LockService> }>();
      expect(await callAsDuplicate((locks) => new LockService(locks).acquire('mail'))).toBe(false);
    });
  });

  // libraries/rollout.spec.ts runs it beside old instances, with the real packages.
  describe('has a job with both locks', () => {
    const OLD_LOCK_MS = 30_000;
    const world = setUpApplications();

    function createOldLock(): () => boolean {
      let expiresAt = 0;
      return () => {
        if (Date.now() < expiresAt) return false;
        expiresAt = Date.now() + OLD_LOCK_MS;
        return true;
      };
    }

    async function startJob(tryOldLock: () => boolean, report: () => unknown) {
      const instance = await world.start(ReportJob);
      Object.assign(instance.app.get(ReportJob), { tryOldLock, report });
      return instance;
    }

    it('that neither repeats the run of an old instance after an outage, nor blocks the next run', async () => {
      const tryOldLock = createOldLock();
      const reports: string[] = [];
      const { store } = await startJob(tryOldLock, () => reports.push(new Date().toISOString()));

      store.fail('acquire', 'reject');
      await pass(10_000);
      expect(tryOldLock()).toBe(true); // An old instance takes the run of 03:00.
      await pass(OLD_LOCK_MS + 5000);
      store.heal();
      await pass(40_000);
      expect(reports).toEqual([expect.stringContaining('T03:01:00')]);
    });

    it.each([
      { release: 'first', attempts: 1, result: 'counts as done without a report' },
      { release: 'second', attempts: 2, result: 'writes the report' },
    ])('whose retry in the $release release $result', async ({ release, attempts }) => {
      const report = jest.fn(async () => undefined).mockRejectedValueOnce(new Error('The database restarts.'));
      const first = await startJob(createOldLock(), report);
      await pass(11_000);
      if (release === 'second') {
        await first.stop();
        await startJob(() => true, report);
      }

      expect(await world.operator.retryJob('ReportJob.run')).toBe(true);
      await pass(25_000);
      expect(report).toHaveBeenCalledTimes(attempts);
      expect((await world.operator.jobs()).map(({ incomplete }) => incomplete)).toEqual([undefined]);
    });
  });
});
