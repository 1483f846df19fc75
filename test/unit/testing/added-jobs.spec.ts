import { describe, expect, it } from '@jest/globals';
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CronJob } from 'cron';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { jobClass } from '../../support/locks/job-application.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const HOUR_MS = 3_600_000;

/** Each region has a daily job that was due an hour ago. */
async function start(...regions: string[]) {
  const sent: string[] = [];
  const lock = WithLock('report:{0}', { oncePerTick: true, catchUp: '3h' });
  const Reports = jobClass('Reports.send', [lock], (region: string) => sent.push(region));
  const imports = [ScheduleModule.forRoot(), LockingTestingModule.forRoot()];
  const app = await (await Test.createTestingModule({ imports, providers: [Reports] }).compile()).init();
  onTestFinished(() => app.close());
  const due = new Date(Date.now() - HOUR_MS);
  const cronTime = `${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;
  for (const region of regions) {
    const job = CronJob.from({ cronTime, timeZone: 'UTC', onTick: () => app.get(Reports).send(region) });
    app.get(SchedulerRegistry).addCronJob(`report-${region}`, job);
    job.start();
  }
  const names = async () => (await app.get(LockManager).jobs()).map(({ name }) => name);
  return { sent, names, locks: app.get(TestLocks) };
}

describe('TestLocks.catchUp for a job from `addCronJob`', () => {
  it('takes the name of its method if there is only one such job', async () => {
    const { sent, names, locks } = await start('north');
    await locks.catchUp('Reports.send', '2h');
    expect([sent, await names()]).toEqual([['north'], ['Reports.send']]);
  });

  it('takes the names that `jobs()` shows for several jobs', async () => {
    const { sent, names, locks } = await start('north', 'south');
    const listed = ['Reports.send (report-north)', 'Reports.send (report-south)'];
    await expect(locks.catchUp('Reports.send', '2h')).rejects.toThrow('`caller`');
    for (const name of listed) await locks.catchUp(name, '2h');
    expect([sent, await names()]).toEqual([['north', 'south'], listed]);
    await expect(locks.catchUp('Reports.send (report-west)', '2h')).rejects.toThrow('runs no job');
  });
});
