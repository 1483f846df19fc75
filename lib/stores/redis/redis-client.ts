import { hasMethods } from '../../common/has-methods.js';

/** The methods that the store uses of an ioredis or iovalkey client, also for Sentinel or Cluster, of any version. */
export interface RedisClient {
  readonly status: string;
  readonly isCluster?: boolean;
  readonly options?: { readonly host?: string | undefined; readonly port?: number | undefined } | object;
  evalsha(sha: string, keyCount: number, ...args: string[]): Promise<unknown>;
  eval(script: string, keyCount: number, ...args: string[]): Promise<unknown>;
  script(subcommand: 'LOAD', text: string): Promise<unknown>;
  /** Opens a second connection. Without it, waiting callers get no notification when a key is released. */
  duplicate?(...args: any[]): unknown;
  /** Without it, locks can't be listed. */
  scan?(...args: any[]): Promise<any>;
  /** Without it, the store can't check the version and settings of the server, nor whether it still loads its data. */
  info?(...sections: string[]): Promise<unknown>;
  /** Only for a Cluster: its state. */
  cluster?(subcommand: 'INFO'): Promise<unknown>;
  /** Only for a Cluster: the clients of its primaries. */
  nodes?(role: 'master'): any;
  /** Only for a Cluster: finds out which primary has which slots at present. */
  refreshSlotsCache?(): void;
  connect(): Promise<unknown>;
  quit(): Promise<unknown>;
  disconnect(reconnect?: boolean): void;
  on(event: string, listener: (...args: any[]) => void): unknown;
  off(event: string, listener: (...args: any[]) => void): unknown;
}

/** The connection options of ioredis, such as host, port, username, password, tls, db, sentinels and name. */
export interface RedisNodeOptions {
  /** Instead of `host` and `port`, for a URL with further options such as `tls`. */
  readonly url?: string | URL | undefined;
  readonly host?: string | undefined;
  readonly port?: number | string | undefined;
  readonly [option: string]: unknown;
}

/**
 * A client of node-redis, from `createClient()` or `createCluster()`. The store opens connections of its own with the
 * options of this client, and never uses the client itself.
 */
export interface NodeRedisClient {
  duplicate(overrides?: any): any;
  sendCommand(...args: any[]): Promise<unknown>;
  /** Missing in version 4. */
  destroy(): void;
  readonly options?: object | undefined;
  /** The options of a Cluster client. */
  readonly _options?: object | undefined;
}

/** One Redis: a URL, connection options, or a client. The store never closes a client that it was given. */
export type RedisNodeEntry = string | URL | RedisNodeOptions | RedisClient | NodeRedisClient;

export function isRedisClient(entry: RedisNodeEntry): entry is RedisClient {
  return hasMethods(entry, 'evalsha');
}

/** Whether it is a client of node-redis, of any version and kind. */
export function isNodeRedisClient(entry: RedisNodeEntry): entry is NodeRedisClient {
  return hasMethods(entry, 'sendCommand') && !isRedisClient(entry);
}

export function isClusterClient(entry: RedisNodeEntry): entry is RedisClient | NodeRedisClient {
  return isNodeRedisClient(entry) ? 'masters' in entry : isRedisClient(entry) && entry.isCluster === true;
}

/** One server behind a client: a single Redis, or a primary of a Cluster. */
export interface Server extends Pick<RedisClient, 'eval' | 'evalsha' | 'info'> {
  readonly options?: object;
  cluster?(subcommand: string): Promise<unknown>;
  scan?(cursor: string, ...args: string[]): Promise<unknown>;
  /** Opens another connection to this server. */
  duplicate?(options: { readonly keyPrefix: string }): unknown;
}

/** Returns the servers behind a client, always in the same order while the Cluster doesn't change. */
export function serversOf(client: RedisClient): Server[] {
  if (!client.isCluster) return [client as unknown as Server];
  const primaries = (client.nodes?.('master') ?? []) as Server[];
  return [...primaries].sort((one, other) => (addressOf(one) < addressOf(other) ? -1 : 1));
}

/** Returns the text that the client adds to the names of keys. */
export function keyPrefixOf({ options }: RedisClient): string {
  return ((options as { keyPrefix?: string | Buffer } | undefined)?.keyPrefix ?? '').toString();
}

/** Returns `host:port`. */
export function addressOf({ options }: Pick<Server, 'options'>): string {
  const { host = '', port = '' } = (options ?? {}) as { host?: string; port?: number };
  return `${host}:${port}`;
}
