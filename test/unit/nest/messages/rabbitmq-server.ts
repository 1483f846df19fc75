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

  ack(): void {
    this.outcomes.push('acknowledged');
  }

  nack(_message: Message, _allUpTo: boolean, requeue: boolean): void {
    this.outcomes.push(requeue ? 'requeued' : 'discarded');
  }
}

/** Without the abstract methods that later versions have added. */
const BaseServer = Server as unknown as new () => Pick<Server, 'handleEvent'>;

/** A server for events that has only methods which `ServerRMQ` of Nest 10 has too. Later versions have many more. */
class RabbitMqServerOfNest10 extends BaseServer implements CustomTransportStrategy {
  readonly noAck = false;

  constructor(private readonly channel: RecordingChannel) {
    super();
  }

  listen(onReady: () => void): Promise<void> {
    return this.setupChannel(this.createClient(), onReady);
  }

  close(): void {
    this.channel.emit('close');
  }

  createClient(): RecordingChannel {
    return this.channel;
  }

  async setupChannel(channel: RecordingChannel, onReady: () => void): Promise<void> {
    await channel.consume('orders', (message) => this.handleMessage(message, channel), { noAck: this.noAck });
    onReady();
  }

  handleMessage(message: Message, channel: RecordingChannel): Promise<void> {
    const packet = this.parseMessageContent(message.content);
    return this.handleEvent(packet.pattern, packet, new RmqContext([message, channel, packet.pattern]));
  }

  sendMessage(): never {
    throw new Error('An event has no answer.');
  }

  parseMessageContent(content: Buffer): { pattern: string; data: object } {
    return JSON.parse(content.toString());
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
  const app = module.createNestMicroservice({ strategy: new RabbitMqServerOfNest10(channel), logger: false });
  await app.listen();
  onTestFinished(() => app.close());
  return { app, channel };
}
