import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { detectStore } from '../../../lib/cli/detect-store.js';
import { EXIT, parseArguments } from '../../../lib/cli/usage.js';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { connectFailover } from '../../../lib/stores/failover/connect-failover.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import type { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PgBouncer } from '../../support/servers/pgbouncer-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { on } from '../../support/clients/on-redis.js';
import { RedisSentinel } from '../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { CliRun } from '../cli/cli-run.js';
import { forTest, openLocks, openRedis, TTL_MS } from './open-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

async function exitCode(line: string, env: Record<string, string>): Promise<number | null> {
  const run = await CliRun.start(line.split(' '), env);
  return (await run.exited).code;
}

describe('The command line with REDIS_URL and DATABASE_URL', () => {
  let redis: RedisServer;
  let database: PostgresServer;
  let env: Record<string, string>;
  beforeAll(async () => {
    [redis, database] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
    env = { REDIS_URL: redis.url, DATABASE_URL: database.url };
  });
  afterAll(() => Promise.all([redis?.stop(), database?.stop()]));

  const detect = (namespace: string, changes = {}): Promise<unknown> =>
    detectStore(parseArguments(['ls', '--namespace', namespace])!, { ...env, ...changes });
  const openPostgres = (namespace: string): Promise<PostgresStore> =>
    forTest(connectPostgres(database.url, { ttlMs: TTL_MS, log: () => undefined, namespace }));

  it('runs nothing beside a holder in Redis, unless --store says so', async () => {
    await expect(detectStore(parseArguments(['ls'])!, env)).rejects.toThrow(/without a namespace.*add --namespace/);
    await (await openRedis([redis.url])).store.acquire('job', 'o', 10 * TTL_MS);
    expect(await exitCode('run job -- true', env)).toBe(EXIT.busy);
    expect(await exitCode('run job --store postgres -- true', env)).toBe(EXIT.ok);
    expect(await exitCode('run job -- true', env)).toBe(EXIT.usage);
    expect(await exitCode('run job --store redis -- true', env)).toBe(EXIT.busy);
  });

  it('chooses PostgreSQL only if Redis has no locks', async () => {
    await expect(detect('a')).rejects.toThrow(/neither has.*in the namespace "a".*--store redis/);
    await (await openPostgres('a')).close();
    expect(await detect('a')).toBe('postgres');
    await openRedis([redis.url], { namespace: 'a' });
    await expect(detect('a')).rejects.toThrow(/both have.*--store redis/);
  });

  it('chooses Redis beside another database, and if it has only the keys of locks', async () => {
    expect(await detect('b', { DATABASE_URL: 'mysql://db.invalid/app' })).toBe('redis');
    await on(redis, (client) => client.set('lock:b:{job}:fence', '1'));
    expect(await detect('b')).toBe('redis');
  });

  it('chooses PostgreSQL in an outage of Redis only while a store is connected to it', async () => {
    const proxy = await forTest(TcpProxy.start(redis.port));
    proxy.cut();
    const store = await openPostgres('c');
    expect(await detect('c', { REDIS_URL: proxy.url() })).toBe('postgres');
    await store.close();
    await eventually(() =>
      expect(detect('c', { REDIS_URL: proxy.url() })).rejects.toThrow("REDIS_URL can't be checked"),
    );
  });

  it('names --fallback if the application has one', async () => {
    await openLocks(async (context) => {
      const primary = await connectRedis({ nodes: [redis.url], ...context, namespace: 'd' });
      return connectFailover(primary, await openPostgres('d'), toFailoverSettings(), context, systemRuntime);
    });
    await expect(detect('d')).rejects.toThrow(/has a failover state.*--fallback/);
  });
});

describe('The command line', () => {
  it('reaches PostgreSQL through a transaction pool', async () => {
    const target = await forTest(PostgresServer.start());
    await (await forTest(connectPostgres({ connection: target.url, timeout: '20s' }))).acquire('job', 'o', 10 * TTL_MS);
    const env = { DATABASE_URL: (await forTest(PgBouncer.start({ target, poolMode: 'transaction' }))).url };
    expect(await exitCode('run job -- true', env)).toBe(EXIT.busy);
    expect(await exitCode('status', env)).toBe(EXIT.ok);
  });

  it('reaches a Cluster', async () => {
    const cluster = await forTest(RedisCluster.start());
    const client = await cluster.connect();
    onTestFinished(() => client.disconnect());
    await (await openRedis([client])).store.acquire('job', 'o', 10 * TTL_MS);
    const env = { REDIS_URL: cluster.servers[0]!.url };
    expect(await exitCode('run job --cluster -- true', env)).toBe(EXIT.busy);
    expect(await exitCode('status --cluster', env)).toBe(EXIT.ok);
  });

  it('reaches a primary behind a Sentinel, with a comma in its password', async () => {
    const sentinel = await forTest(RedisSentinel.start({ password: 'a,b' }));
    await (await openRedis([{ ...sentinel.options, password: 'a,b', db: 2 }])).store.acquire('job', 'o', 10 * TTL_MS);
    const env = { REDIS_URL: `redis://:a,b@127.0.0.1:${sentinel.port}/2` };
    expect(await exitCode('run job --sentinel locks -- true', env)).toBe(EXIT.busy);
  });
});
