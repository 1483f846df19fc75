import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
import { findTickScope } from '../../../../lib/jobs/job.js';
import { INSTALL_LIMIT_MS } from '../../../../scripts/conda-forge.mjs';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { cleanup } from '../../docs/cleanup.js';
import { ReportJob } from '../../docs/scenarios/report-job.js';
import { installLibraries, type Load } from '../application.js';
import { eventually } from '../../../support/eventually.js';

type Work = () => Promise<void>;

let load: Load;
let server: RedisServer;
let redis: any;

beforeAll(async () => {
  [load, server] = await Promise.all([installLibraries(), RedisServer.start()]);
  redis = new (load('ioredis'))(server.url);
}, INSTALL_LIMIT_MS);
afterAll(async () => {
  redis?.disconnect();
  await server?.stop();
});

const redlock = () => new (load('redlock').default)([redis], { retryCount: 1000, retryDelay: 20 });
const mutex = (key: string, options: object) => new (load('redis-semaphore').Mutex)(redis, key, options);

describe.each([
  {
    name: 'redlock',
    using: (work: Work) => redlock().using(['account'], 30_000, work),
    tryLock: (key: string) =>
      redlock()
        .acquire([key], 60_000, { retryCount: 0 })
        .then(
          () => true,
          () => false,
        ),
  },
  {
    name: 'redis-semaphore',
    using: async (work: Work) => {
      const lock = mutex('account', { acquireTimeout: 30_000 });
      await lock.acquire();
      await work().finally(() => lock.release());
    },
    tryLock: (key: string) =>
      mutex(key, { lockTimeout: 60_000, acquireAttemptsLimit: 1, refreshInterval: 0 }).tryAcquire(),
  },
])('The rollout from $name', ({ using, tryLock }) => {
  const afterwards = cleanup();
  let namespace: string;
  beforeEach(() => void (namespace = randomUUID().slice(0, 8)));

  async function start(...providers: any[]): Promise<TestingModule> {
    const imports = [
      ScheduleModule.forRoot(),
      DistributedLockModule.forRoot({ nodes: [server.url], namespace, nodeTimeout: '5s' }),
    ];
    const app = await Test.createTestingModule({ imports, providers }).compile();
    afterwards(() => app.close());
    return app.init();
  }

  describe.each([
    ['old', 'both'],
    ['both', 'both'],
    ['both', 'new'],
  ] as const)('with instances that take %s and %s locks', (...stages) => {
    it('refuses no call, and loses no update', async () => {
      let total = 0;
      const work: Work = async () => void (total = await sleep(5, total + 1));
      const calls: Work[] = [];
      for (const stage of stages) {
        const locks = (await start()).get(LockManager);
        calls.push(
          {
            old: () => using(work),
            both: () => locks.withLock('account', { wait: '30s' }, () => using(work)),
            new: () => locks.withLock('account', { wait: '30s' }, work),
          }[stage],
        );
      }
      await Promise.all(calls.flatMap((call) => Array.from({ length: 10 }, call)));
      expect(total).toBe(20);
    });

    it('runs a job once for each scheduled time', async () => {
      const { prototype } = ReportJob;
      Cron('* * * * * *')(prototype, 'run', Object.getOwnPropertyDescriptor(prototype, 'run')!);
      const scheduledSecond = (): number => findTickScope()!.tick.time!;
      const runs: number[] = [];
      // A key for each second replaces the expiry of the old lock, which would depend on the speed of the machine.
      const tryOldLock = () => tryLock(`${namespace}:${scheduledSecond()}`);
      const report = () => void runs.push(scheduledSecond());
      class OldJob {
        @Cron('* * * * * *')
        async run(): Promise<void> {
          if (await tryOldLock()) report();
        }
      }
      for (const stage of stages) {
        const job =
          stage === 'old'
            ? new OldJob()
            : Object.assign(new ReportJob(), { tryOldLock: stage === 'new' ? () => true : tryOldLock, report });
        await start({ provide: 'job', useValue: job });
      }
      runs.length = 0;
      await eventually(async () => expect(new Set(runs).size).toBeGreaterThanOrEqual(3), { timeoutMs: 30_000 });
      expect(runs).toEqual([...new Set(runs)]);
    });
  });
});
