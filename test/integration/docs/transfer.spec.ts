import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { getQueueToken } from '@nestjs/bullmq';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { Queue } from 'bullmq';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { cleanup } from './cleanup.js';
import { startQueue } from './queue.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/transfer.md');

describe('The page on transferred locks', () => {
  const afterwards = cleanup();
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('shows a request that takes a lock, and a BullMQ worker that finishes the work', async () => {
    const { ExportsController, ExportsProcessor } = await snippets
      .claim('class ExportsController')
      .load<{ ExportsController: Type; ExportsProcessor: Type }>();
    const { redis, events, imports } = await startQueue('exports', afterwards);
    const module = await Test.createTestingModule({
      imports: [...imports, DistributedLockModule.forRoot({ nodes: [redis.url] })],
      controllers: [ExportsController],
      providers: [ExportsProcessor],
    }).compile();
    const app = module.createNestApplication({ logger: false });
    afterwards(() => app.close());
    await app.listen(0, '127.0.0.1');
    const url = `${await app.getUrl()}/accounts/7/export`;
    const post = (): Promise<Response> => fetch(url, { method: 'POST' });

    const queue = module.get<Queue>(getQueueToken('exports'));
    await queue.pause();
    expect(await (await post()).json()).toEqual({ started: 7 });
    expect((await post()).status).toBe(409);
    const [job] = await queue.getJobs();
    await queue.resume();
    expect(await job!.waitUntilFinished(events)).toEqual({ exported: 7, token: expect.any(Number) });
    expect((await post()).status).toBe(201);
  });

  it('shows a worker that takes a new lock if its job runs again', async () => {
    interface Processor {
      process(job: object): Promise<{ token: number }>;
    }
    const { ExportsProcessor } = await snippets
      .claim('class ExportsProcessor')
      .load<{ ExportsProcessor: new (locks: LockManager) => Processor }>();
    const locks = new LockManager(new MemoryStore());
    const lock = await locks.acquire('export:7');
    const job = { data: { account: 7, ticket: await lock.transfer({ within: '10m' }) } };
    const processor = new ExportsProcessor(locks);
    expect((await processor.process(job)).token).toBe(lock.fencingToken);
    expect((await processor.process(job)).token).toBeGreaterThan(lock.fencingToken);
  });
});
