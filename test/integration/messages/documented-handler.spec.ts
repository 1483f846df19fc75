import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { INestMicroservice, Type } from '@nestjs/common';
import { Transport } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { connect } from 'amqplib';
import { DistributedLockModule, MemoryStore } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { randomUUID } from 'node:crypto';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { startRabbitMq, type Broker } from '../../support/servers/brokers.js';
import { Snippets } from '../docs/snippets.js';

const snippets = new Snippets('docs/messages.md');
let broker: Broker;

beforeAll(async () => {
  [broker] = await Promise.all([startRabbitMq(), snippets.write()]);
});
afterAll(() => Promise.all([broker.stop(), snippets.remove()]));

/** Each consumer gets one message at a time, so one that is never settled stops it. */
async function createShop(queueArguments: Record<string, unknown> = {}) {
  const { OrdersController } = await snippets.claim('class OrdersController').load<{ OrdersController: Type }>();
  const [queue, deadLetters] = [randomUUID(), randomUUID()];
  const queueOptions = { deadLetterExchange: '', deadLetterRoutingKey: deadLetters, arguments: queueArguments };
  const connection = await connect(broker.url);
  onTestFinished(() => connection.close());
  const channel = await connection.createChannel();
  await channel.assertQueue(deadLetters);
  const store = new FaultyStore(new MemoryStore());
  const failing = new Set<string>();
  const billed: string[] = [];
  const bill = jest.spyOn(console, 'log').mockImplementation((line: string) => {
    const id = line.replace('Billing order ', '');
    if (failing.has(id)) throw new Error('The database restarts.');
    billed.push(id);
  });
  onTestFinished(() => bill.mockRestore());

  async function startInstance(): Promise<INestMicroservice> {
    const imports = [DistributedLockModule.forRoot({ store })];
    const module = await Test.createTestingModule({ imports, controllers: [OrdersController] }).compile();
    const options = { urls: [broker.url], queue, queueOptions, noAck: false, prefetchCount: 1 };
    const app = module.createNestMicroservice({ transport: Transport.RMQ, options, logger: false });
    await app.listen();
    onTestFinished(() => app.close());
    return app;
  }

  function order(...ids: string[]): void {
    for (const id of ids) {
      channel.sendToQueue(queue, Buffer.from(JSON.stringify({ pattern: 'ordered', data: { id, customerId: 7 } })));
    }
  }

  const countDeadLetters = async (): Promise<number> => (await channel.checkQueue(deadLetters)).messageCount;
  return { store, failing, bill, billed, startInstance, order, countDeadLetters };
}

describe('The first handler of the page about messages', () => {
  it('bills a failed order later, and then skips its duplicate', async () => {
    const { failing, bill, billed, startInstance, order } = await createShop();
    await startInstance();
    failing.add('A');
    order('A', 'A', 'B');
    await eventually(() => expect(bill).toHaveBeenCalled());
    failing.clear();
    await eventually(() => expect(billed).toEqual(['A', 'B']));
  });

  it('leaves a failed order to the next instance in a deploy', async () => {
    const { failing, bill, billed, startInstance, order } = await createShop();
    const old = await startInstance();
    failing.add('A');
    order('A', 'B');
    await eventually(() => expect(bill).toHaveBeenCalled());
    await old.close();
    failing.clear();
    await startInstance();
    await eventually(() => expect(billed).toEqual(['A', 'B']));
  });

  it('bills each order after an outage of the lock store', async () => {
    const { store, billed, startInstance, order } = await createShop();
    await startInstance();
    store.fail('acquire', 'reject');
    order('A', 'B');
    await eventually(() => expect(store.calls.acquire).toBeGreaterThanOrEqual(2));
    expect(billed).toEqual([]);
    store.heal();
    await eventually(() => expect(billed).toEqual(['A', 'B']));
  });

  it('gives up an order that always fails if the queue limits its deliveries', async () => {
    const shop = await createShop({ 'x-queue-type': 'quorum', 'x-delivery-limit': 1 });
    await shop.startInstance();
    shop.failing.add('A');
    shop.order('A', 'B');
    await eventually(async () => expect([shop.billed, await shop.countDeadLetters()]).toEqual([['B'], 1]));
  });
});
