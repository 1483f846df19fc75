import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { BullModule, getQueueToken, Processor, WorkerHost } from '@nestjs/bullmq';
import { Controller, Global, Injectable, Module, type ModuleMetadata } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { Queue } from 'bullmq';
import { DistributedLockModule, LockManager, MemoryStore, WithLock, type Lock } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { firstValueFrom } from 'rxjs';
import { WebSocket } from 'ws';
import { deferred } from './deferred.js';
import { freePort } from './free-port.js';
import { testRedis, type TestRedis } from './redis.js';

let redis: TestRedis;
beforeAll(async () => {
  redis = await testRedis();
});
afterAll(() => redis.stop());

async function create({ imports = [], ...metadata }: ModuleMetadata, shutdownTimeout: '10m' | '50ms' = '10m') {
  const locks = DistributedLockModule.forRoot({ store: new MemoryStore(), shutdownTimeout });
  const module = await Test.createTestingModule({ imports: [...imports, locks], ...metadata }).compile();
  return module.createNestApplication({ logger: false });
}

describe('During a shutdown', () => {
  it('no job of a queue fails, although the database closes in `onModuleDestroy`', async () => {
    const started = deferred();
    let isClosed = false;
    @Processor('invoices', { concurrency: 4 })
    class Invoices extends WorkerHost {
      @WithLock('customer:{0.data}', { wait: '1m' })
      async process(): Promise<void> {
        started.resolve();
        await sleep(50);
        if (isClosed) throw new Error('The database is closed.');
      }

      onModuleDestroy(): void {
        isClosed = true;
      }
    }
    const connection = { host: '127.0.0.1', port: Number(new URL(redis.url).port) };
    const queue = new Queue('invoices', { connection });
    await queue.addBulk(Array.from({ length: 300 }, (_, id) => ({ name: 'invoice', data: 1 + (id % 2) })));
    const imports = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'invoices' })];
    const app = await (await create({ imports, providers: [Invoices] })).init();
    await started.promise;
    void app.get(LockManager).withLock('report', () => sleep(300));
    await app.close();
    const counts = await queue.getJobCounts('failed', 'completed');
    await queue.obliterate({ force: true });
    await queue.close();
    expect(counts.failed).toBe(0);
    expect(counts.completed).toBeGreaterThan(0);
  });

  it('a queue job that Nest waits for keeps its lock beyond the timeout, and is completed', async () => {
    const [started, timeIsOver] = [deferred(), deferred()];
    @Processor('exports')
    class Exports extends WorkerHost {
      async process(): Promise<void> {
        await app.get(LockManager).withLock('export', async () => {
          started.resolve();
          await timeIsOver.promise;
          await app.get(LockManager).withLock('upload', () => undefined);
        });
      }

      // Since 12.0.2, @nestjs/bullmq waits for its jobs in this hook, so no later one could end the job.
      onModuleDestroy(): void {
        setTimeout(() => timeIsOver.resolve(), 400);
      }
    }
    const connection = { host: '127.0.0.1', port: Number(new URL(redis.url).port) };
    const imports = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'exports' })];
    const app = await (await create({ imports, providers: [Exports] }, '50ms')).init();
    const queue = new Queue('exports', { connection });
    await Promise.all([queue.add('export', {}), started.promise]);
    await app.close();
    const counts = await queue.getJobCounts('failed', 'completed');
    await queue.obliterate({ force: true });
    await queue.close();
    expect(counts).toEqual({ failed: 0, completed: 1 });
  });

  it('the database stays open for work that a last job starts without awaiting it', async () => {
    const started = deferred();
    const steps: string[] = [];
    @Processor('orders')
    class Orders extends WorkerHost {
      async process(): Promise<void> {
        started.resolve();
        await sleep(50);
        void this.ship();
      }

      @WithLock('shipment')
      async ship(): Promise<void> {
        await sleep(500);
        steps.push('shipped');
      }

      onModuleDestroy(): void {
        steps.push('closed');
      }
    }
    const connection = { host: '127.0.0.1', port: Number(new URL(redis.url).port) };
    const imports = [BullModule.forRoot({ connection }), BullModule.registerQueue({ name: 'orders' })];
    const app = await (await create({ imports, providers: [Orders] })).init();
    await Promise.all([app.get<Queue>(getQueueToken('orders')).add('order', {}), started.promise]);
    await app.close();
    expect(steps).toEqual(['shipped', 'closed']);
  });

  it('microservices, gateways and event handlers get their locks until Nest stops them', async () => {
    @Controller()
    class Messages {
      @MessagePattern('pay')
      @WithLock('message')
      async pay(): Promise<string> {
        return 'paid';
      }
    }
    @WebSocketGateway()
    class Chat {
      @SubscribeMessage('post')
      @WithLock('chat')
      async post(): Promise<string> {
        return 'posted';
      }

      @OnEvent('paid')
      @WithLock('event')
      async ship(): Promise<string> {
        return 'shipped';
      }
    }
    const app = await create({ imports: [EventEmitterModule.forRoot()], controllers: [Messages], providers: [Chat] });
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    app.useWebSocketAdapter(new WsAdapter(app)).connectMicroservice(tcp);
    await app.startAllMicroservices();
    await app.listen(0, '127.0.0.1');
    const client = ClientProxyFactory.create(tcp);
    const socket = new WebSocket((await app.getUrl()).replace('http', 'ws'));
    await once(socket, 'open');
    const report = await app.get(LockManager).acquire('report');

    const closed = app.close();
    await expect(firstValueFrom(client.send('pay', {}))).resolves.toBe('paid');
    socket.send(JSON.stringify({ event: 'post', data: {} }));
    expect(String((await once(socket, 'message'))[0])).toBe('"posted"');
    await expect(app.get(EventEmitter2).emitAsync('paid')).resolves.toEqual(['shipped']);
    socket.close();
    await client.close();
    await report.release();
    await closed;
  });

  it('the last hook of a global module gets a lock', async () => {
    let result: string | undefined;
    @Global()
    @Module({})
    class OutboxModule {
      constructor(private readonly locks: LockManager) {}

      async onApplicationShutdown(): Promise<void> {
        result = await this.locks.withLock('outbox', () => 'flushed');
      }
    }
    await (await (await create({ imports: [OutboxModule] })).init()).close();
    expect(result).toBe('flushed');
  });

  it('`onModuleDestroy` can end what has held or awaited a lock since the startup', async () => {
    const outcomes: unknown[] = [];
    @Injectable()
    class Singleton {
      private lock?: Lock;

      constructor(private readonly locks: LockManager) {}

      async onApplicationBootstrap(): Promise<void> {
        this.lock = await this.locks.acquire('singleton', { minHold: '1h' });
        this.locks.acquire('singleton', { wait: '1h' }).catch((error: Error) => outcomes.push(error.name));
      }

      async onModuleDestroy(): Promise<void> {
        outcomes.push(await this.lock?.release());
      }
    }
    await (await (await create({ providers: [Singleton] })).init()).close();
    expect(outcomes).toEqual([true, 'LockShutdownError']);
  });

  it.each([
    ['a locked `@Cron` method', Cron('* * * * * *'), 'bill'],
    ['a locked `@Interval` method', Interval(20), 'bill'],
    ['a locked method that a `@Cron` method calls', Cron('* * * * * *'), 'callBill'],
  ] as const)('the database stays open for %s that has begun during the startup', async (_, schedule, method) => {
    const started = deferred();
    const steps: string[] = [];
    @Injectable()
    class Billing {
      @WithLock('billing')
      async bill(): Promise<void> {
        started.resolve();
        await sleep(200);
        steps.push('billed');
      }

      async callBill(): Promise<void> {
        await this.bill();
      }

      onApplicationBootstrap(): Promise<void> {
        return started.promise;
      }

      onModuleDestroy(): void {
        steps.push('closed');
      }
    }
    schedule(Billing.prototype, method, Object.getOwnPropertyDescriptor(Billing.prototype, method)!);
    const app = await (await create({ imports: [ScheduleModule.forRoot()], providers: [Billing] })).init();
    await app.close();
    expect(steps.slice(0, 2)).toEqual(['billed', 'closed']);
  });

  it('the port stays open for an application that waits for its load balancer', async () => {
    let isListening = false;
    @Injectable()
    class Grace {
      beforeApplicationShutdown(): void {
        isListening = app.getHttpServer().listening;
      }
    }
    const app = await create({ providers: [Grace] });
    await app.listen(0, '127.0.0.1');
    await Promise.all([app.get(LockManager).withLock('report', () => sleep(20)), app.close()]);
    expect(isListening).toBe(true);
  });
});
