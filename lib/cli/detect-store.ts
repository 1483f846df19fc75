import { once, type EventEmitter } from 'node:events';
import { LockOptionsError, LockUnavailableError } from '../common/errors.js';
import { withTimeout } from '../common/promises.js';
import { messageOf, quote } from '../common/redact.js';
import { systemRuntime } from '../common/runtime.js';
import { parseConnection } from '../stores/postgres/connection-address.js';
import {
  clientFactory,
  destroyClient,
  explainConnectError,
  rowsOf,
  type PgClient,
} from '../stores/postgres/session/pg-client.js';
import { sqlNames } from '../stores/postgres/sql/schema.js';
import { parseRedisUrl } from '../stores/redis/node-address.js';
import { connect } from '../stores/redis/node/connection.js';
import { fenceName, lockPattern, markerName, protocolName, rootOf } from '../stores/redis/node/key-names.js';
import { classify } from '../stores/redis/node/node-errors.js';
import type { RedisClient } from '../stores/redis/redis-client.js';
import { splitUrls } from '../stores/support/server-url.js';
import { UsageError, type CliArguments } from './usage.js';

/** What a server shows about locks of the namespace. An error means that it is unknown. */
type RedisUse = 'unused' | 'used' | Error;
/** `connected`: it has the tables, and a store is connected now. */
type PostgresUse = RedisUse | 'connected' | 'fallback';

const LIMIT_MS = 5000;
/** A large cache is not read to its end. */
const MAX_SCANS = 20;
const CHOOSE = 'Add --fallback if the application has a `fallback`, and --store redis or --store postgres if not';

/**
 * Returns the store of the application if the environment names both a Redis and a PostgreSQL, and no option decides.
 * Writes to neither.
 * @throws UsageError or LockUnavailableError if that is not certain, because a lock in the wrong store excludes nobody.
 */
export async function detectStore(args: CliArguments, env: NodeJS.ProcessEnv): Promise<CliArguments['store']> {
  const { REDIS_URL: redisUrl, DATABASE_URL: databaseUrl } = env;
  if (args.store || args.fallback || args.nodes.length > 0 || env['REDIS_NODES'] || !redisUrl || !databaseUrl)
    return args.store;
  if (!/^\W*(?:postgres|socket:)/i.test(databaseUrl)) return 'redis';
  const root = rootOf(args.namespace);
  const [postgres, ...nodes] = await Promise.all([
    findPostgresUse(databaseUrl, args.namespace),
    ...splitUrls(redisUrl).map((url) => findRedisUse(url, root, args.key)),
  ]);
  const redis = nodes.includes('used') ? 'used' : (nodes.find((use) => use instanceof Error) ?? 'unused');
  if (redis === 'used' && postgres === 'unused') return 'redis';
  if ((redis === 'unused' && postgres === 'used') || (redis !== 'used' && postgres === 'connected')) return 'postgres';
  const problem = 'REDIS_URL and DATABASE_URL are both set';
  if (postgres === 'fallback') throw new UsageError(`${problem}, and the database has a failover state. ${CHOOSE}`);
  for (const [node, use] of Object.entries({ REDIS_URL: redis, DATABASE_URL: postgres })) {
    if (!(use instanceof Error)) continue;
    const reason = messageOf(classify(use).reason);
    throw new LockUnavailableError(
      args.key,
      [{ node, reason }],
      `${problem}, and ${node} can't be checked for locks (${reason}). ${CHOOSE}`,
    );
  }
  if (redis === 'used') throw new UsageError(`${problem}, and both have the keys or tables of locks. ${CHOOSE}`);
  const scope =
    args.namespace === undefined
      ? 'without a namespace. If the application has a `namespace`, add --namespace <name>. Otherwise'
      : `in the namespace ${quote(args.namespace)}. If that is the \`namespace\` of the application`;
  throw new UsageError(`${problem}, and neither has been used for locks ${scope}, ${CHOOSE.toLowerCase()}`);
}

async function findRedisUse(url: string, root: string, key: string): Promise<RedisUse> {
  let client: RedisClient | undefined;
  try {
    ({ client } = await connect(parseRedisUrl(url), 0));
    return (await withTimeout(hasLockKeys(client, root, key), LIMIT_MS, systemRuntime.timers)) ? 'used' : 'unused';
  } catch (error) {
    // The application can't lock with this user either.
    return classify(error).kind === 'permission' ? 'unused' : (error as Error);
  } finally {
    client?.disconnect();
  }
}

async function hasLockKeys(client: RedisClient, root: string, key: string): Promise<boolean> {
  await once(client as unknown as EventEmitter, 'ready');
  for (const name of [protocolName(root), markerName(root), fenceName(key, root)]) {
    if (await client.eval("return redis.call('GET', KEYS[1])", 1, name)) return true;
  }
  // A server that was cleared while instances were connected has only the keys of their locks.
  for (let scans = 0, cursor = '0'; scans < MAX_SCANS; scans++) {
    const [next, names] = (await client.scan!(cursor, 'MATCH', `${lockPattern(root, '')}:fence`, 'COUNT', '1000')) as [
      string,
      string[],
    ];
    if (names.length > 0) return true;
    if ((cursor = next) === '0') break;
  }
  return false;
}

async function findPostgresUse(url: string, namespace: string | undefined): Promise<PostgresUse> {
  let client: PgClient | undefined;
  try {
    // Another name than that of a store, so that two commands don't take each other for the application.
    const options = { ...parseConnection(url), application_name: 'nestjs-fenced-lock-cli' };
    client = (await clientFactory(options))();
    client.on('error', () => undefined);
    return await withTimeout(readTables(client, namespace), LIMIT_MS, systemRuntime.timers);
  } catch (error) {
    // The application can't use this store either, for example because `pg` is not installed.
    return error instanceof LockOptionsError ? 'unused' : explainConnectError(error as Error);
  } finally {
    if (client) destroyClient(client);
  }
}

async function readTables(client: PgClient, namespace: string | undefined): Promise<PostgresUse> {
  const { fences, failover } = sqlNames(namespace);
  const exists = async (rest: string): Promise<boolean> =>
    rowsOf(await client.query({ text: `select ${rest}` })).length > 0;
  await client.connect();
  if (!(await exists(`where to_regclass('${fences}') is not null`))) return 'unused';
  const mayReadState = await exists(`where has_table_privilege(to_regclass('${failover}'), 'select')`);
  if (mayReadState && (await exists(`from ${failover}`))) return 'fallback';
  const isConnected = await exists(
    "from pg_stat_activity where datname = current_database() and application_name = 'nestjs-fenced-lock'",
  );
  return isConnected ? 'connected' : 'used';
}
