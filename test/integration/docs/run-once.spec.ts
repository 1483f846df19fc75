import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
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

  it('shows a webhook that is processed once for each id', async () => {
    const { WebhooksController } = await snippets
      .claim('class WebhooksController')
      .load<{ WebhooksController: Type<{ process(id: string): Promise<unknown> }> }>();
    const [controller] = await start(WebhooksController, new MemoryStore());
    const results = await Promise.all(['a', 'a', 'b'].map((id) => controller.process(id)));
    expect(results).toEqual([{ processed: 'a' }, undefined, { processed: 'b' }]);
    expect(await controller.process('b')).toBeUndefined();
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
