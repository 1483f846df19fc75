import { describe, expect, it, jest } from '@jest/globals';
import type { INestApplicationContext, Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { cleanup } from '../cleanup.js';
import type { Snippets } from '../snippets.js';

export function firstExample(snippets: Snippets): void {
  describe('the first example', () => {
    const afterwards = cleanup();
    const example = snippets.claim('class BillingService');

    async function application(provider: Type, store: MemoryStore): Promise<INestApplicationContext> {
      const module = await Test.createTestingModule({
        imports: [LockingTestingModule.forRoot({ store })],
        providers: [provider],
      }).compile();
      afterwards(() => module.close());
      return module.init();
    }

    it('runs the billing job in only one of several pods', async () => {
      const { BillingService } = await example.load<{ BillingService: Type<{ bill(): Promise<void> }> }>();
      const log = jest.spyOn(console, 'log').mockReturnValue();
      afterwards(async () => log.mockRestore());
      const store = new MemoryStore();
      const pods = [await application(BillingService, store), await application(BillingService, store)];

      const time = new Date('2027-03-01T02:00:00Z');
      await Promise.all(
        pods.map((pod) =>
          pod.get(TestLocks).runScheduled(time, () => pod.get<{ bill(): Promise<void> }>(BillingService).bill()),
        ),
      );

      expect(log.mock.calls.map(([message]) => message)).toEqual(['Sending invoices']);
    });
  });
}
