import { connectCluster } from '../stores/redis/node/connection.js';
import type { RedisNodeEntry, RedisNodeOptions } from '../stores/redis/redis-client.js';
import type { CliArguments } from './usage.js';

const REDIS_PORT = 6379;
const SENTINEL_PORT = 26_379;

/** Returns the URLs as `nodes`. With `--cluster` or `--sentinel`, they are one node, with the login of the first URL. */
export async function toRedisNodes(
  urls: readonly string[],
  { cluster, sentinel }: CliArguments,
  sentinelPassword: string | undefined,
): Promise<readonly RedisNodeEntry[]> {
  if (!cluster && sentinel === undefined) return urls;
  const parsed = urls.map((url) => new URL(url));
  const servers = parsed.map(({ hostname, port }) => ({
    host: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port || (cluster ? REDIS_PORT : SENTINEL_PORT)),
  }));
  const { username, password, protocol, pathname } = parsed[0]!;
  const usesTls = protocol === 'rediss:';
  const login: RedisNodeOptions = {
    username: decodeURIComponent(username),
    password: decodeURIComponent(password),
    ...(usesTls ? { tls: {} } : {}),
  };
  if (cluster) return [await connectCluster(servers, login)];
  const tls = usesTls ? { sentinelTLS: {}, enableTLSForSentinelMode: true } : {};
  return [{ ...login, ...tls, sentinels: servers, name: sentinel, sentinelPassword, db: pathname.slice(1) || 0 }];
}
