import { findNestPrototype } from '../nest-classes.js';
import type { Acknowledgment, Envelope, Settlement, Transport } from './transport.js';

interface Message {
  readonly fields: { readonly deliveryTag: number };
  readonly properties: { readonly replyTo?: string; readonly headers?: Readonly<Record<string, unknown>> };
}

/** A channel of `amqplib`. */
interface Channel {
  consume: (
    queue: string,
    onMessage: (message: Message | null) => unknown,
    options?: { readonly noAck?: boolean },
  ) => Promise<{ readonly consumerTag: string }>;
  cancel(consumerTag: string): Promise<unknown>;
  ack: (message: Message, allUpTo?: boolean) => void;
  nack: (message: Message, allUpTo?: boolean, requeue?: boolean) => void;
  reject: (message: Message, requeue?: boolean) => void;
  ackAll: () => void;
  nackAll: (requeue?: boolean) => void;
  once(event: 'close', listener: () => void): unknown;
}

interface RabbitMqServer {
  readonly noAck: boolean;
  /** Starts the consumer, also after each reconnection. */
  setupChannel: (channel: Channel, ...further: unknown[]) => Promise<unknown>;
}

interface RmqContext {
  getMessage(): Message;
  getChannelRef(): Channel;
}

const SERVER_METHODS = ['createClient', 'setupChannel', 'sendMessage', 'parseMessageContent'];

export function isRabbitMqServer(server: object): server is RabbitMqServer {
  return findNestPrototype(server, SERVER_METHODS) !== undefined && 'noAck' in server;
}

export function rabbitMqTransport(server: RabbitMqServer): Transport {
  const consumers = new WeakMap<Channel, Consumer>();
  let current: Consumer | undefined;
  let isStopped = false;
  const setupChannel = server.setupChannel.bind(server);
  server.setupChannel = async (channel, ...further) => {
    if (isStopped) return undefined;
    current = consumers.get(channel) ?? new Consumer(channel);
    consumers.set(channel, current);
    current.expectConsume();
    return setupChannel(channel, ...further);
  };
  return {
    hasBroker: true,
    envelopeOf([, context]): Envelope {
      const message = (context as RmqContext).getMessage();
      const consumer = server.noAck ? undefined : consumers.get((context as RmqContext).getChannelRef());
      return { hasReplyAddress: Boolean(message.properties.replyTo), acknowledgment: consumer?.track(message) };
    },
    async leaveToOthers(): Promise<void> {
      isStopped = true;
      await current?.cancel();
    },
    // The broker confirms a repeated cancellation after everything that was sent on the channel before it.
    flush: async () => current?.cancel(),
    onListen: () => void (isStopped = false),
  };
}

/**
 * The consumer of Nest on one channel. It watches how the application settles messages, because the broker closes a
 * channel on which a message is settled twice.
 */
class Consumer {
  #tag: Promise<string | undefined> | undefined;
  /** By delivery tag. */
  readonly #unsettled = new Map<number, (settlement: Settlement) => void>();
  /** With the function to call if the application acknowledges the message too. */
  readonly #settledByLock = new WeakMap<Message, (() => void) | undefined>();

  constructor(private readonly channel: Channel) {
    const { consume, ack, nack, reject, ackAll, nackAll } = channel;
    channel.consume = (...args) => {
      const started = consume.apply(channel, args);
      // Later consumers belong to the application.
      this.#tag ??= started.then(
        ({ consumerTag }) => consumerTag,
        () => undefined,
      );
      return started;
    };
    channel.ack = (message, allUpTo) =>
      this.#settle(message, allUpTo, 'accepted', () => ack.call(channel, message, allUpTo));
    channel.nack = (message, allUpTo, requeue) =>
      this.#settle(message, allUpTo, 'returned', () => nack.call(channel, message, allUpTo, requeue));
    channel.reject = (message, requeue) =>
      this.#settle(message, false, 'returned', () => reject.call(channel, message, requeue));
    channel.ackAll = () => {
      ackAll.call(channel);
      this.#recordUpTo(Number.POSITIVE_INFINITY, 'accepted');
    };
    channel.nackAll = (requeue) => {
      nackAll.call(channel, requeue);
      this.#recordUpTo(Number.POSITIVE_INFINITY, 'returned');
    };
    channel.once('close', () => this.#recordUpTo(Number.POSITIVE_INFINITY, 'returned'));
  }

  /** Call this when Nest is about to consume, which it does again if the broker has cancelled its consumer. */
  expectConsume(): void {
    this.#tag = undefined;
  }

  async cancel(): Promise<void> {
    const tag = await this.#tag;
    if (tag !== undefined) await this.channel.cancel(tag);
  }

  track(message: Message): Acknowledgment {
    const { channel } = this;
    const tag = message.fields.deliveryTag;
    let settlement: Settlement | undefined;
    const settled = new Promise<void>((resolve) => {
      this.#unsettled.set(tag, (outcome) => {
        this.#unsettled.delete(tag);
        settlement = outcome;
        resolve();
      });
    });
    const settleOnce = (send: () => void, onAccepted?: () => void): void => {
      if (settlement) return;
      try {
        send();
        this.#settledByLock.set(message, onAccepted);
      } catch {
        // The channel is closing, and the broker then takes its messages back.
      }
    };
    return {
      get settlement() {
        return settlement;
      },
      settled,
      earlierDeliveries: Number(message.properties.headers?.['x-delivery-count']) || 0,
      accept: () => settleOnce(() => channel.ack(message)),
      requeue: (onAccepted) => settleOnce(() => channel.nack(message, false, true), onAccepted),
      reject: () => settleOnce(() => channel.nack(message, false, false)),
    };
  }

  #settle(message: Message, allUpTo: boolean | undefined, settlement: Settlement, send: () => void): void {
    if (this.#settledByLock.has(message)) {
      if (settlement === 'accepted') this.#settledByLock.get(message)?.();
      return;
    }
    send();
    if (allUpTo) this.#recordUpTo(message.fields.deliveryTag, settlement);
    else this.#unsettled.get(message.fields.deliveryTag)?.(settlement);
  }

  #recordUpTo(lastTag: number, settlement: Settlement): void {
    for (const [tag, record] of this.#unsettled) if (tag <= lastTag) record(settlement);
  }
}
