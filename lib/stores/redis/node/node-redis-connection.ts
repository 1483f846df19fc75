import { EventEmitter } from 'node:events';
import { FailureError } from '../../../common/failure.js';
import type { Timers } from '../../../common/runtime.js';
import type { RedisClient } from '../redis-client.js';
import { createRetryStrategy, DEFAULTS } from './connection.js';
import { classify, CONNECTION_LOST, LOADING } from './node-errors.js';

/** The methods that the store uses of a client from `createClient()`. */
export interface SingleClient {
  readonly options?: ClientOptions | undefined;
  readonly isReady: boolean;
  connect(): Promise<unknown>;
  destroy(): void;
  duplicate(overrides: ClientOptions): SingleClient;
  sendCommand(args: readonly string[]): Promise<unknown>;
  subscribe(channel: string, listener: (message: string, channel: string) => void): Promise<void>;
  unsubscribe(channels: readonly string[]): Promise<void>;
  on(event: string, listener: (...args: any[]) => void): unknown;
}

export interface SocketOptions {
  readonly host?: string;
  readonly port?: number;
  readonly [option: string]: unknown;
}

export interface ClientOptions {
  readonly socket?: SocketOptions | undefined;
  readonly keyPrefix?: string | Buffer | undefined;
  readonly database?: number | undefined;
  readonly [option: string]: unknown;
}

/**
 * Returns the options of the application with those that it can't change. Such a client never connects a second time.
 * So it sends no command later than requested, and none twice.
 */
export function connectionOptions(options: ClientOptions = {}): ClientOptions {
  return {
    ...options,
    disableOfflineQueue: true,
    commandsQueueMaxLength: undefined,
    // They can change the types of replies, and reject a command that Redis still runs. The default timeout of
    // version 6 also rejects one that has waited for a blocked event loop.
    commandOptions: { timeout: undefined },
    clientSideCache: undefined,
    emitInvalidate: false,
    // Otherwise, the client moves commands to another connection when the server announces maintenance.
    maintNotifications: 'disabled',
    socket: {
      connectTimeout: DEFAULTS.connectTimeout,
      ...options.socket,
      reconnectStrategy: false,
      // It closes idle connections. The store itself replaces connections that hang.
      socketTimeout: undefined,
    },
  };
}

/** The commands of the store. All arguments are text, because node-redis refuses numbers. */
export abstract class NodeRedisCommands extends EventEmitter {
  /** node-redis does not add the prefix to commands that it gets as a list. */
  protected readonly keyPrefix: string;

  constructor({ keyPrefix = '' }: ClientOptions = {}) {
    super();
    this.keyPrefix = keyPrefix.toString();
    this.on('error', () => undefined); // without a listener, this event ends the process
  }

  /** Sends a command to the server that has this key. */
  protected abstract send(args: readonly string[], key?: string): Promise<unknown>;

  evalsha(sha: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.#run('EVALSHA', sha, keyCount, args);
  }

  eval(text: string, keyCount: number, ...args: string[]): Promise<unknown> {
    return this.#run('EVAL', text, keyCount, args);
  }

  script(subcommand: 'LOAD', text: string): Promise<unknown> {
    return this.send(['SCRIPT', subcommand, text]);
  }

  info(...sections: string[]): Promise<unknown> {
    return this.send(['INFO', ...sections]);
  }

  config(subcommand: 'GET', pattern: string): Promise<unknown> {
    return this.send(['CONFIG', subcommand, pattern]);
  }

  cluster(subcommand: string): Promise<unknown> {
    return this.send(['CLUSTER', subcommand]);
  }

  scan(cursor: string, ...args: string[]): Promise<unknown> {
    return this.send(['SCAN', cursor, ...args]);
  }

  wait(replicas: number, timeoutMs: number): Promise<unknown> {
    return this.send(['WAIT', String(replicas), String(timeoutMs)]);
  }

  #run(command: string, script: string, keyCount: number, args: string[]): Promise<unknown> {
    if (this.keyPrefix !== '') for (let key = 0; key < keyCount; key++) args[key] = this.keyPrefix + args[key]!;
    return this.send([command, script, String(keyCount), ...args], keyCount > 0 ? args[0] : undefined);
  }
}

/** A connection to one server, which is replaced when it breaks. Each one has a new client of node-redis. */
export class NodeRedisConnection extends NodeRedisCommands implements RedisClient {
  status: 'wait' | 'connecting' | 'ready' | 'reconnecting' | 'end' = 'wait';
  readonly options: object;
  /** The client of the present connection, or of the one that is being opened. */
  #client: SingleClient | undefined;
  #isConnected = false;
  #attempts = 0;
  readonly #retryStrategy = createRetryStrategy();
  #cancelTimer: (() => void) | undefined;

  constructor(
    /** Returns the client that a new connection copies. Throws an error if no server is known at present. */
    private readonly findOriginal: () => SingleClient,
    private readonly clientOptions: ClientOptions,
    private readonly timers: Timers,
  ) {
    super(clientOptions);
    const { host = 'localhost', port = 6379, path, tls } = clientOptions.socket ?? {};
    const db = clientOptions.database;
    this.options = { ...(path === undefined ? { host, port } : { path }), tls, db, keyPrefix: this.keyPrefix };
  }

  /** Begins to connect. The outcome is an event: `ready` or `error`. */
  async connect(): Promise<void> {
    this.#open();
  }

  /** Opens another connection, for subscriptions or for WAIT. */
  duplicate(): NodeRedisConnection {
    const connection = new NodeRedisConnection(this.findOriginal, this.clientOptions, this.timers);
    connection.#open();
    return connection;
  }

  /** Returns 1, because Redis replies with the number of subscriptions, and node-redis doesn't return it. */
  async subscribe(channel: string): Promise<number> {
    await this.#present().subscribe(channel, this.#onMessage);
    return 1;
  }

  async unsubscribe(...channels: string[]): Promise<void> {
    await this.#present().unsubscribe(channels);
  }

  /** Resolves after the replies to all earlier commands. */
  async quit(): Promise<void> {
    await this.eval('return 0', 0);
  }

  disconnect(reconnect = false): void {
    if (reconnect) return this.#replace(this.#client);
    this.status = 'end';
    this.#cancelTimer?.();
    this.#discard();
  }

  protected override async send(args: readonly string[]): Promise<unknown> {
    const client = this.#present();
    try {
      return await client.sendCommand(args);
    } catch (error) {
      // After a failover, the connection may still lead to the old primary, which is a replica now.
      if (classify(error).serverCode === 'READONLY') this.#replace(client, error);
      throw error;
    }
  }

  readonly #onMessage = (message: string, channel: string): void => void this.emit('message', channel, message);

  #present(): SingleClient {
    if (!this.#client) throw new FailureError(CONNECTION_LOST);
    return this.#client;
  }

  #open(): void {
    this.status = 'connecting';
    let client: SingleClient;
    try {
      const original = this.findOriginal();
      client = this.#client = original.duplicate(connectionOptions(original.options));
    } catch (error) {
      return this.#retry(error);
    }
    client.on('error', (error: unknown) => {
      if (!client.isReady) this.#replace(client, error);
    });
    client.on('connect', () => {
      if (client !== this.#client) return close(client);
      this.#isConnected = true;
      this.emit('connect');
    });
    client.connect().then(
      () => this.#waitUntilLoaded(client),
      (error: unknown) => {
        close(client);
        this.#replace(client, error);
      },
    );
  }

  /** Redis accepts connections while it loads its data, but no lock commands. */
  async #waitUntilLoaded(client: SingleClient): Promise<void> {
    const info = await client.sendCommand(['INFO', 'persistence']).catch((error: unknown) => error);
    if (client !== this.#client) return;
    // Redis disconnects clients without a password that send a long command, such as a script.
    if (info instanceof Error && classify(info).serverCode === 'NOAUTH') return this.#replace(client, info);
    // Without the permission for INFO, the store finds out with its first command.
    if (String(info).includes('loading:1')) {
      this.emit('error', new FailureError(LOADING));
      const retry = (): void => void this.#waitUntilLoaded(client);
      this.#cancelTimer = this.timers.start(retry, DEFAULTS.maxLoadingRetryTime, true);
      return;
    }
    this.#attempts = 0;
    this.status = 'ready';
    this.emit('ready');
  }

  #replace(client: SingleClient | undefined, error?: unknown): void {
    if (client === undefined || client !== this.#client) return;
    this.#cancelTimer?.();
    this.#discard();
    this.#retry(error);
  }

  #retry(error: unknown): void {
    this.status = 'reconnecting';
    this.#cancelTimer = this.timers.start(() => this.#open(), this.#retryStrategy(++this.#attempts), true);
    if (error !== undefined && classify(error).kind !== 'connection-lost') this.emit('error', error);
    this.emit('close');
  }

  /** Closes the client, so that its commands without a reply fail. */
  #discard(): void {
    const client = this.#client;
    this.#client = undefined;
    // Version 5 can't cancel an attempt to connect. Then the listener of `connect` closes the client.
    if (client && this.#isConnected) close(client);
    this.#isConnected = false;
  }
}

export function close(client: Pick<SingleClient, 'destroy'>): void {
  try {
    client.destroy();
  } catch {
    // Version 5 throws an error if the client is closed.
  }
}
