import { Backoff } from '../../../common/backoff.js';
import { runInBackground, type Timers } from '../../../common/runtime.js';
import { followLogin, reconnectAfterFailover, timeoutsForCopy } from '../node/connection.js';
import { HangDetector } from '../node/hang-detector.js';
import { classify } from '../node/node-errors.js';
import { ignoreFurtherSocketErrors } from '../node/socket-errors.js';
import { keyPrefixOf, type RedisClient } from '../redis-client.js';

interface Subscriber extends RedisClient {
  subscribe(...channels: string[]): Promise<unknown>;
  unsubscribe(...channels: string[]): Promise<unknown>;
}

const NEW_LOGIN_REFUSED = 'new connections need the present password in the `options.password` of the client';
const CLOSED_AT_SUBSCRIBE = 'it closes the connection at SUBSCRIBE, as some proxies do';
/** A restart can close a connection at that moment too, but not this often in a row. */
const MOST_CLOSES = 3;
const RETRY_BACKOFF = new Backoff(1000, 60_000);

/** Undefined: messages may have been lost, since the subscription is new or was interrupted. */
export type MessageListener = (message: string | undefined) => void;

/** The subscriptions of one node. The first one opens a connection of their own. Messages may be lost. */
export class Subscriptions {
  /** The `keyPrefix` of the client, which adds it to keys, and so to channels in scripts, but not to subscriptions. */
  readonly prefix: string;
  readonly #listeners = new Map<string, MessageListener>();
  /** Channels whose subscription the server has confirmed. */
  readonly #confirmed = new Set<string>();
  #subscriber: Subscriber | undefined;
  #stopReconnecting: (() => void) | undefined;
  #hangDetector: HangDetector | undefined;
  #isClosed = false;
  /** Whether the present connection has sent SUBSCRIBE, and has got no reply to any. */
  #awaitsReply = false;
  /** The connections in a row that were closed in that state. */
  #closes = 0;
  /** Set while no connection is opened because of those. */
  #cancelRetry: (() => void) | undefined;
  readonly #firstAttempt = Promise.withResolvers<void>();

  constructor(
    private readonly client: RedisClient,
    private readonly timers: Timers,
    /** Called when the server refuses subscriptions, or the login of this connection alone. */
    private readonly onDenied: (reason: string) => void = () => undefined,
  ) {
    this.prefix = keyPrefixOf(client);
  }

  subscribe(channel: string, listener: MessageListener): void {
    this.#listeners.set(channel, listener);
    void this.#sendSubscribe(channel);
  }

  /** Resolves when the first subscriptions work, or have failed once. */
  whenTried(): Promise<void> {
    return this.#subscriber ? this.#firstAttempt.promise : Promise.resolve();
  }

  hasSubscription(channel: string): boolean {
    return this.#listeners.has(channel);
  }

  /** Whether messages on this channel arrive at present. */
  isConfirmed(channel: string): boolean {
    return this.#confirmed.has(channel);
  }

  unsubscribe(channels: readonly string[]): void {
    for (const channel of channels) {
      this.#listeners.delete(channel);
      this.#confirmed.delete(channel);
    }
    if (channels.length > 0 && this.#subscriber?.status === 'ready') {
      this.#subscriber.unsubscribe(...channels).catch(() => undefined); // a broken connection has no subscriptions
    }
  }

  /**
   * Call this when the client has a new connection. After a failover, the old primary may keep its subscribers. Nothing
   * tells them to leave, because they send no command that a replica refuses.
   */
  followClient(): void {
    if (!this.#subscriber) this.#reconnect();
    // The client of a Cluster moves its subscriptions itself.
    if (this.#subscriber?.status !== 'ready' || this.#subscriber.isCluster) return;
    this.#confirmed.clear();
    this.#subscriber.disconnect(true);
  }

  /** The subscriptions may be on the server that the client has left. If that one is silent, nothing else ends them. */
  readonly #followCluster = (): void => {
    if (this.client.status === 'ready') this.#subscriber?.refreshSlotsCache?.();
  };

  close(): void {
    this.#isClosed = true;
    this.#listeners.clear();
    this.#cancelRetry?.();
    this.#disconnect();
  }

  /**
   * Also follows the client, because this connection would keep the process alive. Some clients don't tell that the
   * application has closed them in an outage, so it ends with each connection of the client.
   */
  readonly #disconnect = (): void => {
    const subscriber = this.#subscriber;
    if (!subscriber) return;
    if (subscriber.isCluster) this.client.off('-node', this.#followCluster);
    this.client.off(endOf(this.client), this.#disconnect);
    this.#subscriber = undefined;
    this.#awaitsReply = false;
    this.#confirmed.clear();
    this.#stopReconnecting?.();
    this.#hangDetector?.stop();
    subscriber.disconnect();
  };

  readonly #reconnect = (): void => {
    this.#cancelRetry?.();
    this.#cancelRetry = undefined;
    if (this.client.status !== 'ready') return;
    for (const channel of this.#listeners.keys()) void this.#sendSubscribe(channel);
  };

  /** Each of these connections has got ready, so the client itself would replace it at once, and without end. */
  #closedAtSubscribe(): void {
    if (++this.#closes < MOST_CLOSES) return;
    this.#disconnect();
    this.#cancelRetry = this.timers.start(this.#reconnect, RETRY_BACKOFF.pauseMs(this.#closes - MOST_CLOSES));
    this.onDenied(CLOSED_AT_SUBSCRIBE);
  }

  /** Subscribes to one channel at a time, because the user may have access to only some of them. */
  async #sendSubscribe(channel: string): Promise<void> {
    const subscriber = (this.#subscriber ??= runInBackground(() => this.#connect()));
    if (subscriber?.status !== 'ready') return;
    this.#awaitsReply ||= this.#confirmed.size === 0;
    await subscriber.subscribe(channel).then(
      (count) => {
        this.#replyArrived();
        const listener = this.#listeners.get(channel);
        // The server replies with the number of subscriptions. Any other reply does not confirm this one.
        if (!listener || !(Number(count) > 0)) return;
        this.#confirmed.add(channel);
        // Earlier messages are lost.
        listener(undefined);
      },
      // Without a subscription, waiting callers poll. After a lost connection, `ready` subscribes again.
      (error: unknown) => {
        const { reason, kind, serverCode } = classify(error);
        if (serverCode !== undefined) this.#replyArrived();
        if (kind === 'permission') this.onDenied(reason);
      },
    );
  }

  #replyArrived(): void {
    this.#awaitsReply = false;
    this.#closes = 0;
  }

  #connect(): Subscriber | undefined {
    const { client } = this;
    if (this.#isClosed || this.#cancelRetry || !client.duplicate) return undefined;
    const options = { autoResubscribe: false, autoResendUnfulfilledCommands: false, lazyConnect: false };
    const subscriber = (
      client.isCluster ? client.duplicate([], options) : client.duplicate({ ...timeoutsForCopy(client), ...options })
    ) as Subscriber;
    followLogin(subscriber, client);
    ignoreFurtherSocketErrors(subscriber);
    // A frozen primary accepts the connection, which then never gets ready.
    if (!subscriber.isCluster) this.#hangDetector = new HangDetector(subscriber, this.timers);
    else client.on('-node', this.#followCluster);
    this.#stopReconnecting = reconnectAfterFailover(subscriber);
    client.on(endOf(client), this.#disconnect);
    subscriber.on('error', (error: unknown) => {
      this.#firstAttempt.resolve();
      const { reason, kind } = classify(error);
      // In all other cases, the connection for lock commands reports the same error.
      if (kind === 'login' && client.status === 'ready') this.onDenied(`${NEW_LOGIN_REFUSED} (${reason})`);
    });
    subscriber.on('message', (channel: string, message: string) => this.#listeners.get(channel)?.(message));
    subscriber.on('close', () => {
      this.#firstAttempt.resolve();
      if (subscriber !== this.#subscriber) return;
      this.#confirmed.clear();
      if (this.#awaitsReply) this.#closedAtSubscribe();
      this.#awaitsReply = false;
    });
    subscriber.on('ready', () => {
      const attempts = [...this.#listeners.keys()].map((channel) => this.#sendSubscribe(channel));
      void Promise.allSettled(attempts).then(() => this.#firstAttempt.resolve());
    });
    return subscriber;
  }
}

function endOf(client: RedisClient): 'end' | 'close' {
  return client.isCluster ? 'end' : 'close';
}
