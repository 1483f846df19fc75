import { describe, expect, it } from '@jest/globals';
import * as bull from '@nestjs/bull';
import * as bullMq from '@nestjs/bullmq';
import { Injectable, type ModuleMetadata } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { WsAdapter } from '@nestjs/platform-ws';
import { Test } from '@nestjs/testing';
import { WebSocketGateway } from '@nestjs/websockets';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore, withLocks } from 'nestjs-fenced-lock/testing';
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PHRASES } from '../../support/phrases.js';
import { RedisServer } from '../../support/servers/redis-server.js';

/** Starts an application whose key is busy, or whose store is down. Jest fails a test with an unhandled rejection. */
async function start(trouble: 'busy' | 'outage', { imports = [], providers = [] }: ModuleMetadata) {
  const store = new FaultyStore(new MemoryStore());
  const lock = await new LockManager(store).acquire('key');
  onTestFinished(() => lock.release());
  if (trouble === 'outage') store.fail('acquire', 'reject');
  const locks = DistributedLockModule.forRoot({ store });
  const module = await Test.createTestingModule({ imports: [...imports, locks], providers }).compile();
  const lines: string[] = [];
  const note = (message: unknown): void => void lines.push(String(message));
  const app = module.createNestApplication({ logger: { log: () => {}, warn: note, error: note } });
  await app.useWebSocketAdapter(new WsAdapter(app)).listen(0, '127.0.0.1');
  onTestFinished(() => app.close());
  const expectLogged = (...methods: string[]) => {
    const expected = methods.map((method) => expect.stringContaining(`${PHRASES.droppedEvent} ${method}`));
    return eventually(() => expect([...lines].sort()).toEqual(expected));
  };
  return { app, expectLogged };
}

async function startRedis(): Promise<{ host: string; port: number }> {
  const redis = await RedisServer.start();
  onTestFinished(() => redis.stop());
  return { host: '127.0.0.1', port: redis.port };
}

describe.each(['busy', 'outage'] as const)('The log learns of a listener whose `wait` is over (%s)', (trouble) => {
  it('with @OnEvent, unless `emitAsync` gets the error', async () => {
    @Injectable()
    class Orders {
      @OnEvent('paid', { suppressErrors: false })
      @WithLock('key', { wait: '10ms' })
      async ship(): Promise<void> {}

      @OnEvent('checked', { suppressErrors: false })
      @WithLock('key', { onBusy: 'throw' })
      async check(): Promise<void> {}
    }
    const { app, expectLogged } = await start(trouble, {
      imports: [EventEmitterModule.forRoot()],
      providers: [Orders],
    });
    await expect(app.get(EventEmitter2).emitAsync('checked')).rejects.toThrow('"key"');
    app.get(EventEmitter2).emit('paid');
    await expectLogged('Orders.ship');
  });

  it('with @OnWorkerEvent and @OnQueueEvent of BullMQ', async () => {
    @bullMq.Processor('mails')
    class Mails extends bullMq.WorkerHost {
      async process(): Promise<void> {}

      @bullMq.OnWorkerEvent('completed')
      @WithLock('key', { wait: '10ms' })
      async completed(): Promise<void> {}
    }
    @bullMq.QueueEventsListener('mails', { lastEventId: '0' })
    class Watcher extends bullMq.QueueEventsHost {
      @WithLock('key', { wait: '10ms' })
      @bullMq.OnQueueEvent('completed')
      async completed(): Promise<void> {}
    }
    const queue = bullMq.BullModule.registerQueue({ name: 'mails', connection: await startRedis() });
    const { app, expectLogged } = await start(trouble, { imports: [queue], providers: [Mails, Watcher] });
    await app.get(bullMq.getQueueToken('mails')).add('mail', {});
    await expectLogged('Mails.completed', 'Watcher.completed');
  });

  it('with @OnQueueCompleted and @OnGlobalQueueCompleted of Bull', async () => {
    @bull.Processor('bills')
    class Bills {
      @bull.Process('bill')
      async process(): Promise<void> {}

      @bull.OnGlobalQueueCompleted()
      @WithLock('key', { wait: '10ms' })
      async anywhere(): Promise<void> {}

      @bull.OnQueueCompleted({ name: 'bill' })
      @WithLock('key', { wait: '10ms' })
      async here(): Promise<void> {}
    }
    const queue = bull.BullModule.registerQueue({ name: 'bills', redis: await startRedis() });
    const { app, expectLogged } = await start(trouble, { imports: [queue], providers: [Bills] });
    await app.get(bull.getQueueToken('bills')).add('bill', {});
    await expectLogged('Bills.anywhere', 'Bills.here');
  });

  it('that is a hook of a gateway', async () => {
    @WebSocketGateway()
    class Chat {
      @WithLock('key', { wait: '10ms' })
      async afterInit(): Promise<void> {}

      @WithLock('key', { wait: '10ms' })
      async handleConnection(): Promise<void> {}

      @WithLock('key', { wait: '10ms' })
      async handleDisconnect(): Promise<void> {}
    }
    const { app, expectLogged } = await start(trouble, { providers: [Chat] });
    const socket = new WebSocket((await app.getUrl()).replace('http', 'ws'));
    await once(socket, 'open');
    socket.close();
    await expectLogged('Chat.afterInit', 'Chat.handleConnection', 'Chat.handleDisconnect');
  });
});

describe('A locked listener', () => {
  const decorators = Object.entries(bull).filter(([name]) => /^On(Global)?Queue/.test(name));

  it.each(decorators)('with @%s of Bull rejects only with the errors of its own work', async (_, Listener) => {
    class Bills {
      @((Listener as (options: object) => MethodDecorator)({}))
      @WithLock('key', { wait: '10ms' })
      async listen(): Promise<void> {
        throw new RangeError();
      }
    }
    const store = new FaultyStore(new MemoryStore());
    const bills = withLocks(new Bills(), new LockManager(store));
    await expect(bills.listen()).rejects.toThrow(RangeError);
    store.fail('acquire', 'reject');
    await expect(bills.listen()).resolves.toBeUndefined();
  });
});
