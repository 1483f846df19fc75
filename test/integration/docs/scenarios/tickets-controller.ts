import { describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { cleanup } from '../cleanup.js';
import type { Snippets } from '../snippets.js';

/** Returns a function that starts an application with the `TicketsController` of the page. */
function application(snippets: Snippets) {
  const afterwards = cleanup();
  const controller = snippets.claim('class TicketsController');

  return async () => {
    const { TicketsController } = await controller.load<{ TicketsController: Type }>();
    const store = new MemoryStore();
    const module = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot({ store })],
      controllers: [TicketsController],
    }).compile();
    const app = module.createNestApplication({ logger: false });
    afterwards(() => app.close());
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    const post = (path: string): Promise<Response> => fetch(`${url}/tickets/${path}`, { method: 'POST' });
    return { post, elsewhere: new LockManager(store) };
  };
}

export function ticketPurchase(snippets: Snippets): void {
  describe('the TicketsController', () => {
    const start = application(snippets);

    it('sells a ticket, and responds with 409 and Retry-After while another purchase holds the lock', async () => {
      const { post, elsewhere } = await start();
      const sold = await post('7/purchase');
      expect([sold.status, await sold.json()]).toEqual([201, { sold: 7 }]);

      await using _ = await elsewhere.acquire('ticket:7');
      const refused = await post('07/purchase');
      expect([refused.status, refused.headers.get('retry-after')]).toEqual([409, '1']);
    });
  });
}
