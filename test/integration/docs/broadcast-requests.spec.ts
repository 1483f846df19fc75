import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Controller, type Type } from '@nestjs/common';
import {
  ClientProxyFactory,
  MessagePattern,
  Transport,
  type ClientOptions,
  type ClientProxy,
} from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { firstValueFrom } from 'rxjs';
import { eventually } from '../../support/eventually.js';
import { startMosquitto, startNats } from '../../support/servers/brokers.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { cleanup } from './cleanup.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/messages.md');
beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

interface Broker {
  readonly settings: any;
  stop(): Promise<unknown>;
}

const BROKERS: Record<string, () => Promise<Broker>> = {
  async Redis() {
    const server = await RedisServer.start();
    const options = { host: '127.0.0.1', port: server.port };
    return { settings: { transport: Transport.REDIS, options }, stop: () => server.stop() };
  },
  async MQTT() {
    const { url, stop } = await startMosquitto();
    return { settings: { transport: Transport.MQTT, options: { url } }, stop };
  },
  async NATS() {
    const { url, stop } = await startNats();
    return { settings: { transport: Transport.NATS, options: { servers: [url] } }, stop };
  },
};

describe.each(Object.entries(BROKERS))('A request that reaches two instances on %s', (_, startBroker) => {
  const afterwards = cleanup();

  it('gets the one invoice from the handler of the docs, and a refusal from one with a plain lock', async () => {
    const example = snippets.claim('class InvoicesController');
    const { InvoicesController, Invoices } = await example.load<{ InvoicesController: Type; Invoices: Type }>();
    const mayEnd = Promise.withResolvers<void>();
    const saved = new Map<string, object>();
    const invoices = {
      find: async (id: string) => saved.get(id) ?? null,
      create: jest.fn((id: string) => mayEnd.promise.then(() => saved.getOrInsert(id, { number: 1 }))),
    };
    const ready = new Set<object>();
    @Controller()
    class PlainController {
      @MessagePattern('plain')
      @WithLock('plain')
      async plain(): Promise<void> {
        await mayEnd.promise;
      }

      @MessagePattern('ping')
      ping(): number {
        return ready.add(this).size;
      }
    }
    const { settings, stop } = await startBroker();
    afterwards(stop);
    const store = new MemoryStore();
    const waiting = jest.fn();
    for (let instance = 0; instance < 2; instance++) {
      const module = await Test.createTestingModule({
        imports: [DistributedLockModule.forRoot({ store })],
        controllers: [InvoicesController, PlainController],
        providers: [{ provide: Invoices, useValue: invoices }],
      }).compile();
      const app = module.createNestMicroservice({ ...settings, logger: false });
      afterwards(() => app.close());
      await app.listen();
      module.get(LockManager).on('waiting', waiting);
    }
    const client: ClientProxy = ClientProxyFactory.create(settings as ClientOptions);
    afterwards(async () => {
      mayEnd.resolve();
      await client.close();
    });
    // A server can subscribe after `listen` has resolved.
    await eventually(async () => {
      client.send('ping', {}).subscribe({ error: () => undefined });
      expect(ready.size).toBe(2);
    });

    await expect(firstValueFrom(client.send('plain', {}))).rejects.toMatchObject({ status: 'error' });
    const answer = firstValueFrom(client.send('invoice', 'A'));
    await eventually(() => expect(waiting).toHaveBeenCalled());
    mayEnd.resolve();
    expect(await answer).toEqual({ number: 1 });
    await eventually(async () => expect(await store.inspect('invoice:A')).toMatchObject({ locked: false }));
    expect(invoices.create).toHaveBeenCalledTimes(1);
  });
});
