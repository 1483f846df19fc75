import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import type { Queue } from 'bullmq';
import { WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { eventually } from '../../support/eventually.js';
import { cleanup } from './cleanup.js';
import { startQueue } from './queue.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/queues.md');
beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

describe('the queue processor', () => {
  const afterwards = cleanup();
  const processor = snippets.claim('class InvoicesProcessor');

  it('is postponed while another instance works for the same customer, and gets the fencing token', async () => {
    const { InvoicesProcessor } = await processor.load<{ InvoicesProcessor: Type }>();
    const { events, imports } = await startQueue('invoices', afterwards);
    const module = await Test.createTestingModule({
      imports: [...imports, LockingTestingModule.forRoot()],
      providers: [InvoicesProcessor],
    }).compile();
    afterwards(() => module.close());
    module.useLogger(false);
    await module.init();
    const elsewhere = await module.get(TestLocks).holdElsewhere('customer:7');

    const queue = module.get<Queue>(getQueueToken('invoices'));
    const job = await queue.add('send', { customerId: 7 });
    await eventually(async () => expect(await job.isDelayed()).toBe(true));
    await elsewhere.release();
    const result = (await job.waitUntilFinished(events)) as { customer: number; fence: number };
    expect(result.customer).toBe(7);
    expect(result.fence).toBeGreaterThan(elsewhere.fencingToken);
  });

  it('completes each export, and runs one for each tenant and three in all', async () => {
    const { ExportsProcessor } = await snippets.claim('class ExportsProcessor').load<{ ExportsProcessor: Type }>();
    using log = jest.spyOn(console, 'log').mockReturnValue();
    const { imports } = await startQueue('exports', afterwards);
    const module = await Test.createTestingModule({
      imports: [...imports, LockingTestingModule.forRoot()],
      providers: [ExportsProcessor],
    }).compile();
    afterwards(() => module.close());
    module.useLogger(false);
    await module.init();
    const keys = ['exports', 'exports#slot-2', 'exports#slot-3'];
    const slots = await Promise.all(keys.map((key) => module.get(TestLocks).holdElsewhere(key)));

    const queue = module.get<Queue>(getQueueToken('exports'));
    await queue.addBulk([...'aabbcd'].map((tenant) => ({ name: 'export', data: { tenant } })));
    await eventually(async () => expect(await queue.getDelayedCount()).toBe(6));
    expect(log).not.toHaveBeenCalled();
    for (const slot of slots) await slot.release();
    await eventually(async () => expect(await queue.getCompletedCount()).toBe(6));
    expect(log).toHaveBeenCalledTimes(6);
  });

  it.each([
    ['`keepLastIfActive`', [0, 40]],
    ['a plain `deduplication`', [0]],
  ])('of a sync that gets 40 webhooks with %s sees the changes %j', async (option, expected) => {
    const { ShopsService } = await snippets.claim('class ShopsService').load<{ ShopsService: Type }>();
    const seen: number[] = [];
    const burst = Promise.withResolvers<void>();
    let changes = 0;
    @Processor('shops', { concurrency: 5 })
    class ShopsProcessor extends WorkerHost {
      @WithLock('shop:{0.data.shop}')
      async process(_job: unknown): Promise<void> {
        seen.push(changes);
        await burst.promise;
      }
    }
    const { imports } = await startQueue('shops', afterwards);
    const module = await Test.createTestingModule({
      imports: [...imports, LockingTestingModule.forRoot()],
      providers: [ShopsService, ShopsProcessor],
    }).compile();
    afterwards(() => module.close());
    module.useLogger(false);
    await module.init();
    const queue = module.get<Queue>(getQueueToken('shops'));
    const onWebhook = (shop: string): Promise<unknown> =>
      option.includes('plain')
        ? queue.add('sync', { shop }, { deduplication: { id: shop } })
        : module.get(ShopsService).onWebhook(shop);

    await onWebhook('acme');
    await eventually(() => expect(seen).toEqual([0]));
    for (; changes < 40; changes++) await onWebhook('acme');
    burst.resolve();
    await eventually(async () => expect(await queue.getCompletedCount()).toBe(expected.length));
    expect([seen, await queue.getJobCountByTypes('waiting', 'active', 'delayed')]).toEqual([expected, 0]);
  });

  it('of a repeating job drops the repeats that are due during a slow run on another instance', async () => {
    const synchronize = jest.fn();
    @Processor('sync')
    class SyncProcessor extends WorkerHost {
      @WithLock('sync', { onBusy: 'skip' })
      async process(): Promise<void> {
        synchronize();
      }
    }
    const { imports } = await startQueue('sync', afterwards);
    const module = await Test.createTestingModule({
      imports: [...imports, LockingTestingModule.forRoot()],
      providers: [SyncProcessor],
    }).compile();
    afterwards(() => module.close());
    module.useLogger(false);
    await module.init();
    const slowRun = await module.get(TestLocks).holdElsewhere('sync');

    const queue = module.get<Queue>(getQueueToken('sync'));
    await queue.upsertJobScheduler('sync', { every: 50 });
    await eventually(async () => expect(await queue.getCompletedCount()).toBeGreaterThanOrEqual(10));
    expect(await queue.getDelayedCount()).toBeLessThanOrEqual(1);
    expect(synchronize).not.toHaveBeenCalled();
    await slowRun.release();
    await eventually(() => expect(synchronize).toHaveBeenCalled());
  });
});
