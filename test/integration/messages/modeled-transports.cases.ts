import { describe, expect, it, jest } from '@jest/globals';
import { connect as connectNats, type NatsConnection } from '@nats-io/transport-node';
import { Controller } from '@nestjs/common';
import { Ctx, EventPattern, NatsContext, Payload, RmqContext, Server } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { connect, type Channel } from 'amqplib';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { lastValueFrom } from 'rxjs';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';

abstract class OwnServer extends Server {
  close(): void {}
  on(): void {}
  unwrap(): any {}
}

class OwnRabbitMq extends OwnServer {
  readonly noAck = false;

  constructor(
    protected readonly channel: Channel,
    protected readonly queue: string,
    private readonly acknowledger = 'the handler',
  ) {
    super();
  }

  listen(ready: () => void): Promise<void> {
    return this.setupChannel(this.channel).then(ready);
  }

  async setupChannel(channel: Channel): Promise<void> {
    const onMessage = (message: any): void => {
      if (this.acknowledger === 'the transport') channel.ack(message);
      const data = { id: String(message.content), needsAck: this.acknowledger === 'the handler' };
      void this.handleEvent('ordered', { pattern: 'ordered', data }, new RmqContext([message, channel, 'ordered']));
    };
    await channel.consume(this.queue, onMessage, { noAck: this.acknowledger === 'the broker' });
  }
}

/** Tries a handler twice, with a pause that the test chooses, and then settles the message. */
class RetryingRabbitMq extends OwnRabbitMq {
  successes = 0;
  beforeRetry: () => Promise<unknown> = async () => undefined;

  override async setupChannel(channel: Channel): Promise<void> {
    const handle = async (message: any, isRetry = false): Promise<void> => {
      const context = new RmqContext([message, channel, 'ordered']);
      const result = await this.getHandlerByPattern('ordered at once')!({ id: String(message.content) }, context);
      await lastValueFrom(this.transformToObservable(result), { defaultValue: undefined }).then(
        () => (this.successes++, channel.ack(message)),
        () => (isRetry ? channel.nack(message, false, false) : this.beforeRetry().then(() => handle(message, true))),
      );
    };
    await channel.consume(this.queue, (message) => void handle(message));
  }
}

/** Fetches a message only when the test says so. */
class PollingRabbitMq extends OwnRabbitMq {
  override async setupChannel(): Promise<void> {}

  async poll(): Promise<void> {
    const message = await this.channel.get(this.queue);
    if (!message) return;
    const packet = { pattern: 'ordered at once', data: { id: String(message.content), needsAck: true } };
    await this.handleEvent(packet.pattern, packet, new RmqContext([message, this.channel, packet.pattern]));
  }
}

class OwnNats extends OwnServer {
  constructor(private readonly connection: NatsConnection) {
    super();
  }

  createNatsClient(): NatsConnection {
    return this.connection;
  }

  listen(ready: () => void): void {
    this.bindEvents(this.createNatsClient());
    ready();
  }

  bindEvents(client: NatsConnection): void {
    const callback = (_: unknown, message: { string(): string }): void => {
      const packet = { pattern: 'ordered', data: { id: message.string() } };
      void this.handleEvent('ordered', packet, new NatsContext(['ordered', undefined]));
    };
    client.subscribe('own.ordered', { queue: 'billing', callback });
  }

  getPublisher(): void {}
}

@Controller()
class Orders {
  readonly billed: string[] = [];
  whileBilling: () => Promise<unknown> = async () => undefined;

  @EventPattern('ordered')
  @WithLock('orders', { once: 'bill {0.id}', rememberFor: '1d', wait: '1m' })
  async bill(@Payload() order: { id: string; needsAck?: boolean }, @Ctx() context: any): Promise<void> {
    this.billed.push(order.id);
    if (order.needsAck) context.getChannelRef().ack(context.getMessage());
  }

  @EventPattern('ordered at once')
  @WithLock('orders')
  async billAtOnce(@Payload() order: { id: string; needsAck?: boolean }, @Ctx() context: any): Promise<void> {
    this.billed.push(order.id);
    await this.whileBilling();
    if (order.needsAck) context.getChannelRef().ack(context.getMessage());
  }
}

async function start(strategy: OwnServer) {
  const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const module = await Test.createTestingModule({ imports, controllers: [Orders] }).compile();
  const warnings: string[] = [];
  const logger = { log() {}, error() {}, warn: (line: string) => /event/.test(line) && warnings.push(line) };
  const app = module.createNestMicroservice({ strategy, logger });
  await app.listen();
  return { app, warnings, billed: app.get(Orders).billed };
}

async function openQueue(url: string) {
  const [connection, queue] = [await connect(url), randomUUID()];
  onTestFinished(() => connection.close());
  const channel = await connection.createChannel();
  await channel.assertQueue(queue);
  await channel.prefetch(1);
  return { channel, queue };
}

/** These tests share the brokers of another file, because their start takes long. */
export function describeModeledTransports(urls: () => { rabbitMqUrl: string; natsUrl: string }): void {
  describe("A transport that is modeled on one of Nest's, but doesn't extend it,", () => {
    it.each(['the handler', 'the transport', 'the broker'])(
      'goes on after a duplicate from RabbitMQ if %s acknowledges',
      async (acknowledger) => {
        const { channel, queue } = await openQueue(urls().rabbitMqUrl);
        const { app, billed } = await start(new OwnRabbitMq(channel, queue, acknowledger));
        for (const id of ['first', 'first', 'last']) channel.sendToQueue(queue, Buffer.from(id));
        await eventually(() => expect(billed).toEqual(['first', 'last']));
        await app.close();
        // The broker closes a channel on which a message is settled twice.
        expect(await channel.checkQueue(queue)).toMatchObject({ messageCount: 0, consumerCount: 0 });
      },
    );

    it.each(['before', 'after'])('bills once if it retries %s the package would requeue the message', async (order) => {
      const { channel, queue } = await openQueue(urls().rabbitMqUrl);
      const nack = jest.spyOn(channel, 'nack');
      const server = new RetryingRabbitMq(channel, queue);
      const { app, billed, warnings } = await start(server);
      const lock = await app.get(LockManager).acquire('orders');
      let hasRetried = false;
      server.beforeRetry = async () => {
        await lock.release();
        if (order === 'after') await eventually(() => expect(billed).toEqual(['first']));
        if (order === 'after')
          await eventually(async () => expect(await app.get(LockManager).list()).toEqual({ locks: [] }));
        hasRetried = true;
      };
      // This outlasts the pause before a requeue.
      if (order === 'before') app.get(Orders).whileBilling = () => sleep(700);
      channel.sendToQueue(queue, Buffer.from('first'));
      await eventually(() => expect([hasRetried, billed.length > 0]).toEqual([true, true]));
      await app.close();
      expect([billed, server.successes, warnings]).toEqual([['first'], 1, []]);
      expect(nack).toHaveBeenCalledTimes(order === 'after' ? 1 : 0);
      expect(await channel.checkQueue(queue)).toMatchObject({ messageCount: 0 });
    });

    it('gets a refused message again if it fetches messages with `channel.get()`', async () => {
      const { channel, queue } = await openQueue(urls().rabbitMqUrl);
      const server = new PollingRabbitMq(channel, queue);
      const { app, billed } = await start(server);
      const lock = await app.get(LockManager).acquire('orders');
      channel.sendToQueue(queue, Buffer.from('first'));
      await eventually(async () => expect(await channel.checkQueue(queue)).toMatchObject({ messageCount: 1 }));
      await server.poll();
      await lock.release();
      await eventually(() => server.poll().then(() => expect(billed).toEqual(['first'])));
      await app.close();
    });

    it('can acknowledge a batch whose last message the package has acknowledged as a duplicate', async () => {
      const { channel, queue } = await openQueue(urls().rabbitMqUrl);
      const server = new PollingRabbitMq(channel, queue);
      const { app } = await start(server);
      for (const id of ['first', 'second', 'first']) channel.sendToQueue(queue, Buffer.from(id));
      await eventually(async () => expect(await channel.checkQueue(queue)).toMatchObject({ messageCount: 3 }));
      let last: any;
      for (let count = 0; count < 3; count++) {
        last = await channel.get(queue);
        const [data, context] = [{ id: String(last.content) }, new RmqContext([last, channel, 'ordered'])];
        await server.handleEvent('ordered', { pattern: 'ordered', data }, context);
      }
      channel.ack(last, true);
      await channel.recover();
      expect(await channel.get(queue)).toBe(false);
      await app.close();
    });

    it('leaves its queue group of NATS in a shutdown', async () => {
      const connection = await connectNats({ servers: urls().natsUrl });
      onTestFinished(() => connection.close());
      const { app, billed } = await start(new OwnNats(connection));
      connection.publish('own.ordered', 'first');
      await eventually(() => expect(billed).toEqual(['first']));
      await app.close();
      await expect(connection.request('own.ordered', 'late')).rejects.toThrow(/no responders/);
    });
  });
}
