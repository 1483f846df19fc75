import { afterEach, expect, it, jest } from '@jest/globals';
import { Get } from '@nestjs/common';
import { WithLock } from 'nestjs-fenced-lock';
import { answerOf, closeApplications, startRoutes } from '../../../integration/nest/route-application.js';

afterEach(async () => {
  jest.restoreAllMocks();
  await closeApplications();
});

it('A route below no other decorator does not keep its response until a full garbage collection', async () => {
  class Orders {
    @Get()
    @WithLock('orders')
    async list(): Promise<string> {
      return 'orders';
    }
  }
  const { url } = await startRoutes(Orders);
  const register = jest.spyOn(FinalizationRegistry.prototype, 'register');
  expect(await answerOf(url)).toBe('200 orders');
  expect(register.mock.calls.filter(([target]) => 'writeHead' in Object(target))).toHaveLength(0);
});
