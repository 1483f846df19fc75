import { isIP } from 'node:net';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import { toMs } from '../common/duration.js';
import { toIoredisOptions } from '../stores/redis/ioredis-options.js';
import { connectCluster } from '../stores/redis/node/connection.js';
import { findTlsRequest } from '../stores/support/tls-request.js';
import type { RedisNodeEntry, RedisNodeOptions } from '../stores/redis/redis-client.js';
import { toDuration, UsageError, type CliArguments } from './usage.js';

const REDIS_PORT = 6379;
const SENTINEL_PORT = 26_379;
const MIN_SOCKET_TIMEOUT_MS = 3000;

/** Returns the URLs as `nodes`. With `--cluster` or `--sentinel`, they are one node, with the settings of the first URL. */
export async function toRedisNodes(
  urls: readonly string[],
  { cluster, sentinel, 'node-timeout': nodeTimeout = '1s' }: CliArguments,
  sentinelPassword: string | undefined,
  log: (message: string) => void,
): Promise<readonly RedisNodeEntry[]> {
  if (!cluster && sentinel === undefined) return urls;
  const parsed = urls.map((url) => new URL(url));
  const servers = parsed.map(({ hostname, port }) => ({
    host: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port || (cluster ? REDIS_PORT : SENTINEL_PORT)),
  }));
  const { username, password, protocol, pathname } = parsed[0]!;
  const usesTls = protocol === 'rediss:';
  if (findTlsRequest(urls[0]) === undefined && urls.some((url) => findTlsRequest(url) !== undefined))
    throw new UsageError('only the first URL decides about TLS; begin it with rediss:// too');
  const { url: _url, ...parameters } = toIoredisOptions({ url: urls[0] }, (problem) => log(`The first URL ${problem}`));
  const login: RedisNodeOptions = {
    ...parameters,
    ...(username || password ? { username: decodeURIComponent(username), password: decodeURIComponent(password) } : {}),
    ...(usesTls ? { tls: {} } : {}),
  };
  if (cluster) {
    const tls = { checkServerIdentity: clusterIdentityCheck(servers.map(({ host }) => host)) };
    // Without this option, the client keeps a connection that the network has dropped.
    const socketTimeout = Math.max(MIN_SOCKET_TIMEOUT_MS, 3 * toMs('nodeTimeout', toDuration(nodeTimeout), 1));
    return [await connectCluster(servers, { socketTimeout, ...login, ...(usesTls ? { tls } : {}) })];
  }
  const tls = usesTls ? { sentinelTLS: {}, enableTLSForSentinelMode: true } : {};
  return [{ ...login, ...tls, sentinels: servers, name: sentinel, sentinelPassword, db: pathname.slice(1) || 0 }];
}

/**
 * Returns the check of the names in a certificate. A hosted Cluster can announce IP addresses, while its certificate has
 * only the name in the URL. A server at such an address may prove that name instead. This admits nobody new, because the
 * holder of such a certificate can already pose as the server that gets the password and announces the addresses.
 * An announced host name, and each address that the user has given, must be in the certificate itself.
 */
export function clusterIdentityCheck(
  givenHosts: readonly string[],
): (host: string, certificate: PeerCertificate) => Error | undefined {
  return (host, certificate) => {
    const error = checkServerIdentity(host, certificate);
    if (!error || !isIP(host) || givenHosts.includes(host)) return error;
    return givenHosts.some((given) => !isIP(given) && !checkServerIdentity(given, certificate)) ? undefined : error;
  };
}
