import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import * as bull from '@nestjs/bull';
import * as bullMq from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockBusyError, MemoryStore } from 'nestjs-fenced-lock';
import { AsyncResource } from 'node:async_hooks';
import { ApplicationShutdown } from '../../lib/nest/lifecycle/application-shutdown.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { RedisServer } from '../support/servers/redis-server.js';

let redis: RedisServer;
beforeAll(async () => void (redis = await RedisServer.start()));
afterAll(() => redis.stop());

describe('A refusal that nobody handles in a process without a server', () => {
  it('is only logged in the listeners of workers and queues, which have no lock of their own', async () => {
    const contexts = Array.from({ length: 3 }, () => Promise.withResolvers<AsyncResource>());
    const called = (index: number): void => contexts[index]!.resolve(new AsyncResource('listener'));
    @bullMq.Processor('mails')
    class Mails extends bullMq.WorkerHost {
      async process(): Promise<void> {}

      @bullMq.OnWorkerEvent('completed')
      completed(): void {
        called(0);
      }
    }
    @bullMq.QueueEventsListener('mails', { lastEventId: '0' })
    class MailEvents extends bullMq.QueueEventsHost {
      @bullMq.OnQueueEvent('completed')
      completed(): void {
        called(1);
      }
    }
    @bull.Processor('bills')
    class Bills {
      @bull.Process()
      async process(): Promise<void> {}

      @bull.OnQueueCompleted()
      completed(): void {
        called(2);
      }
    }
    const imports = [
      bullMq.BullModule.registerQueue({ name: 'mails', connection: { url: redis.url } }),
      bull.BullModule.registerQueue({ name: 'bills', url: redis.url }),
      DistributedLockModule.forRoot({ store: new MemoryStore() }),
    ];
    const error = jest.fn();
    const app = await Test.createTestingModule({ imports, providers: [Mails, MailEvents, Bills] })
      .setLogger({ log: () => undefined, warn: () => undefined, error })
      .compile();
    onTestFinished(() => app.close());
    await app.init();
    await app.get(bullMq.getQueueToken('mails')).add('mail', {});
    await app.get(bull.getQueueToken('bills')).add({});

    const isHandled = (): boolean =>
      app.get(ApplicationShutdown).unhandledRefusals.handle(new LockBusyError('key', undefined, 0));
    const listeners = await Promise.all(contexts.map(({ promise }) => promise));
    expect(listeners.map((listener) => listener.runInAsyncScope(isHandled))).toEqual([true, true, true]);
    expect([isHandled(), error.mock.calls.length]).toEqual([false, 3]);
  });
});
