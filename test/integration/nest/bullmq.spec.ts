import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import type { INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { QueueEvents, type Job, type Queue } from 'bullmq';
import { DistributedLockModule, FencingToken, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { testRedis, type TestRedis } from './redis.js';

@Processor('mails')
class Mails extends WorkerHost {
  @WithLock('mail:{0.data.to}')
  async process(job: Job, token?: string, signal?: unknown, @FencingToken() fence?: number): Promise<unknown> {
    return [job.name, typeof token, typeof fence, signal === fence, LockManager.current()?.key];
  }
}

@Processor('careless')
class Careless extends WorkerHost {
  @WithLock('careless')
  async process(_job: Job, @FencingToken() fence?: any): Promise<unknown> {
    return fence;
  }
}

@Processor('chats', { concurrency: 5 })
class Chats extends WorkerHost {
  readonly answered: string[] = [];

  @WithLock('chat')
  async process(job: Job): Promise<void> {
    this.answered.push(job.name);
  }
}

describe('BullMQ processors', () => {
  const store = new MemoryStore();
  let redis: TestRedis;
  let app: INestApplicationContext;
  let events: QueueEvents[];

  beforeAll(async () => {
    redis = await testRedis();
    const { hostname: host, port } = new URL(redis.url);
    const connection = { host, port: Number(port) };
    const module = await Test.createTestingModule({
      imports: [
        BullModule.forRoot({ connection }),
        BullModule.registerQueue({ name: 'mails' }, { name: 'careless' }, { name: 'chats' }),
        DistributedLockModule.forRoot({ store }),
      ],
      providers: [Mails, Careless, Chats],
    }).compile();
    module.useLogger(false);
    app = await module.init();
    events = ['mails', 'careless', 'chats'].map((name) => new QueueEvents(name, { connection }));
    await Promise.all(events.map((each) => each.waitUntilReady()));
  });

  afterAll(async () => {
    await Promise.all(events.map((each) => each.close()));
    await app.close();
    await redis.stop();
  });

  async function process(queue: 'mails' | 'careless'): Promise<unknown> {
    const job = await app.get<Queue>(getQueueToken(queue)).add('welcome', { to: 'ada' });
    return job.waitUntilFinished(events[queue === 'mails' ? 0 : 1] as QueueEvents);
  }

  it('run a job under the lock, and get the token after the arguments of BullMQ', async () => {
    await expect(process('mails')).resolves.toEqual(['welcome', 'string', 'number', false, 'mail:ada']);
  });

  it('postpone a job while the key is busy', async () => {
    const lock = await new LockManager(store).acquire('mail:ada');
    const postponed = once(events[0]!, 'delayed');
    const processed = process('mails');
    await postponed;
    await lock.release();
    await expect(processed).resolves.toContain('mail:ada');
  });

  it('start the jobs of one key in the order in which they have arrived, except for a removed one', async () => {
    const queue = app.get<Queue>(getQueueToken('chats'));
    const lock = await new LockManager(store).acquire('chat');
    const jobs: Job[] = [];
    for (const name of '1234567') {
      const job = await queue.add(name, {});
      // A job that is due again meanwhile is active for a moment, and can't be removed then.
      while (!(await job.isDelayed()) || (name === '3' && (await queue.remove(job.id!)) === 0));
      if (name !== '3') jobs.push(job);
    }
    await lock.release();
    jobs.push(await queue.add('8', {}));
    await Promise.all(jobs.map((job) => job.waitUntilFinished(events[2]!)));
    expect(app.get(Chats).answered.join('')).toBe('1245678');
  });

  it('fail a job instead of overwriting an argument of BullMQ', async () => {
    await expect(process('careless')).rejects.toThrow(
      /Careless\.process.*argument 1.*behind the arguments of the caller/,
    );
  });
});
