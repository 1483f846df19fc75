import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import * as NestBull from '@nestjs/bull';
import * as NestBullMq from '@nestjs/bullmq';
import { Controller, Get, type ModuleMetadata } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import Bull from 'bull';
import { Queue, QueueEvents } from 'bullmq';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { deferred } from '../nest/deferred.js';

let redis: RedisServer;
beforeAll(async () => {
  redis = await RedisServer.start();
});
afterAll(() => redis.stop());

/** A queue with one locked processor, and a producer outside of the application. */
interface TestQueue extends Required<Pick<ModuleMetadata, 'imports' | 'providers'>> {
  add(): Promise<unknown>;
  addAndAwait(): Promise<unknown>;
  count(): Promise<{ active: number; completed: number; waiting: number }>;
  pauseWorker(app: { get<T>(token: never): T }): Promise<void>;
}

const address = () => ({ host: '127.0.0.1', port: Number(new URL(redis.url).port) });

async function bull(work: () => Promise<unknown>): Promise<TestQueue> {
  const name = randomUUID();
  @NestBull.Processor(name)
  class Renderer {
    @NestBull.Process()
    @WithLock('pdf:{0.id}')
    async render(_job: Bull.Job): Promise<unknown> {
      return work();
    }
  }
  const queue = new Bull(name, { redis: address() });
  onTestFinished(() => queue.close());
  await queue.isReady();
  return {
    imports: [NestBull.BullModule.registerQueue({ name, redis: address() })],
    providers: [Renderer],
    add: () => queue.add({}),
    addAndAwait: async () => (await queue.add({})).finished(),
    count: () => queue.getJobCounts(),
    pauseWorker: (app) => app.get<Bull.Queue>(NestBull.getQueueToken(name) as never).pause(true),
  };
}

async function bullMq(work: () => Promise<unknown>): Promise<TestQueue> {
  const name = randomUUID();
  @NestBullMq.Processor(name)
  class Renderer extends NestBullMq.WorkerHost {
    @WithLock('pdf:{0.id}')
    async process(_job: unknown): Promise<unknown> {
      return work();
    }
  }
  const connection = address();
  const [queue, events] = [new Queue(name, { connection }), new QueueEvents(name, { connection })];
  onTestFinished(() => Promise.all([queue.close(), events.close()]));
  await events.waitUntilReady();
  return {
    imports: [NestBullMq.BullModule.registerQueue({ name, connection })],
    providers: [Renderer],
    add: () => queue.add('pdf', {}),
    addAndAwait: async () => (await queue.add('pdf', {})).waitUntilFinished(events),
    count: () => queue.getJobCounts() as never,
    pauseWorker: (app) => app.get<Renderer>(Renderer as never).worker.pause(),
  };
}

async function start(queue: TestQueue, { controllers = [] }: ModuleMetadata = {}, hooks: object = {}) {
  const module = await Test.createTestingModule({
    imports: [...queue.imports, DistributedLockModule.forRoot({ store: new MemoryStore(), shutdownTimeout: '1m' })],
    providers: [...queue.providers, { provide: 'hooks', useValue: hooks }],
    controllers,
  }).compile();
  const app = module.createNestApplication({ logger: false });
  await app.listen(0, '127.0.0.1');
  return app;
}

describe.each([
  ['Bull', bull],
  ['BullMQ', bullMq],
])('A shutdown with %s', (_, createQueue) => {
  /** Starts an application whose first job runs until the shutdown has begun. */
  async function startBusy(metadata?: (queue: TestQueue) => ModuleMetadata, hooks?: (queue: TestQueue) => object) {
    const [started, mayEnd] = [deferred(), deferred()];
    const queue = await createQueue(async () => {
      started.resolve();
      await mayEnd.promise;
      return 'pdf';
    });
    const app = await start(queue, metadata?.(queue), hooks?.(queue));
    await Promise.all([queue.add(), started.promise]);
    const close = async (): Promise<void> => {
      app.get(LockManager).context.shutdown.services.add({ stop: () => mayEnd.resolve() });
      await app.close();
    };
    return { app, queue, close };
  }

  it('ends the running job, and neither starts nor strands one of the backlog', async () => {
    const { queue, close } = await startBusy();
    await Promise.all([queue.add(), queue.add()]);
    await close();
    expect(await queue.count()).toMatchObject({ completed: 1, active: 0, waiting: 2 });
  });

  it.each(['locked', 'unlocked'])('answers a request that awaits its job: %s', async (route) => {
    const [arrived, isClosing] = [deferred(), deferred()];
    // Nest closes a worker of BullMQ before it waits for requests, also without this package.
    const needsHook = createQueue === bullMq && route === 'unlocked';
    const hooks = () => (needsHook ? { onModuleDestroy: (): Promise<unknown> => response } : {});
    const { app, close } = await startBusy((queue) => {
      @Controller()
      class Invoices {
        @Get('unlocked')
        async print(): Promise<unknown> {
          arrived.resolve();
          await isClosing.promise;
          return queue.addAndAwait();
        }

        @Get('locked')
        @WithLock('invoice')
        async printLocked(): Promise<unknown> {
          return this.print();
        }
      }
      return { controllers: [Invoices] };
    }, hooks);
    const response = fetch(`${await app.getUrl()}/${route}`, { headers: { connection: 'close' } });
    await arrived.promise;
    app.get(LockManager).context.shutdown.services.add({ stop: () => isClosing.resolve() });
    await close();
    expect(await (await response).text()).toBe('pdf');
  });

  it('runs a job that a hook awaits', async () => {
    let result: unknown;
    const { close } = await startBusy(undefined, (queue) => ({
      onModuleDestroy: async () => (result = await queue.addAndAwait()),
    }));
    await close();
    expect(result).toBe('pdf');
  });

  it('keeps the pause of a hook, however long the other hooks take', async () => {
    const { app, queue, close } = await startBusy(undefined, (own) => ({
      onModuleDestroy: (): Promise<void> => own.pauseWorker(app),
      beforeApplicationShutdown: () => sleep(1500),
    }));
    await queue.add();
    await close();
    expect(await queue.count()).toMatchObject({ completed: 1, active: 0, waiting: 1 });
  });
});

it('A worker of BullMQ starts no job after a hook has closed the database, however long the hooks take', async () => {
  const database = { isOpen: true, lateJobs: 0 };
  const queue = await bullMq(async () => void (database.isOpen || database.lateJobs++));
  const onModuleDestroy = async (): Promise<void> => {
    database.isOpen = false;
    await queue.add();
    await sleep(2500);
  };
  const app = await start(queue, {}, { onModuleDestroy });
  await queue.addAndAwait();
  await app.close();
  expect([database.lateJobs, await queue.count()]).toMatchObject([0, { waiting: 1 }]);
});
