import { afterEach, expect, it, jest } from '@jest/globals';
import { createParamDecorator, Get, UseInterceptors } from '@nestjs/common';
import { MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { transaction } from '../../../integration/nest/intercepted-route.js';
import { answerOf, closeApplications, startRoutes } from '../../../integration/nest/route-application.js';

afterEach(closeApplications);

it('A route needs no renewal before its interceptor commits, because its release shows a loss', async () => {
  const [tx, store] = [new FakeTransaction(), new MemoryStore()];
  const InTransaction = createParamDecorator(() => tx);
  class Orders {
    @Get()
    @UseInterceptors(transaction(() => tx.commit()))
    @WithLock('order')
    async pay(@InTransaction() _transaction: unknown): Promise<void> {}
  }
  const { url } = await startRoutes(Orders, {}, undefined, { store });
  const requests = (['acquire', 'renew', 'release'] as const).map((method) => jest.spyOn(store, method));
  expect(await answerOf(url)).toBe('200');
  expect(requests.map(({ mock }) => mock.calls.length)).toEqual([1, 0, 1]);
});
