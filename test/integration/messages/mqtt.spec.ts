import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { ClientProxyFactory, EventPattern, MessagePattern, Transport, type ClientProxy } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { firstValueFrom } from 'rxjs';
import { startMosquitto, type Broker } from '../../support/servers/brokers.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';

@Controller()
class Orders {
  readonly handled: string[] = [];
  paymentEnded: Promise<unknown> = Promise.resolve();

  @MessagePattern('pay')
  @WithLock('secret:{0.id}')
  async pay({ id }: { id: string }): Promise<string> {
    this.handled.push(id);
    await this.paymentEnded;
    return 'paid';
  }

  @EventPattern('ordered')
  @WithLock('secret:{0.id}', { once: 'bill', rememberFor: '1d', wait: '1m' })
  async bill({ id }: { id: string }): Promise<void> {
    this.handled.push(id);
  }

  @EventPattern('viewed')
  @WithLock('secret:{0.id}')
  async count({ id }: { id: string }): Promise<void> {
    this.handled.push(id);
  }
}

let broker: Broker;
let client: ClientProxy;

beforeAll(async () => {
  broker = await startMosquitto();
  client = ClientProxyFactory.create({ transport: Transport.MQTT, options: { url: broker.url } });
  await client.connect();
});

afterAll(async () => {
  await client?.close();
  await broker?.stop();
});

/** Resolves when the instance has answered a request, because its subscriptions start after `listen`. */
async function startInstance(store = new MemoryStore()) {
  const imports = [DistributedLockModule.forRoot({ store })];
  const module = await Test.createTestingModule({ imports, controllers: [Orders] }).compile();
  const warnings: string[] = [];
  const logger = { log() {}, error() {}, warn: (line: string) => /event|message/.test(line) && warnings.push(line) };
  const app = module.createNestMicroservice({ transport: Transport.MQTT, options: { url: broker.url }, logger });
  await app.listen();
  onTestFinished(() => app.close());
  const orders = app.get(Orders);
  // With `once`, an earlier instance can take each probe of `ordered`. It is subscribed before `viewed`.
  for (const pattern of ['pay', 'viewed']) {
    await eventually(() => {
      client.emit(pattern, { id: `ready ${pattern} ${Math.random()}` });
      expect(orders.handled.join()).toContain(`ready ${pattern}`);
    });
  }
  const handled = () => orders.handled.filter((id) => !id.startsWith('ready'));
  return { app, orders, handled, warnings, locks: app.get(LockManager) };
}

describe('The MQTT transport', () => {
  it('tells a client that a key is busy, without the key', async () => {
    const { locks } = await startInstance();
    const lock = await locks.acquire('secret:a');
    const error: unknown = await firstValueFrom(client.send('pay', { id: 'a' })).catch((reason: unknown) => reason);
    expect(error).toEqual({ status: 'error', message: expect.not.stringContaining('secret') });
    await lock.release();
    expect(await firstValueFrom(client.send('pay', { id: 'a' }))).toBe('paid');
  });

  it('handles an event once that two instances get twice', async () => {
    const store = new MemoryStore();
    const instances = [await startInstance(store), await startInstance(store)];
    for (const id of ['a', 'a', 'b']) client.emit('ordered', { id });
    await eventually(() => expect(instances.flatMap(({ handled }) => handled()).sort()).toEqual(['a', 'b']));
    expect(instances.flatMap(({ warnings }) => warnings).join()).not.toContain('Orders.bill');
  });

  it('lets an event wait for its key', async () => {
    const { locks, handled } = await startInstance();
    const lock = await locks.acquire('secret:a');
    const waiting = new Promise((resolve) => locks.on('waiting', resolve));
    client.emit('viewed', { id: 'a' });
    await waiting;
    expect(handled()).toEqual([]);
    await lock.release();
    await eventually(() => expect(handled()).toEqual(['a']));
  });

  it('answers a request that is running when a shutdown begins', async () => {
    const { app, orders, handled } = await startInstance();
    let endPayment = (): void => undefined;
    orders.paymentEnded = new Promise<void>((resolve) => (endPayment = resolve));
    const answer = firstValueFrom(client.send('pay', { id: 'a' }));
    await eventually(() => expect(handled()).toEqual(['a']));
    const closed = app.close();
    endPayment();
    expect(await answer).toBe('paid');
    await closed;
  });
});
