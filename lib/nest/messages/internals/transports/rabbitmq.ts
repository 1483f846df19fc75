import { hasMethods } from '../../../../common/has-methods.js';
import { patch } from '../../../../common/patch.js';
import { scopesOf } from '../../../../locks/units/lock-scope.js';
import type { Lock } from '../../../../locks/lock.js';
import type { Acknowledgment, Envelope, LockedHandler, Settlement, Transport } from './transport.js';
import { UNKNOWN_ENVELOPE } from './transport.js';

interface Message {
  readonly fields: { readonly deliveryTag: number };
  readonly properties: { readonly replyTo?: string; readonly headers?: Readonly<Record<string, unknown>> };
}

interface ReceiveOptions {
  readonly noAck?: boolean;
}

/** A channel of `amqplib`. */
interface Channel {
  consume: (
    queue: string,
    onMessage: (message: Message | null) => unknown,
    options?: ReceiveOptions,
    ...further: unknown[]
  ) => Promise<{ readonly consumerTag: string }>;
  /** Resolves with false if the queue is empty. */
  get?: (queue: string, options?: ReceiveOptions, ...further: unknown[]) => Promise<Message | false>;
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
  setupChannel: (...args: unknown[]) => unknown;
}

interface RmqContext {
  getMessage(): Message | undefined;
  getChannelRef(): Channel;
}

interface UnsettledMessage {
  readonly fields: Message['fields'];
  record(this: void, settlement: Settlement): void;
}

const isAnyTag = (): boolean => true;

/** Also true of the transports that are modeled on Nest's, but don't extend it. */
export function isRabbitMqServer(server: object): server is RabbitMqServer {
  return hasMethods<RabbitMqServer>(server, 'setupChannel') && 'noAck' in server;
}

export function rabbitMqTransport(server: RabbitMqServer): Transport {
  const consumers = new WeakMap<Channel, Consumer>();
  let current: Consumer | undefined;
  let isStopped = false;
  patch(server, 'setupChannel', (setupChannel, ...args) => {
    const channel = args.find((arg) => hasMethods<Channel>(arg, 'consume', 'ack', 'nack', 'once'));
    if (!channel) return setupChannel(...args);
    if (isStopped) return Promise.resolve();
    current = consumers.getOrInsertComputed(channel, () => new Consumer(channel));
    current.expectConsume();
    return setupChannel(...args);
  });
  return {
    hasBroker: true,
    envelopeOf([, context]): Envelope {
      if (!hasMethods<RmqContext>(context, 'getMessage', 'getChannelRef')) return UNKNOWN_ENVELOPE;
      const message = context.getMessage();
      if (!message?.properties) return UNKNOWN_ENVELOPE;
      const consumer = consumers.get(context.getChannelRef());
      if (consumer?.hasRequeued(message)) return { isRequeued: true };
      return {
        hasReplyAddress: Boolean(message.properties.replyTo),
        acknowledgment: consumer?.track(message),
        hasUnknownProtocol: !consumer && !server.noAck,
      };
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
  readonly #unsettled = new Map<number, UnsettledMessage>();
  /**
   * The messages whose settlement was sent, by their fields, which a copy shares. A message is neither here nor in
   * `#unsettled` if it has arrived before the channel was watched, or if the closed channel has taken it back.
   */
  readonly #settled = new WeakSet<Message['fields']>();
  readonly #withoutRepeats = new WeakSet<Message['fields']>();
  /** With the function to call if the application acknowledges the message too. */
  readonly #settledByLock = new WeakMap<Message, (() => void) | undefined>();
  /** Each locked handler that has not settled its message yet, with the delivery tag. */
  readonly #openHandlers = new WeakMap<Lock, { readonly handler: LockedHandler; readonly tag: number }>();
  readonly #handlers = new WeakMap<Message, LockedHandler>();

  constructor(private readonly channel: Channel) {
    patch(channel, 'consume', (consume, queue, onMessage, options, ...further) => {
      const receive = (message: Message | null): unknown => {
        this.#arrived(message, options);
        return onMessage(message);
      };
      const started = consume(queue, receive, options, ...further);
      // Later consumers belong to the application. The callback API of amqplib returns no promise.
      this.#tag ??= Promise.resolve(started)
        .then(({ consumerTag }) => consumerTag)
        .catch(() => undefined);
      return started;
    });
    patch(channel, 'get', (get, queue, options, ...further) => {
      const received = get(queue, options, ...further);
      // The caller handles an error.
      Promise.resolve(received)
        .then((message) => this.#arrived(message, options))
        .catch(() => undefined);
      return received;
    });
    patch(channel, 'ack', (ack, message, allUpTo) =>
      this.#settle(message, allUpTo, 'accepted', (last) => ack(last, allUpTo)),
    );
    patch(channel, 'nack', (nack, message, allUpTo, requeue) =>
      this.#settle(message, allUpTo, 'returned', (last) => nack(last, allUpTo, requeue)),
    );
    patch(channel, 'reject', (reject, message, requeue) =>
      this.#settle(message, false, 'returned', () => reject(message, requeue)),
    );
    patch(channel, 'ackAll', (ackAll) => {
      this.#send('accepted', isAnyTag, ackAll);
      this.#recordUpTo(Number.POSITIVE_INFINITY, 'accepted');
    });
    patch(channel, 'nackAll', (nackAll, requeue) => {
      this.#send('returned', isAnyTag, () => nackAll(requeue));
      this.#recordUpTo(Number.POSITIVE_INFINITY, 'returned');
    });
    channel.once('close', () => {
      for (const { record } of this.#unsettled.values()) record('returned');
    });
  }

  /** Call this when Nest is about to consume, which it does again if the broker has cancelled its consumer. */
  expectConsume(): void {
    this.#tag = undefined;
  }

  async cancel(): Promise<void> {
    const tag = await this.#tag;
    if (tag !== undefined) await this.channel.cancel(tag);
  }

  hasRequeued(message: Message): boolean {
    return this.#settledByLock.get(message) !== undefined;
  }

  /** Returns undefined if the message needs no acknowledgment, or if its transport has settled it on arrival. */
  track(message: Message): Acknowledgment | undefined {
    const { channel } = this;
    const tag = message.fields.deliveryTag;
    const endEarlierAttempt = this.#unsettled.get(tag)?.record;
    if (!endEarlierAttempt) return undefined;
    // If the transport retries by itself, the refused attempt must not requeue the message under the new one.
    endEarlierAttempt('returned');
    let settlement: Settlement | undefined;
    const { promise: settled, resolve } = Promise.withResolvers<void>();
    const record = (outcome: Settlement): void => {
      this.#unsettled.delete(tag);
      settlement = outcome;
      resolve();
    };
    this.#unsettled.set(tag, { fields: message.fields, record });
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
      handlerBegins: (handler) => {
        this.#openHandlers.set(handler.lock, { handler, tag });
        this.#handlers.set(message, handler);
      },
      dropRepeats: () => this.#withoutRepeats.add(message.fields),
      accept: () => settleOnce(() => channel.ack(message)),
      requeue: (onAccepted) => settleOnce(() => channel.nack(message, false, true), onAccepted),
      reject: () => settleOnce(() => channel.nack(message, false, false)),
    };
  }

  #arrived(message: Message | null | false, options: ReceiveOptions | undefined): void {
    if (!message || options?.noAck) return;
    const tag = message.fields.deliveryTag;
    this.#unsettled.set(tag, { fields: message.fields, record: () => this.#unsettled.delete(tag) });
  }

  #settle(message: Message, allUpTo: boolean | undefined, settlement: Settlement, send: (last: Message) => void): void {
    if (this.#settledByLock.has(message)) {
      if (settlement === 'accepted') this.#settledByLock.get(message)?.();
      const earlier = this.#restOfBatch(message, allUpTo);
      if (earlier) this.#settle(earlier, allUpTo, settlement, send);
      return;
    }
    const lastTag = message.fields.deliveryTag;
    const includesTag = (tag: number): boolean => (allUpTo ? tag <= lastTag : tag === lastTag);
    const last = this.#isTooLate(message, allUpTo) ? this.#restOfBatch(message, allUpTo) : message;
    this.#send(settlement, includesTag, () => last && send(last), this.#handlers.get(message));
    // The tag 0 stands for all messages that are open at that moment, so it is never a repeat.
    if (lastTag > 0) this.#settled.add(message.fields);
    if (allUpTo) this.#recordUpTo(lastTag, settlement);
    else this.#record(lastTag, settlement);
  }

  /** Work with `once` goes on after its caller has given up and settled the message. A repeat would close the channel. */
  #isTooLate(message: Message, allUpTo: boolean | undefined): boolean {
    const { fields } = message;
    if (this.#unsettled.has(fields.deliveryTag)) return false;
    if (!allUpTo && this.#handlers.get(message)?.lock.awaitsMark) return true;
    if (!this.#settled.has(fields)) return false;
    return this.#withoutRepeats.has(fields) || scopesOf().some(({ lock }) => lock.hasOnce);
  }

  /** The earlier messages of a batch still need their settlement if its last one has had it. Returns the last of them. */
  #restOfBatch(message: Message, allUpTo: boolean | undefined): Message | undefined {
    const earlier = allUpTo ? [...this.#unsettled.keys()].filter((tag) => tag < message.fields.deliveryTag) : [];
    if (earlier.length === 0) return undefined;
    const deliveryTag = earlier.reduce((last, tag) => Math.max(last, tag));
    return { ...message, fields: { deliveryTag } };
  }

  /**
   * Lets `once` follow what a handler says about its own message. Other settlements say nothing about its work: an
   * interceptor may only have stopped waiting for it.
   */
  #send(
    settlement: Settlement,
    includesTag: (tag: number) => boolean,
    send: () => void,
    handlerOfMessage?: LockedHandler,
  ): void {
    const handlers = scopesOf().flatMap(({ lock }) => {
      const open = this.#openHandlers.get(lock);
      return open && lock.awaitsMark && includesTag(open.tag) ? [open.handler] : [];
    });
    for (const handler of handlers) {
      this.#openHandlers.delete(handler.lock);
      if (settlement === 'accepted') continue;
      handler.lock.stopAwaitingMark();
      handler.onReturnedByHandler();
    }
    const isMarkerPending = handlerOfMessage?.lock.awaitsMark === true;
    if (settlement === 'returned' && isMarkerPending) handlerOfMessage.onReturnedOutsideOfLock();
    try {
      send();
    } catch (error) {
      // The broker delivers the messages of a closed channel again, and only the marker keeps the work from running twice.
      const needsMarker = settlement === 'accepted' && (handlers.length > 0 || isMarkerPending);
      if (!needsMarker || (error as Error).name !== 'IllegalOperationError') throw error;
    }
  }

  #recordUpTo(lastTag: number, settlement: Settlement): void {
    for (const tag of this.#unsettled.keys()) if (tag <= lastTag) this.#record(tag, settlement);
  }

  #record(tag: number, settlement: Settlement): void {
    const unsettled = this.#unsettled.get(tag);
    if (!unsettled) return;
    this.#settled.add(unsettled.fields);
    unsettled.record(settlement);
  }
}
