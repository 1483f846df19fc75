import { describe, expect, it } from '@jest/globals';
import { connect as connectNats, type NatsConnection } from '@nats-io/transport-node';
import { Controller } from '@nestjs/common';
import { Ctx, EventPattern, NatsContext, Payload, RmqContext, Server } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { connect, type Channel } from 'amqplib';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { randomUUID } from 'node:crypto';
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
    private readonly channel: Channel,
    private readonly queue: string,
    private readonly acknowledger: string,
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

  @EventPattern('ordered')
  @WithLock('orders', { once: 'bill {0.id}', wait: '1m' })
  async bill(@Payload() order: { id: string; needsAck?: boolean }, @Ctx() context: any): Promise<void> {
    this.billed.push(order.id);
    if (order.needsAck) context.getChannelRef().ack(context.getMessage());
  }
}

async function start(strategy: OwnServer) {
  const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const module = await Test.createTestingModule({ imports, controllers: [Orders] }).compile();
  const app = module.createNestMicroservice({ strategy, logger: false });
  await app.listen();
  return { app, billed: app.get(Orders).billed };
}

/** These tests share the brokers of another file, because their start takes long. */
export function describeModeledTransports(urls: () => { rabbitMqUrl: string; natsUrl: string }): void {
  describe("A transport that is modeled on one of Nest's, but doesn't extend it,", () => {
    it.each(['the handler', 'the transport', 'the broker'])(
      'goes on after a duplicate from RabbitMQ if %s acknowledges',
      async (acknowledger) => {
        const [connection, queue] = [await connect(urls().rabbitMqUrl), randomUUID()];
        onTestFinished(() => connection.close());
        const channel = await connection.createChannel();
        await channel.assertQueue(queue);
        await channel.prefetch(1);
        const { app, billed } = await start(new OwnRabbitMq(channel, queue, acknowledger));
        for (const id of ['first', 'first', 'last']) channel.sendToQueue(queue, Buffer.from(id));
        await eventually(() => expect(billed).toEqual(['first', 'last']));
        await app.close();
        // The broker closes a channel on which a message is settled twice.
        expect(await channel.checkQueue(queue)).toMatchObject({ messageCount: 0, consumerCount: 0 });
      },
    );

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
