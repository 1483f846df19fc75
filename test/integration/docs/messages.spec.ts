import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/messages.md');

describe('The page about messages', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('bills an order once, and acknowledges its message', async () => {
    const { OrdersController } = await snippets.claim('class OrdersController').load<{ OrdersController: Type }>();
    const log = jest.spyOn(console, 'log').mockReturnValue();
    const ack = jest.fn();
    const context = { getChannelRef: () => ({ ack }), getMessage: () => 'message' };
    const orders = withLocks(new OrdersController());
    for (const id of ['A', 'A']) await orders.bill({ id, customerId: 7 }, context);
    expect([log.mock.calls, ack.mock.calls]).toEqual([[['Billing order A']], [['message']]]);
    log.mockRestore();
  });

  it('requeues a refused message only after a pause', async () => {
    type Handler = (channel: object, message: string) => Promise<void>;
    const { requeueLater } = await snippets.claim('function requeueLater').load<{ requeueLater: Handler }>();
    const nack = jest.fn();
    const handled = requeueLater({ nack }, 'message');
    expect(nack).not.toHaveBeenCalled();
    await handled;
    expect(nack.mock.calls).toEqual([['message', false, true]]);
  });
});
