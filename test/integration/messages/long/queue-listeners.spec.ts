import { expect, it } from '@jest/globals';
import * as bull from '@nestjs/bull';
import * as bullMq from '@nestjs/bullmq';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisServer } from '../../../support/servers/redis-server.js';

@Injectable()
class Accounts {
  readonly counted: string[] = [];

  @WithLock('account')
  async count(listener: string): Promise<void> {
    this.counted.push(listener);
  }
}

@bullMq.Processor('mails')
class Mails extends bullMq.WorkerHost {
  constructor(private readonly accounts: Accounts) {
    super();
  }

  async process(): Promise<void> {}

  @bullMq.OnWorkerEvent('completed')
  async completed(): Promise<void> {
    await this.accounts.count('@OnWorkerEvent');
  }
}

@bullMq.QueueEventsListener('mails', { lastEventId: '0' })
class Watcher extends bullMq.QueueEventsHost {
  constructor(private readonly accounts: Accounts) {
    super();
  }

  @bullMq.OnQueueEvent('completed')
  async completed(): Promise<void> {
    await this.accounts.count('@OnQueueEvent');
  }
}

@bull.Processor('bills')
class Bills {
  constructor(private readonly accounts: Accounts) {}

  @bull.Process('bill')
  async process(): Promise<void> {}

  @bull.OnQueueCompleted({ name: 'bill' })
  async completed(): Promise<void> {
    await this.accounts.count('@OnQueueCompleted');
  }
}

it('A locked service waits for its key below the events of workers and queues', async () => {
  const server = await RedisServer.start();
  onTestFinished(() => server.stop());
  const redis = { host: '127.0.0.1', port: server.port };
  const imports = [
    bullMq.BullModule.registerQueue({ name: 'mails', connection: redis }),
    bull.BullModule.registerQueue({ name: 'bills', redis }),
    DistributedLockModule.forRoot({ store: new MemoryStore() }),
  ];
  const module = await Test.createTestingModule({ imports, providers: [Accounts, Mails, Watcher, Bills] }).compile();
  const app = await module.init();
  onTestFinished(() => app.close());
  const locks = app.get(LockManager);
  let waiting = 0;
  locks.on('waiting', () => waiting++);

  const holder = await locks.acquire('account');
  await app.get(bullMq.getQueueToken('mails')).add('mail', {});
  await app.get(bull.getQueueToken('bills')).add('bill', {});
  await eventually(() => expect(waiting).toBe(3));
  await holder.release();
  const { counted } = app.get(Accounts);
  await eventually(() => expect(counted.toSorted()).toEqual(['@OnQueueCompleted', '@OnQueueEvent', '@OnWorkerEvent']));
});
