import { describe, expect, it } from '@jest/globals';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { jobClass, UTC } from '../../support/locks/job-application.js';
import { onTestFinished } from '../../support/on-test-finished.js';

/** Returns the days for which a job at 02:00 has started. Its first attempt fails. */
async function catchUpAt(now: string, options: WithLockDecoratorOptions, downtime: '1h' | '36h' | '7d') {
  const days: number[] = [];
  const sync = (time: Date) => days.push(time.getUTCDate()) === 1 && Promise.reject(new Error('Offline'));
  const Nightly = jobClass('Nightly.sync', [Cron('0 2 * * *', UTC), WithLock('sync', options)], sync, [
    ScheduledTime(),
  ]);
  const clock = new ManualRuntime(Date.parse(now));
  const imports = [ScheduleModule.forRoot(), LockingTestingModule.forRoot({ clock })];
  const app = await (await Test.createTestingModule({ imports, providers: [Nightly] }).compile()).init();
  app.useLogger(false);
  onTestFinished(() => app.close());
  await app.get(TestLocks).catchUp('Nightly.sync', downtime);
  return days;
}

describe.each(['2030-01-10T02:30Z', '2030-01-10T15:00Z', '2030-01-11T01:59Z'])('TestLocks.catchUp at %s', (now) => {
  it.each([
    [{ catchUp: '12h' }, '1h', [10]],
    [{ catchUp: { within: '12h', retryErrors: true } }, '7d', [10, 10]],
    [{ catchUp: { within: '60h', times: 'all' } }, '7d', [8, 9, 10]],
    [{ catchUp: { within: '60h', times: 'all' } }, '36h', [9, 10]],
  ] as const)('has the usual result for %j after %s', async (options, downtime, days) => {
    expect(await catchUpAt(now, options, downtime)).toEqual(days);
  });
});
