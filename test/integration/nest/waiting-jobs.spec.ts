import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { QueueEvents, type Job, type Queue } from 'bullmq';
import {
  DistributedLockModule,
  LockManager,
  MemoryStore,
  WithLock,
  type DistributedLockModuleOptions,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { testRedis, type TestRedis } from './redis.js';
import { until } from './route-application.js';

let redis: TestRedis;
const closers: (() => Promise<unknown>)[] = [];

beforeAll(async () => {
  redis = await testRedis();
});

afterEach(async () => {
  for (const close of closers.splice(0).reverse()) await close();
});

afterAll(() => redis.stop());

/** Each queue has its own prefix, because some tests leave their job in it. */
async function startQueue(name: string) {
  const { hostname: host, port } = new URL(redis.url);
  const options = { connection: { host, port: Number(port) }, prefix: randomUUID() };
  const events = new QueueEvents(name, options);
  closers.push(() => events.close());
  await events.waitUntilReady();
  return { events, imports: [BullModule.forRoot(options), BullModule.registerQueue({ name })] };
}

/** @param outer undefined for a processor without a lock */
function createProcessor(outer?: WithLockDecoratorOptions, inner: WithLockDecoratorOptions = {}, worker = {}) {
  const steps: string[] = [];
  const Locked = outer ? WithLock('outer', outer) : () => undefined;
  @Processor('exports', worker)
  class Exports extends WorkerHost {
    @Locked
    async process(_job: Job): Promise<void> {
      steps.push('charged');
      await this.write();
    }

    @WithLock('inner', inner)
    async write(): Promise<void> {
      steps.push('written');
    }
  }
  return { Exports, steps };
}

/** Adds a job with one attempt while another instance holds the key. */
async function start(
  processor: Type,
  key: string,
  options: Pick<DistributedLockModuleOptions, 'shutdownTimeout'> = {},
) {
  const { events, imports } = await startQueue('exports');
  const store = new MemoryStore();
  const lock = await new LockManager(store).acquire(key);
  closers.push(() => lock.release());
  const locks = DistributedLockModule.forRoot({ store, ...options });
  const app = await Test.createTestingModule({ imports: [...imports, locks], providers: [processor] }).compile();
  app.useLogger(false);
  closers.push(() => app.close());
  await app.init();
  const seen: string[] = [];
  app.get(LockManager).on('waiting', () => void seen.push('waiting'));
  for (const name of ['delayed', 'failed'] as const) events.on(name, () => void seen.push(name));
  const job = await app.get<Queue>(getQueueToken('exports')).add('export', {});
  await until(() => seen.length > 0);
  const finish = async (): Promise<void> => {
    await lock.release();
    await job.waitUntilFinished(events);
  };
  return { app, seen, finish };
}

describe('A job of BullMQ whose own key is busy', () => {
  it.each([
    [{}, {}, 'delayed'],
    [{ wait: '50ms' }, {}, 'waiting'],
    [{}, { maxStartedAttempts: 1 }, 'waiting'],
  ] as const)('with %j and the worker options %j is %s, and then completed', async (outer, worker, first) => {
    const { Exports, steps } = createProcessor(outer, {}, worker);
    const { seen, finish } = await start(Exports, 'outer');
    if ('wait' in outer) await until(() => seen.includes('delayed'));
    await finish();
    expect([seen[0], steps]).toEqual([first, ['charged', 'written']]);
  });

  it("fails with `onBusy: 'throw'`", async () => {
    const { seen } = await start(createProcessor({ onBusy: 'throw' }).Exports, 'outer');
    expect(seen).toEqual(['failed']);
  });

  it('waits if a subclass has done a part of the work before the lock', async () => {
    const { Exports, steps } = createProcessor({});
    class Logged extends Exports {
      override async process(job: Job): Promise<void> {
        steps.push('logged');
        await super.process(job);
      }
    }
    const { seen, finish } = await start(Logged, 'outer');
    await finish();
    expect([seen, steps]).toEqual([['waiting'], ['logged', 'charged', 'written']]);
  });
});

describe('A job of BullMQ that calls a method whose key is busy', () => {
  it.each([undefined, {}])('waits with %j on its processor, so that its earlier part runs once', async (outer) => {
    const { Exports, steps } = createProcessor(outer);
    const { seen, finish } = await start(Exports, 'inner');
    await finish();
    expect([seen, steps]).toEqual([['waiting'], ['charged', 'written']]);
  });

  it('waits for only ten ttls under the lock of its processor', async () => {
    const { seen } = await start(createProcessor({}, { ttl: '200ms' }).Exports, 'inner');
    await until(() => seen.length > 1);
    expect(seen).toEqual(['waiting', 'failed']);
  });

  it.each([{}, { slots: 1 }])("is postponed with `onBusy: 'postpone'`, and starts again: %j", async (inner) => {
    const { Exports, steps } = createProcessor({ onBusy: 'postpone' }, inner);
    const { seen, finish } = await start(Exports, 'inner');
    await finish();
    expect([seen[0], steps.slice(-3)]).toEqual(['delayed', ['charged', 'charged', 'written']]);
  });

  it("is postponed with `onBusy: 'postpone'` if a shutdown ends its wait", async () => {
    const { Exports } = createProcessor({ onBusy: 'postpone' }, { wait: '1h' });
    const { app, seen } = await start(Exports, 'inner', { shutdownTimeout: '100ms' });
    await app.close();
    await until(() => seen.length > 1);
    expect(seen).toEqual(['waiting', 'delayed']);
  });
});
