import { expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, WithLock } from 'nestjs-fenced-lock';
import { jobClass, pass, setUpApplications } from '../../../support/locks/job-application.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

const world = setUpApplications();
const billing = () => jobClass('Billing.bill', [Cron('0 3 * * *'), WithLock('billing')], () => undefined);

it('A job that others run in another zone also fails the start if the scheduler starts after the lock module', async () => {
  process.env.TZ = 'America/New_York';
  await world.start(billing());
  await pass(2000);
  process.env.TZ = 'UTC';
  const imports = [DistributedLockModule.forRoot({ store: world.memory }), ScheduleModule.forRoot()];
  const app = await Test.createTestingModule({ imports, providers: [billing()] }).compile();
  onTestFinished(() => app.close().catch(() => undefined));
  await expect(app.init()).rejects.toThrow('`timeZone`');
});
