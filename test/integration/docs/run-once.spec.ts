import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime } from 'nestjs-fenced-lock/testing';
import { createHmac } from 'node:crypto';
import { onTestFinished } from '../../support/on-test-finished.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/run-once.md');

/** Starts an application with one class of the page, and returns its instance. */
async function start<T extends object>(Class: Type<T>, store: MemoryStore): Promise<[T, LockManager]> {
  const imports = [DistributedLockModule.forRoot({ store })];
  const module = await Test.createTestingModule({ imports, providers: [Class] }).compile();
  await module.init();
  return [module.get(Class), module.get(LockManager)];
}

describe('The page on work that runs once', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('shows work that only the first instance does at its start', async () => {
    const { PricesService } = await snippets
      .claim('class PricesService')
      .load<{ PricesService: Type<{ imports: number }> }>();
    const store = new MemoryStore();
    const instances = await Promise.all([1, 2, 3].map(() => start(PricesService, store)));
    expect(instances.map(([service]) => service.imports).sort()).toEqual([0, 0, 1]);
    expect(await instances[0]![1].isDone('prices', 'import-2026-12')).toBe(true);
  });

  it('shows a webhook that is processed once for each id, for three days, and only with a signature', async () => {
    const { WebhooksController } = await snippets
      .claim('class WebhooksController')
      .load<{ WebhooksController: Type }>();
    process.env.WEBHOOK_SECRET = 'secret';
    const clock = new ManualRuntime();
    const module = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot({ clock })],
      controllers: [WebhooksController],
    }).compile();
    const app = module.createNestApplication({ logger: false, rawBody: true });
    onTestFinished(() => app.close());
    await app.listen(0, '127.0.0.1');
    const deliver = async (id: string, secret?: string): Promise<[number, string]> => {
      const body = JSON.stringify({ id });
      const headers = new Headers({ 'Content-Type': 'application/json' });
      if (secret) headers.set('X-Signature', createHmac('sha256', secret).update(body).digest('hex'));
      const response = await fetch(`${await app.getUrl()}/webhooks/payments`, { method: 'POST', headers, body });
      return [response.status, await response.text()];
    };
    const forbidden = [403, expect.any(String)];

    expect(await deliver('a', 'wrong')).toEqual(forbidden);
    expect(await deliver('a', 'secret')).toEqual([200, '{"processed":"a"}']);
    expect(await deliver('a')).toEqual(forbidden);
    await clock.advance(3 * 86_400_000);
    expect(await deliver('a', 'secret')).toEqual([200, '']);
    expect(await deliver('b', 'secret')).toEqual([200, '{"processed":"b"}']);
  });

  it('shows a payment that is not repeated, although its first call never ends or throws', async () => {
    const { payOut } = await snippets.claim('function payOut').load<{
      payOut: (locks: LockManager, id: number, pay: () => Promise<void>) => Promise<void>;
    }>();
    const clock = new ManualRuntime();
    const store = new MemoryStore(clock);
    const other = new LockManager(store, {}, clock);
    // The clock of this instance stands still, so it neither renews nor releases its lock, as after a crash.
    const crashing = new LockManager(store, {}, new ManualRuntime());
    await new Promise<void>((paid) => void payOut(crashing, 1, () => new Promise(() => paid())));
    await expect(payOut(other, 2, () => Promise.reject(new Error('timeout')))).rejects.toThrow('timeout');
    await clock.advance(29 * 86_400_000);

    const pay = jest.fn(async () => undefined);
    await payOut(other, 1, pay);
    await payOut(other, 2, pay);
    expect(pay).not.toHaveBeenCalled();
    await payOut(other, 3, pay);
    expect(pay).toHaveBeenCalledTimes(1);
  });

  it('shows work under a lock that the application acquires itself', async () => {
    const { UsersService } = await snippets
      .claim('class UsersService')
      .load<{ UsersService: Type<{ migrate(): Promise<string> }> }>();
    const [service] = await start(UsersService, new MemoryStore());
    expect(await service.migrate()).toBe('done');
    expect(await service.migrate()).toMatch('already done');
  });
});
