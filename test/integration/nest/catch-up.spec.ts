import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { deferred } from './deferred.js';

// Needs each internal of `@nestjs/schedule` and `cron` that starts a run: the job of a method, its times and its state.
it('`catchUp` starts a missed run through the job of the scheduler', async () => {
  const started = deferred<Date | undefined>();
  @Injectable()
  class Jobs {
    @Cron('0 9 * * *', { timeZone: 'Asia/Tokyo' })
    @WithLock('billing', { catchUp: '3d' })
    async bill(@ScheduledTime() time?: Date): Promise<void> {
      started.resolve(time);
    }

    @Interval(3_600_000)
    @WithLock('sync')
    async sync(): Promise<void> {}
  }
  const store = new MemoryStore();
  const DAY_MS = 86_400_000;
  const midnight = Math.floor(Date.now() / DAY_MS) * DAY_MS;
  const deployed = { at: midnight - 1000, nextAt: midnight, schedule: '0 9 * * *', catchUpMs: 3 * DAY_MS };
  await store.appendToLog('Jobs.bill scheduled', JSON.stringify(deployed), DAY_MS);
  const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store })];
  const app = await Test.createTestingModule({ imports, providers: [Jobs] }).compile();
  await app.enableShutdownHooks().init();
  try {
    expect([midnight, midnight + DAY_MS]).toContain(Number(await started.promise));
    expect((await app.get(LockManager).jobs()).map(({ name }) => name)).toEqual(['Jobs.bill', 'Jobs.sync']);
  } finally {
    await app.close();
  }
}, 60_000);
