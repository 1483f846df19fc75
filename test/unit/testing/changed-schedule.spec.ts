import { expect, it } from '@jest/globals';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CronTime } from 'cron';
import { ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { onTestFinished } from '../../support/on-test-finished.js';

class Billing {
  readonly times: string[] = [];

  @Cron('0 0 29 2 *', { name: 'billing', timeZone: 'UTC' })
  @WithLock('billing', { catchUp: { within: '3d', times: 'all' } })
  async bill(@ScheduledTime() time?: Date): Promise<void> {
    this.times.push(time!.toISOString());
  }
}

it('TestLocks.catchUp uses the times of `setTime()`, without waiting', async () => {
  const clock = new ManualRuntime(Date.parse('2030-01-10T12:00Z'));
  const imports = [ScheduleModule.forRoot(), LockingTestingModule.forRoot({ clock })];
  const app = await (await Test.createTestingModule({ imports, providers: [Billing] }).compile()).init();
  onTestFinished(() => app.close());
  const job = app.get(SchedulerRegistry).getCronJob('billing');
  job.setTime(new CronTime('0 5 * * *', 'UTC') as never);

  await app.get(TestLocks).catchUp('Billing.bill', '2d');
  expect(app.get(Billing).times).toEqual(['2030-01-09T05:00:00.000Z', '2030-01-10T05:00:00.000Z']);
});
