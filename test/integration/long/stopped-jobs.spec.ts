import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { BullModule, Processor, WorkerHost } from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';
import { Queue, QueueEvents, UnrecoverableError, type WorkerOptions } from 'bullmq';
import {
  DistributedLockModule,
  LockManager,
  MemoryStore,
  WithLock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { decorate } from '../nest/route-application.js';

let redis: RedisServer;
beforeAll(async () => void (redis = await RedisServer.start()));
afterAll(() => redis.stop());

interface Story {
  work(locks: LockManager): Promise<unknown>;
  /** `false` for a processor without a lock. */
  readonly lock?: WithLockDecoratorOptions | false;
  readonly worker?: Partial<WorkerOptions>;
  readonly isAwaited?: boolean;
}

/** Closes an application during its only job, which has one attempt. */
async function deploy({ work, lock = {}, worker = {}, isAwaited }: Story) {
  const [name, started, errors] = [randomUUID(), Promise.withResolvers<void>(), [] as unknown[]];
  const connection = { url: redis.url };
  @Processor(name, worker)
  class Exports extends WorkerHost {
    async process(_job: unknown): Promise<unknown> {
      started.resolve();
      return work(app.get(LockManager));
    }
  }
  if (lock) decorate(Exports, 'process', [WithLock('export', lock)]);
  const store = new MemoryStore();
  await store.acquire('taken', 'another instance', 600_000);
  const imports = [
    BullModule.registerQueue({ name, connection }),
    DistributedLockModule.forRoot({ store, shutdownTimeout: '500ms' }),
  ];
  const logger = { log: () => undefined, warn: () => undefined, error: (error: unknown) => void errors.push(error) };
  const app = await Test.createTestingModule({ imports, providers: [Exports] })
    .setLogger(logger)
    .compile();
  await app.init();
  const [queue, events] = [new Queue(name, { connection }), new QueueEvents(name, { connection })];
  onTestFinished(() => Promise.all([queue.close(), events.close()]));
  await events.waitUntilReady();
  const job = await queue.add('export', {});
  const awaited = isAwaited && job.waitUntilFinished(events).catch(() => undefined);
  await started.promise;
  await Promise.all([app.close(), awaited]);
  const stored = (await queue.getJob(job.id!))!;
  const state = await stored.getState();
  return { state: state === 'delayed' ? 'waiting' : state, attemptsMade: stored.attemptsMade, errors };
}

class Declined extends UnrecoverableError {}

const untilStopped = (): Promise<unknown> => once(LockManager.current()!.signal, 'abort');
const checksLock = (): Promise<void> => untilStopped().then(() => LockManager.current()!.assertHeld());
const waitsForKey = (locks: LockManager): Promise<void> => locks.withLock('taken', () => undefined);

describe('A job of BullMQ that a shutdown stops', () => {
  it.each<[string, Story]>([
    ['checks its lock', { work: checksLock }],
    ['fails with the error of an aborted step', { work: () => sleep(60_000, 0, LockManager.current()) }],
    ['waits for an inner lock', { work: waitsForKey }],
    ['has no lock, and waits for that of a service', { work: waitsForKey, lock: false }],
    ['postpones its refusals', { work: checksLock, lock: { onBusy: 'postpone' } }],
  ])('goes back to its queue without using an attempt, if it %s', async (_, story) => {
    expect(await deploy(story)).toEqual({ state: 'waiting', attemptsMade: 0, errors: [] });
  });

  it.each<[string, Story]>([
    ['it has returned', { work: untilStopped }],
    ['it is unrecoverable', { work: () => untilStopped().then(() => Promise.reject(new UnrecoverableError('No.'))) }],
    ['its error is a subclass of that', { work: () => untilStopped().then(() => Promise.reject(new Declined())) }],
    ['it fails by itself before the timeout', { work: () => sleep(20).then(() => Promise.reject(new Error('No.'))) }],
    ['this process awaits it', { work: checksLock, isAwaited: true }],
    ['a crash would not repeat it either', { work: checksLock, worker: { maxStalledCount: 0 } }],
    ['its starts are limited', { work: checksLock, worker: { maxStartedAttempts: 1 } }],
    ["it has `onBusy: 'throw'`", { work: checksLock, lock: { onBusy: 'throw' } }],
  ])('fails if %s', async (_, story) => {
    expect(await deploy(story)).toMatchObject({ state: 'failed', attemptsMade: 1 });
  });
});
