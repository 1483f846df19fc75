import { hasMethods } from '../../../../common/has-methods.js';
import { patch } from '../../../../common/patch.js';
import { UNKNOWN_ENVELOPE, type Transport } from './transport.js';

interface Subscription {
  /** Unsubscribes, but still delivers the messages that are on their way. */
  drain(): Promise<void>;
}

interface NatsClient {
  subscribe: (subject: string, options?: { readonly queue?: string }) => Subscription;
  flush(): Promise<void>;
}

interface NatsServer {
  createNatsClient: unknown;
  bindEvents: (...args: unknown[]) => unknown;
  /** Called for each message with an id. Nest 10 passes no context. */
  getPublisher: (...args: [message?: { readonly reply?: string }, id?: unknown, context?: unknown]) => unknown;
}

/** Also true of the transports that are modeled on Nest's, but don't extend it. */
export function isNatsServer(server: object): server is NatsServer {
  return hasMethods<NatsServer>(server, 'createNatsClient', 'bindEvents', 'getPublisher');
}

/** A transport for JetStream can extend Nest's, but has its own context, with which a handler acknowledges. */
function isNatsContext(context: unknown): context is object {
  return hasMethods<{ getSubject(): string }>(context, 'getSubject');
}

/** NATS keeps no messages. Only the members of a queue group can take them over from each other. */
export function natsTransport(server: NatsServer): Transport {
  const inQueueGroups: Subscription[] = [];
  let connected: NatsClient | undefined;
  patch(server, 'bindEvents', (bindEvents, ...args) => {
    const [client] = args;
    if (!hasMethods<NatsClient>(client, 'subscribe', 'flush')) return bindEvents(...args);
    connected = client;
    const restore = patch(client, 'subscribe', (subscribe, subject, options) => {
      const subscription = subscribe(subject, options);
      if (options?.queue) inQueueGroups.push(subscription);
      return subscription;
    });
    try {
      return bindEvents(...args);
    } finally {
      // Later subscriptions belong to the application.
      restore();
    }
  });
  const hasReplySubject = new WeakMap<object, boolean>();
  patch(server, 'getPublisher', (getPublisher, ...args) => {
    const [message, , context] = args;
    if (isNatsContext(context)) hasReplySubject.set(context, Boolean(message?.reply));
    return getPublisher(...args);
  });
  return {
    hasBroker: true,
    envelopeOf: ([, context]) =>
      isNatsContext(context) ? { hasReplyAddress: hasReplySubject.get(context) } : UNKNOWN_ENVELOPE,
    leaveToOthers: () => Promise.allSettled(inQueueGroups.splice(0).map(async (each) => each.drain())),
    flush: async () => connected?.flush(),
  };
}
