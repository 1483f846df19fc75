import { describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, ScheduledTime, WithLock, type DistributedLockModuleOptions } from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../support/eventually.js';
import { PostgresServer } from '../../support/postgres-server.js';
import { RedisServer } from '../../support/redis-server.js';
import { CliRun } from './cli-run.js';

const MISSED_RUNS = 30;

async function startInstance(options: DistributedLockModuleOptions, billed: number[]) {
  class Billing {
    @Cron('* * * * * *')
    @WithLock('billing')
    async bill(@ScheduledTime() time: Date) {
      billed.push(Number(time));
    }
  }
  const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot(options)];
  const root = { module: class Root {}, imports, providers: [Billing] };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  return app.enableShutdownHooks(['SIGTERM']);
}

const STORES = [
  {
    name: 'Redis',
    start: () => RedisServer.start(),
    variable: 'REDIS_URL',
    options: (url: string) => ({ nodes: [url] }),
  },
  {
    name: 'PostgreSQL',
    start: () => PostgresServer.start(),
    variable: 'DATABASE_URL',
    options: (url: string) => ({ store: postgres(url) }),
  },
];

describe('The command that `jobs` advises after a downtime', () => {
  it.concurrent.each(STORES)('completes each missed run once on $name', async ({ start, variable, options }) => {
    const server = await start();
    const billed: number[] = [];
    const jobs = async (...flags: string[]) => {
      const run = await CliRun.start(['jobs', 'Billing.bill', ...flags], { [variable]: server.url });
      await run.exited;
      return run.output;
    };
    let apps = [await startInstance(options(server.url), billed)];
    try {
      await eventually(() => expect(billed).not.toEqual([]));
      await apps.pop()!.close();
      const before = billed.at(-1)!;
      const missed = Array.from({ length: MISSED_RUNS }, (_, index) => before + (index + 1) * 1000);
      await sleep((MISSED_RUNS + 1) * 1000);
      apps = await Promise.all([1, 2].map(() => startInstance(options(server.url), billed)));
      await eventually(() => expect(billed.at(-1)).toBeGreaterThan(before));

      const [advice] = /--retry --at \S+\/\S+ --if-incomplete/.exec(await jobs())!;
      await jobs(...advice.split(' '));

      await eventually(() => expect(billed.filter((time) => missed.includes(time))).toEqual(missed), {
        timeoutMs: 240_000,
      });
      expect(billed).toEqual([...new Set(billed)]);
    } finally {
      await Promise.all(apps.map((app) => app.close()));
      await server.stop();
    }
  });
});
