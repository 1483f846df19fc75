import { describe, expect, it } from '@jest/globals';
import { Controller } from '@nestjs/common';
import { ClientProxyFactory, MessagePattern, Transport, type ClientOptions } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { from, lastValueFrom, timeout, toArray, type Observable } from 'rxjs';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';

const TRANSPORTS = {
  RabbitMQ: (port, queue) => ({ transport: Transport.RMQ, options: { urls: [`amqp://127.0.0.1:${port}`], queue } }),
  NATS: (port, queue) => ({ transport: Transport.NATS, options: { servers: [`nats://127.0.0.1:${port}`], queue } }),
  Redis: (port) => ({ transport: Transport.REDIS, options: { host: '127.0.0.1', port } }),
} satisfies Record<string, (port: number, queue: string) => ClientOptions>;
type BrokerName = keyof typeof TRANSPORTS;

@Controller()
class Invoices {
  /** Ends the call that holds the lock. */
  finish: (() => void) | undefined;

  constructor(private readonly locks: LockManager) {}

  @MessagePattern('invoices')
  async invoices(numbers: number[]): Promise<Observable<number>> {
    await this.locks.withLock('invoices', () => new Promise<void>((resolve) => (this.finish = resolve)));
    return from(numbers);
  }
}

/** These tests share the brokers of another file, because their start takes long. */
export function describeAnswers(urls: () => Record<BrokerName, string>): void {
  /** Returns when the request holds its lock. Only the server is behind the proxy. */
  async function startRequest(name: BrokerName, numbers: number[], shutdownTimeout = '10m') {
    const [port, queue] = [Number(new URL(urls()[name]).port), randomUUID()];
    const proxy = await TcpProxy.start(port);
    onTestFinished(() => proxy.close());
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore(), shutdownTimeout })];
    const module = await Test.createTestingModule({ imports, controllers: [Invoices] }).compile();
    const errors: unknown[] = [];
    const app = module.createNestApplication({ logger: { log() {}, warn() {}, error: (line) => errors.push(line) } });
    app.connectMicroservice(TRANSPORTS[name](proxy.port, queue));
    await (await app.init()).startAllMicroservices();
    const client = ClientProxyFactory.create(TRANSPORTS[name](port, queue));
    onTestFinished(() => client.close());
    const answers = lastValueFrom(client.send('invoices', numbers).pipe(timeout(15_000), toArray())).catch(String);
    const invoices = app.get(Invoices);
    await eventually(() => expect(invoices.finish).toBeDefined());
    return { app, proxy, errors, answers, finish: invoices.finish! };
  }

  describe('A shutdown under a request that has used a lock', () => {
    it.each(['RabbitMQ', 'NATS', 'Redis'] as const)('sends each part of the answer through %s', async (name) => {
      const numbers = Array.from({ length: 20 }, (_, index) => index);
      const { app, proxy, errors, answers, finish } = await startRequest(name, numbers);
      proxy.delay(5);
      const closed = app.close();
      finish();
      await closed;
      expect(errors).toEqual([]);
      expect(await answers).toEqual(numbers);
    });

    it('waits for a broker that is slow to confirm the answer', async () => {
      const { app, proxy, errors, answers, finish } = await startRequest('RabbitMQ', [7]);
      proxy.blackhole();
      const closed = app.close();
      finish();
      // Longer than the two requests take to time out with which a shutdown stops and flushes the consumer.
      await sleep(2500);
      await proxy.pass();
      await closed;
      expect(errors).toEqual([]);
      expect(await answers).toEqual([7]);
    });

    it('ends after its timeout if the broker is gone, and Nest logs the lost answer', async () => {
      const { app, proxy, errors, finish } = await startRequest('RabbitMQ', [7], '200ms');
      await proxy.close();
      await eventually(() => expect(errors).not.toEqual([]));
      finish();
      await app.close();
      expect(errors.map(String)).toContain('Error: Channel closed');
    });
  });
}
