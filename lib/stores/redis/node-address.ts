import { LockOptionsError, refuseUrls } from '../../common/errors.js';
import { isAddress } from '../../common/redact.js';
import {
  isBlank,
  isHostList,
  missingAddress,
  parseServerUrl,
  splitUrls,
  unquote,
  urlText,
  type UrlFormat,
} from '../support/server-url.js';
import { findTlsRequest, ignoredTls } from '../support/tls-request.js';
import { toIoredisOptions, type Warn } from './ioredis-options.js';
import { isNodeRedisClient, isRedisClient, type RedisNodeEntry, type RedisNodeOptions } from './redis-client.js';

const FORMAT: UrlFormat = {
  option: 'nodes',
  schemes: ['redis', 'rediss', 'valkey', 'valkeys'],
  remedy: "give a URL such as 'redis://host:6379', ioredis options, or a client of ioredis, iovalkey or node-redis.",
};
const ADDRESS_OPTIONS = ['host', 'path', 'url', 'socket', 'connection', 'sentinels'];
const SEVERAL_HOSTS = 'it has several hosts. Give one host, `sentinels`, or a Cluster client.';
const DATABASE_IS_A_NUMBER = 'the database of a Redis is a number. To separate applications by name, use `namespace`.';

/**
 * Returns an entry of `nodes` as a client, a clean URL, or options of ioredis, which may have a clean `url`.
 * @throws LockOptionsError
 */
export function parseNode(node: RedisNodeEntry, warn: Warn): RedisNodeEntry {
  const entry = parseEntry(node, warn);
  if (isRedisClient(entry) || isNodeRedisClient(entry)) return entry;
  const options = toIoredisOptions(typeof entry === 'string' ? { url: entry } : (entry as RedisNodeOptions), warn);
  refuseIgnoredTls(node, options);
  return entry;
}

/** Like `parseNode`, for a URL. @throws LockOptionsError */
export function parseRedisUrl(given: string, warn: Warn = () => undefined): string {
  return parseNode(given, warn) as string;
}

function refuseIgnoredTls(node: RedisNodeEntry, options: RedisNodeOptions): void {
  const { url, sentinels, enableTLSForSentinelMode, tls = String(url).startsWith('rediss:') } = options;
  if (tls && (!sentinels || enableTLSForSentinelMode)) return;
  const request = sentinels && enableTLSForSentinelMode ? 'enableTLSForSentinelMode' : findTlsRequest(node);
  if (request === undefined) return;
  const remedy = sentinels
    ? 'Behind Sentinels, give `tls: {}`, `sentinelTLS: {}` and `enableTLSForSentinelMode: true`.'
    : 'Begin the URL with rediss://, or give `tls: {}` beside `host`.';
  throw ignoredTls(request, remedy);
}

function parseEntry(node: RedisNodeEntry, warn: Warn): RedisNodeEntry {
  if (node == null) throw missingAddress('nodes', node);
  if (typeof node === 'string' || node instanceof URL) return parseUrl(urlText(node), warn);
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
  if (typeof node !== 'object' || Array.isArray(node) || 'evalsha' in node) {
    throw new LockOptionsError('nodes', node, FORMAT.remedy);
  }
  return parseOptions(node, warn);
}

function parseUrl(given: string, warn: Warn): string {
  if (splitUrls(given).length > 1) {
    // Splitting it would be unsafe: a majority of the others could grant a key that an instance holds on the first.
    const remedy =
      'it contains several URLs. Give each as an entry of its own. Running instances with this setting use only ' +
      'the first URL, so stop them before you add the others.';
    throw new LockOptionsError('nodes', '…', remedy);
  }
  const { text, scheme, host, path, parameters } = parseServerUrl(given, FORMAT);
  if (!URL.canParse(text)) throw new LockOptionsError('nodes', text, 'it has no host.');
  if (host === '' && !parameters.get('path') && !parameters.get('host')) throw missingAddress('nodes', text);
  if (isHostList(host)) throw new LockOptionsError('nodes', '…', SEVERAL_HOSTS);
  const database = path || (parameters.get('db') ?? '0');
  if (!/^\d/.test(database)) throw new LockOptionsError('nodes', text, DATABASE_IS_A_NUMBER);
  if (!/^\d+\/?$/.test(database)) warn('has text after the number of its database, which is ignored.');
  const ssl = parameters.get('ssl')?.toLowerCase();
  const usesTls = ['rediss', 'valkeys'].includes(scheme);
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
    const { connection: _nested, ...merged }: RedisNodeOptions = { ...options, ...address };
    return parseOptions(merged, warn);
  }
  if (url && typeof url !== 'string' && !(url instanceof URL)) throw new LockOptionsError('url', url, FORMAT.remedy);
  const converted = url || socket ? fromNodeRedis(given, warn) : {};
  const merged: Record<string, unknown> = { ...converted, ...options };
  if ('db' in converted && converted['db'] === merged['db']) delete merged['database'];
  if (url) {
    const text = parseUrl(urlText(url), warn);
    if (merged['tls'] === false && text.startsWith('rediss:'))
      warn('has `tls: false`, which is ignored, because the scheme of its URL turns TLS on.');
    return { ...checkOptions(merged), url: text, ...(text.startsWith('rediss:') ? { tls: merged['tls'] || {} } : {}) };
  }
  if (!merged['host'] && !merged['path']) {
    refuseBlankAddress(given);
    if (socket) refuseBlankAddress(socket as RedisNodeOptions);
    if (merged['port'] === undefined) warn('has no host, so it is localhost. If you mean that, give it as `host`.');
  }
  return checkOptions(merged);
}

/** For options without a host or a path. */
function refuseBlankAddress(options: RedisNodeOptions): void {
  const blank = ADDRESS_OPTIONS.find((name) => name in options && isBlank(options[name]));
  if (blank !== undefined) throw missingAddress(blank, options[blank]);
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
  for (const sentinel of (sentinels || []) as RedisNodeOptions[]) {
    if (isBlank(sentinel?.host)) refuseBlankAddress({ ...sentinel });
  }
  if (path || sentinels) return options;
  if (isHostList(host)) throw new LockOptionsError('host', '…', SEVERAL_HOSTS);
  const cleanHost = typeof host === 'string' ? unquote(host) : host;
  if (host && cleanHost === '') throw missingAddress('host', host);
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
