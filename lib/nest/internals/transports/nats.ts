import { findNestPrototype } from '../nest-classes.js';
import type { Transport } from './transport.js';

interface Subscription {
  /** Unsubscribes, but still delivers the messages that are on their way. */
  drain(): Promise<void>;
}

interface NatsClient {
  subscribe: (subject: string, options?: { readonly queue?: string }) => Subscription;
  flush(): Promise<void>;
}

interface NatsServer {
  bindEvents: (client: NatsClient) => unknown;
  /** Called for each message with an id. Nest 10 passes no context. */
  getPublisher: (message: { readonly reply?: string }, id: unknown, context?: object) => unknown;
}

const SERVER_METHODS = ['createNatsClient', 'bindEvents', 'getPublisher', 'handleStatusUpdates'];

export function isNatsServer(server: object): server is NatsServer {
  return findNestPrototype(server, SERVER_METHODS) !== undefined;
}

/** NATS keeps no messages. Only the members of a queue group can take them over from each other. */
export function natsTransport(server: NatsServer): Transport {
  const inQueueGroups: Subscription[] = [];
  let connected: NatsClient | undefined;
  const bindEvents = server.bindEvents.bind(server);
  server.bindEvents = (client) => {
    connected = client;
    const { subscribe } = client;
    client.subscribe = (subject, options) => {
      const subscription = subscribe.call(client, subject, options);
      if (options?.queue) inQueueGroups.push(subscription);
      return subscription;
    };
    try {
      return bindEvents(client);
    } finally {
      // Later subscriptions belong to the application.
      client.subscribe = subscribe;
    }
  };
  const hasReplySubject = new WeakMap<object, boolean>();
  const { getPublisher } = server;
  server.getPublisher = (message, id, context) => {
    if (context) hasReplySubject.set(context, Boolean(message.reply));
    return getPublisher.call(server, message, id, context);
  };
  return {
    hasBroker: true,
    envelopeOf: ([, context]) => ({ hasReplyAddress: hasReplySubject.get(context as object) }),
    leaveToOthers: () => Promise.allSettled(inQueueGroups.splice(0).map(async (each) => each.drain())),
    flush: async () => connected?.flush(),
  };
}
