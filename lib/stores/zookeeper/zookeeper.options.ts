import { toMs, type Duration } from '../../common/duration.js';
import { LockOptionsError } from '../../common/errors.js';
import { refuseEmptyEntries } from '../../common/options.js';
import { checkOptionsObject, checkTls, toCredentials } from '../support/option-checks.js';
import type { Credentials, TlsOptions } from '../support/option-checks.js';
import { refuseLogins } from '../support/server-url.js';

/** Options of `zookeeper(…)`. Addresses alone are short for `{ endpoints: addresses }`. */
export interface ZooKeeperOptions {
  /**
   * The addresses of all servers of one ensemble, such as `['zk-1:2181', 'zk-2:2181']` or `'zk-1:2181,zk-2:2181'`. If
   * one fails, the store uses the next.
   */
  readonly endpoints: string | readonly string[];
  /** The user, for the scheme `digest`. Only clients with the same user and password can then use the locks. */
  readonly username?: string;
  readonly password?: string;
  /** Encrypts the connections. `{}` trusts the authorities that Node.js trusts. Default: no encryption. */
  readonly tls?: TlsOptions;
  /**
   * How long the keys of a crashed, frozen or disconnected process stay locked, whatever their ttl. A process that gets
   * no answer gives its locks up after half of this time. The servers accept 2 to 20 of their ticks, usually 4 s to 40
   * s. Default 10 s. A number means seconds.
   */
  readonly sessionTimeout?: Duration;
  /** The node under which the store keeps its data, such as `/apps/billing`. Default `/`. */
  readonly path?: string;
}

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export function nameOf({ host, port }: Endpoint): string {
  return `${host}:${port}`;
}

/** Validated options with defaults. */
export interface ZooKeeperSettings {
  readonly endpoints: readonly Endpoint[];
  readonly credentials: Credentials | undefined;
  readonly tls: TlsOptions | undefined;
  readonly sessionTimeoutMs: number;
  /** Empty for the root, or with a slash only at the start. */
  readonly path: string;
}

const OPTIONS = ['endpoints', 'username', 'password', 'tls', 'sessionTimeout', 'path'];
const DEFAULT_PORT = 2181;
export const SHORTEST_SESSION_MS = 100;
const ENDPOINT = /^(?<host>[\w.-]+|\[[\da-f:.]+\])(?::(?<port>\d{1,5}))?$/i;
const PATH = /^(\/(?!\.{1,2}(\/|$))[\w.~%-]+)*$/;

/** @throws LockOptionsError naming the option, its value and what is accepted. */
export function toZooKeeperSettings(value: string | readonly string[] | ZooKeeperOptions): ZooKeeperSettings {
  const isAddresses = typeof value === 'string' || Array.isArray(value);
  const options = (isAddresses ? { endpoints: value } : value) as Partial<ZooKeeperOptions>;
  const remedy = "give addresses such as 'zk-1:2181', or an object with `endpoints`.";
  checkOptionsObject('zookeeper', options, OPTIONS, remedy);
  const { endpoints = [], tls, sessionTimeout = '10s', path = '/' } = options;
  const addresses = typeof endpoints === 'string' ? endpoints.split(',') : endpoints;
  if (!Array.isArray(addresses) || addresses.length === 0) {
    throw new LockOptionsError('endpoints', endpoints, "give the address of each server, such as 'zk-1:2181'.");
  }
  refuseLogins(addresses);
  refuseEmptyEntries('endpoints', addresses);
  checkTls(tls);
  const credentials = toCredentials(options);
  if (credentials?.username.includes(':')) {
    throw new LockOptionsError('username', credentials.username, 'give a user without a colon.');
  }
  if (typeof path !== 'string' || !PATH.test(path === '/' ? '' : path)) {
    throw new LockOptionsError('path', path, "give a path such as '/apps/billing', without a slash at the end.");
  }
  return {
    endpoints: addresses.map(toEndpoint),
    credentials,
    tls,
    sessionTimeoutMs: toMs('sessionTimeout', sessionTimeout, SHORTEST_SESSION_MS),
    path: path === '/' ? '' : path,
  };
}

function toEndpoint(address: unknown): Endpoint {
  const { host, port = DEFAULT_PORT } = (typeof address === 'string' && ENDPOINT.exec(address.trim())?.groups) || {};
  if (host === undefined || Number(port) > 65_535) {
    const remedy = "give a host and a port, such as 'zk-1:2181'. A path belongs into `path`.";
    throw new LockOptionsError('endpoint', address, remedy);
  }
  return { host: host.replace(/[[\]]/g, ''), port: Number(port) };
}
