import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { readRecord } from '../../../lib/jobs/storage/stored-jobs.js';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { loadRelease } from '../../support/releases.js';
import { DUE, jobClass, pass, setUpApplications, UTC } from '../../support/locks/job-application.js';

const old = await loadRelease('0.8.0');
const world = setUpApplications();
const NAME = 'Billing.bill';
const PERIOD_MS = 10_000;
const FAILING_RUN = 2;
const timeOf = (run: number) => new Date(Number(DUE) + run * PERIOD_MS);

describe.each([ArchivingStore, today.MemoryStore])('Beside a release whose spans have no scope, on %p', (Store) => {
  it('both know each completed time and the failed one, and the record stays small', async () => {
    const store = new Store();
    const start = ({ WithLock, ScheduledTime, DistributedLockModule: module }: typeof today) => {
      const decorators = [Cron('*/10 * * * * *', UTC), WithLock('billing', { retryFor: 0 })];
      const bill = (time: Date) => Number(time) === Number(timeOf(FAILING_RUN)) && Promise.reject(new RangeError());
      return world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]), { module, store });
    };
    const instances = [await start(old), await start(today)];
    await pass(PERIOD_MS / 2);
    const runners = [0, 0, 0, 0, 0, 1, 1, 1, 1, 0, 1, 0, 1, 0, 0, 0, 1, 1, 1, 1];
    for (const runner of runners) {
      instances[runner]!.store.heal();
      instances[1 - runner]!.store.fail('acquire', 'reject');
      await pass(PERIOD_MS);
    }
    for (const { LockManager } of [old, today]) {
      const locks = new LockManager(store);
      expect((await locks.jobs())[0]!.notDone).toMatchObject([{ first: timeOf(FAILING_RUN), count: 1 }]);
      for (const run of [...runners.keys()].filter((each) => each !== FAILING_RUN))
        expect(await locks.retryJob(NAME, { at: timeOf(run), ifIncomplete: true })).toBe(false);
    }
    const [, entries] = [...(await store.readLogs())].find(([log]) => log.endsWith(' record'))!;
    expect(readRecord(entries, Date.now())!.outcomes!.spans.length).toBeLessThanOrEqual(4);
  });
});
