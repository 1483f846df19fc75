import { LockOptionsError, refuseUrls } from '../../common/errors.js';
import { isAddress } from '../../common/redact.js';
import { isHostList, parseServerUrl, splitUrls, unquote, urlText, type UrlFormat } from '../support/server-url.js';
import { toIoredisOptions, type Warn } from './ioredis-options.js';
import { isNodeRedisClient, isRedisClient, type RedisNodeEntry, type RedisNodeOptions } from './redis-client.js';

const FORMAT: UrlFormat = {
  option: 'nodes',
  schemes: ['redis', 'rediss', 'valkey', 'valkeys'],
  remedy: "give a URL such as 'redis://host:6379', ioredis options, or a client of ioredis, iovalkey or node-redis.",
};
const NO_HOST = 'has no host, so it is localhost. Check that the variable with its address is set.';
const SEVERAL_HOSTS = 'it has several hosts. Give one host, `sentinels`, or a Cluster client.';
const DATABASE_IS_A_NUMBER = 'the database of a Redis is a number. To separate applications by name, use `namespace`.';

/**
 * Returns an entry of `nodes` as a client, a clean URL, or options of ioredis, which may have a clean `url`.
 * @throws LockOptionsError
 */
export function parseNode(node: RedisNodeEntry, warn: Warn): RedisNodeEntry {
  const entry = parseEntry(node, warn);
  if (typeof entry === 'string') toIoredisOptions({ url: entry }, warn);
  else if (!isRedisClient(entry) && !isNodeRedisClient(entry)) toIoredisOptions(entry as RedisNodeOptions, warn);
  return entry;
}

function parseEntry(node: RedisNodeEntry, warn: Warn): RedisNodeEntry {
  if (typeof node === 'string' || node instanceof URL) return parseRedisUrl(urlText(node), warn);
  if (isNodeRedisClient(node)) {
    checkHosts((node.options as { socket?: object } | undefined)?.socket);
    if (typeof node.duplicate === 'function' && 'destroy' in node && !('getSentinelNode' in node)) return node;
    const remedy =
      'of node-redis, give a client from createClient() or createCluster(), version 5.9 or later. For Sentinel, give ioredis options with `sentinels`.';
    throw new LockOptionsError('nodes', node, remedy);
  }
  if (isRedisClient(node)) {
    checkHosts(node.options);
    refuseTimeoutAsText(node.options);
    return node;
  }
  if (typeof node !== 'object' || node === null || Array.isArray(node) || 'evalsha' in node) {
    throw new LockOptionsError('nodes', node, FORMAT.remedy);
  }
  return parseOptions(node, warn);
}

/** @throws LockOptionsError */
export function parseRedisUrl(given: string, warn: Warn = () => undefined): string {
  if (splitUrls(given).length > 1) {
    // Splitting it would be unsafe: a majority of the others could grant a key that an instance holds on the first.
    const remedy =
      'it contains several URLs. Give each as an entry of its own. Running instances with this setting use only ' +
      'the first URL, so stop them before you add the others.';
    throw new LockOptionsError('nodes', '…', remedy);
  }
  const { text, scheme, host, path, parameters } = parseServerUrl(given, FORMAT);
  if (!URL.canParse(text)) throw new LockOptionsError('nodes', text, 'it has no host.');
  if (host === '' && !parameters.has('path') && !parameters.has('host')) warn(NO_HOST);
  if (isHostList(host)) throw new LockOptionsError('nodes', '…', SEVERAL_HOSTS);
  const database = path || (parameters.get('db') ?? '0');
  if (!/^\d/.test(database)) throw new LockOptionsError('nodes', text, DATABASE_IS_A_NUMBER);
  if (!/^\d+\/?$/.test(database)) warn('has text after the number of its database, which is ignored.');
  const ssl = parameters.get('ssl')?.toLowerCase();
  const usesTls = ['rediss', 'valkeys'].includes(scheme);
  if (ssl === 'true' && !usesTls) warn('has `ssl=true`, which is ignored. For TLS, begin the URL with rediss://.');
  if (ssl === 'false' && usesTls) warn('has `ssl=false`, which is ignored, because its scheme turns TLS on.');
  return text.replace(/^valkey/, 'redis');
}

function parseOptions(given: RedisNodeOptions, warn: Warn): RedisNodeEntry {
  const { url, socket, connection, ...options } = given;
  if (options.host || options['path'] || options['sentinels'] || options['Connector']) {
    const ignored = ['url', 'connection', 'socket'].find((name) => given[name]);
    if (ignored)
      warn(
        `has two addresses, and \`${ignored}\` is ignored. Remove it. If you remove the other one instead, stop all instances first, because this moves their locks.`,
      );
    return checkOptions(options);
  }
  if (connection) {
    // The shape of BullMQ. It has only one level, which also keeps a cycle from recursing.
    const inner = connection as RedisNodeEntry;
    if (isRedisClient(inner) || isNodeRedisClient(inner)) return parseEntry(inner, warn);
    const address = typeof inner === 'string' || inner instanceof URL ? { url: inner } : inner;
    return parseOptions({ ...options, ...address, connection: undefined }, warn);
  }
  if (url && typeof url !== 'string' && !(url instanceof URL)) throw new LockOptionsError('url', url, FORMAT.remedy);
  const converted = url || socket ? fromNodeRedis(given, warn) : {};
  const merged: Record<string, unknown> = { ...converted, ...options };
  if ('db' in converted && converted['db'] === merged['db']) delete merged['database'];
  if (url) {
    const text = parseRedisUrl(urlText(url), warn);
    if (merged['tls'] === false && text.startsWith('rediss:'))
      warn('has `tls: false`, which is ignored, because the scheme of its URL turns TLS on.');
    return { ...checkOptions(merged), url: text, ...(text.startsWith('rediss:') ? { tls: merged['tls'] || {} } : {}) };
  }
  const meansLocalhost = merged['port'] !== undefined && !('host' in merged) && !('url' in given);
  if (!merged['host'] && !merged['path'] && !meansLocalhost) warn(NO_HOST);
  return checkOptions(merged);
}

/** Converts the options in which node-redis differs from ioredis. */
function fromNodeRedis({ url, socket, database }: RedisNodeOptions, warn: Warn): RedisNodeOptions {
  if (typeof socket === 'string') return { path: socket };
  const { host, port, path, family, connectTimeout, tls, ...tlsOptions } = (socket ?? {}) as RedisNodeOptions;
  const usesTls = tls || /^\W*(?:redis|valkey)s:/i.test(String(url));
  const ignored = Object.keys(tlsOptions).filter((name) => !usesTls || name === 'reconnectStrategy');
  for (const name of ignored) warn(`has \`socket.${name}\`, which is ignored. Give options of ioredis, or a client.`);
  const options = { port, path, family, connectTimeout, db: database, tls: usesTls ? tlsOptions : undefined };
  return { host, ...Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined)) };
}

function checkOptions(options: RedisNodeOptions): RedisNodeOptions {
  checkHosts(options);
  const { host, port, db, path, sentinels } = options;
  if (Number.isNaN(toNumber(db))) throw new LockOptionsError('db', db, DATABASE_IS_A_NUMBER);
  if (sentinels && !Array.isArray(sentinels))
    throw new LockOptionsError('sentinels', '…', "give a list such as [{ host: 'sentinel-1', port: 26379 }].");
  if (path || sentinels) return options;
  if (isHostList(host)) throw new LockOptionsError('host', '…', SEVERAL_HOSTS);
  const cleanHost = typeof host === 'string' ? unquote(host) : host;
  if (typeof cleanHost === 'string' && /^[^:]+:[^:]*$/.test(cleanHost))
    throw new LockOptionsError('host', '…', 'give the port as the option `port`.');
  const cleanPort = toNumber(port) as number | undefined;
  if (cleanPort !== undefined && !(Number.isInteger(cleanPort) && cleanPort > 0 && cleanPort <= 65_535)) {
    throw new LockOptionsError('port', port, 'give a number from 1 to 65535.');
  }
  return { ...options, host: cleanHost, port: cleanPort };
}

function toNumber(value: unknown): unknown {
  return typeof value === 'string' ? Number.parseInt(unquote(value), 10) : value;
}

/** With such a timeout, a client throws an uncaught error as soon as it connects. */
function refuseTimeoutAsText(options: object | undefined): void {
  const { connectTimeout } = (options ?? {}) as { connectTimeout?: unknown };
  if (typeof connectTimeout !== 'string' || connectTimeout === '') return;
  throw new LockOptionsError('connectTimeout', connectTimeout, 'it is text. Give your client a number.');
}

/** Refuses a URL as the host. It may contain a password, and the host is part of node names and network errors. */
function checkHosts(options: object | null | undefined): void {
  const { host, path, name, sentinels } = (options ?? {}) as Record<string, unknown> & { sentinels?: object[] | null };
  if (isAddress(host)) {
    const remedy = 'it is not a host name. Give a URL as the node itself, not as its `host`.';
    throw new LockOptionsError('host', host, remedy);
  }
  refuseUrls({ path, name }, 'node');
  for (const sentinel of Array.isArray(sentinels) ? sentinels : []) checkHosts(sentinel);
}
