import type { Type } from '@nestjs/common';
import { RmqContext, Server, type CustomTransportStrategy } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { EventEmitter } from 'node:events';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { onTestFinished } from '../../../support/on-test-finished.js';

interface Message {
  readonly content: Buffer;
  readonly fields: { readonly deliveryTag: number };
  readonly properties: object;
}

/** A channel of `amqplib` that records what happens to its messages. It delivers none of them again. */
export class RecordingChannel extends EventEmitter {
  readonly outcomes: ('acknowledged' | 'requeued' | 'discarded')[] = [];
  #onMessage: ((message: Message) => unknown) | undefined;
  #lastTag = 0;
  #error: Error | undefined;

  /** Resolves when the server has called the handlers. */
  async deliver(pattern: string, data: object): Promise<void> {
    const content = Buffer.from(JSON.stringify({ pattern, data }));
    await this.#onMessage!({ content, fields: { deliveryTag: ++this.#lastTag }, properties: {} });
  }

  async consume(_queue: string, onMessage: (message: Message) => unknown, _options: object): Promise<object> {
    this.#onMessage = onMessage;
    return { consumerTag: 'consumer' };
  }

  async cancel(): Promise<void> {}

  /** Like `amqplib` after its connection has dropped. */
  disconnect(): void {
    this.#error = Object.assign(new Error('Channel closed'), { name: 'IllegalOperationError' });
    this.emit('close');
  }

  ackAll(): void {
    if (this.#error) throw this.#error;
    this.outcomes.push('acknowledged');
  }

  nackAll(): void {
    this.outcomes.push('requeued');
  }

  reject(_message: Message, requeue: boolean): void {
    this.outcomes.push(requeue ? 'requeued' : 'discarded');
  }

  ack(): void {
    if (this.#error) throw this.#error;
    this.outcomes.push('acknowledged');
  }

  nack(_message: Message, _allUpTo: boolean, requeue: boolean): void {
    this.outcomes.push(requeue ? 'requeued' : 'discarded');
  }
}

/** Without the abstract methods that later versions have added. */
const BaseServer = Server as unknown as new () => Pick<Server, 'handleEvent'>;

/** Has the two members by which a server for RabbitMQ is recognized, in each version of Nest. */
class RabbitMqServer extends BaseServer implements CustomTransportStrategy {
  readonly noAck = false;

  constructor(private readonly channel: RecordingChannel) {
    super();
  }

  listen(onReady: () => void): Promise<void> {
    return this.setupChannel(this.channel, onReady);
  }

  close(): void {
    this.channel.emit('close');
  }

  async setupChannel(channel: RecordingChannel, onReady: () => void): Promise<void> {
    const onMessage = (message: Message): Promise<void> => {
      const packet = JSON.parse(message.content.toString());
      return this.handleEvent(packet.pattern, packet, new RmqContext([message, channel, packet.pattern]));
    };
    await channel.consume('orders', onMessage, { noAck: this.noAck });
    onReady();
  }
}

/** Starts a consumer with manual acknowledgments. Another instance holds the key `order:taken`. */
export async function startConsumer(controller: Type) {
  const store = new MemoryStore();
  const rival = new LockManager(store);
  onTestFinished(() => rival.shutdown());
  const taken = await rival.acquire('order:taken');
  onTestFinished(() => taken.release());

  const imports = [DistributedLockModule.forRoot({ store })];
  const module = await Test.createTestingModule({ imports, controllers: [controller] }).compile();
  const channel = new RecordingChannel();
  const app = module.createNestMicroservice({ strategy: new RabbitMqServer(channel), logger: false });
  await app.listen();
  onTestFinished(() => app.close());
  return { app, channel };
}
