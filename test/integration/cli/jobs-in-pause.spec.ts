import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { setTimeout as sleep } from 'node:timers/promises';
import { DistributedLockModule, LockManager, WithLock } from 'nestjs-fenced-lock';
import { START_GRACE_MS } from '../../../lib/jobs/record/job-record.js';
import { on } from '../../support/clients/on-redis.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { CliRun } from './cli-run.js';

@Injectable()
class Billing {
  @Cron('* * * * * *')
  @WithLock('billing')
  async bill(): Promise<void> {}
}

it('The command jobs reads while Redis pauses, but changes nothing', async () => {
  const server = await RedisServer.start();
  onTestFinished(() => server.stop());
  const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ nodes: [server.url] })];
  const module = { module: class AppModule {}, imports, providers: [Billing] };
  const app = await NestFactory.createApplicationContext(module, { logger: false });
  await eventually(async () =>
    expect(await app.get(LockManager).jobs()).toMatchObject([{ lastSuccess: expect.any(Date) }]),
  );
  await app.close();
  // The runs that are missed meanwhile need a look at their markers. The first one is due within a second.
  await sleep(1500 + START_GRACE_MS);
  const cli = async (...args: string[]) => {
    await on(server, (redis) => redis.set('lock:marker', Date.now()));
    const run = await CliRun.start(['jobs', ...args], { REDIS_URL: server.url });
    return { code: (await run.exited).code, said: run.output };
  };

  expect(await cli()).toEqual({ code: 0, said: expect.stringMatching(/Redis pauses[^]*Billing\.bill /) });
  expect(await cli('Billing.bill', '--retry')).toMatchObject({ said: expect.stringContaining('in quarantine') });
});
