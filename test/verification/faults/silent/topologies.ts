import { Cluster, Redis } from 'ioredis';
import { Cluster as Cluster5, Redis as Redis5 } from 'ioredis5';
import type { DistributedLockModuleOptions } from '../../../../lib/index.js';
import { postgres } from '../../../../lib/stores/postgres/index.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { NODE_REDIS } from '../../../support/clients/node-redis.js';
import { on } from '../../../support/clients/on-redis.js';
import { PgBouncer } from '../../../support/servers/pgbouncer-server.js';
import { PostgresPair, sql } from '../../../support/servers/postgres-pair.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisCluster } from '../../../support/servers/redis-cluster.js';
import { RedisReplicas, SYNC_AT_ONCE, whenInfoMatches, whenLinked } from '../../../support/servers/redis-replicas.js';
import { RedisSentinel } from '../../../support/servers/redis-sentinel.js';
import { RedisServer, startRedisNodes, stopAll } from '../../../support/servers/redis-server.js';
import { ONE_ADDRESS, SENTINEL } from './manual.js';

/** Servers of which one can go silent. A stopped process keeps its connections, and accepts new ones. */
export interface Topology {
  /** The documented ways to connect, by name. Each call creates new clients. */
  readonly ways: Readonly<Record<string, () => DistributedLockModuleOptions>>;
  /** Whether locks exist that don't depend on the silent server. */
  readonly hasOtherServers: boolean;
  /** Only for a Cluster: the silent primary has the slots below this one. */
  readonly firstHealthySlot?: number;
  /** With a queue on the server: the remaining servers, of which one must wake the waiting calls. */
  readonly publishers?: readonly RedisServer[];
  silence(): void;
  /** Resolves when another server has taken over. Missing if the others need no promotion. */
  promote?(): Promise<void>;
  stop(): Promise<void>;
}

function onNode(node: RedisNodeEntry): DistributedLockModuleOptions {
  return { nodes: [node] };
}

async function oneAddress(): Promise<Topology> {
  const group = await RedisReplicas.start();
  const { url } = group;
  return {
    ways: {
      'a URL': () => onNode(url),
      'host and port': () => onNode({ host: '127.0.0.1', port: Number(new URL(url).port) }),
      'a URL and `replicas: 1`': () => ({ nodes: [url], replicas: 1 }),
      'a client of ioredis 6': () => onNode(new Redis(url, ONE_ADDRESS)),
      'a client of ioredis 5': () => onNode(new Redis5(url, ONE_ADDRESS)),
      'a client of ioredis 6 and `replicas: 1`': () => ({ nodes: [new Redis(url, ONE_ADDRESS)], replicas: 1 }),
      'a client of node-redis 6': () => onNode(NODE_REDIS['node-redis 6']!.client(url)),
      'a client of node-redis 5': () => onNode(NODE_REDIS['node-redis 5']!.client(url)),
    },
    hasOtherServers: false,
    publishers: [group.replica],
    silence: () => group.primary.freeze(),
    promote: () => group.promote(),
    stop: () => group.stop(),
  };
}

async function sentinel(): Promise<Topology> {
  const group = await RedisSentinel.start();
  const [primary] = group.servers;
  const command = (...args: string[]): Promise<unknown> => on(group, (redis) => redis.call('SENTINEL', ...args));
  // The experiment decides when the replica is promoted.
  await command('SET', group.options.name, 'down-after-milliseconds', '600000');
  await group.waitForReplication();
  return {
    ways: {
      'options in `nodes`': () => onNode(group.options),
      'a client of ioredis 6': () => onNode(new Redis({ ...group.options, ...SENTINEL })),
    },
    hasOtherServers: false,
    publishers: group.servers.slice(1),
    silence: () => primary.freeze(),
    promote: async () => {
      await eventually(() => command('FAILOVER', group.options.name), { timeoutMs: 60_000, everyMs: 200 });
      await group.waitForNewPrimary(primary);
    },
    stop: () => group.stop(),
  };
}

async function cluster(): Promise<Topology> {
  // On a busy machine, a short timeout would also replace healthy primaries.
  const args = [...SYNC_AT_ONCE, '--cluster-node-timeout', '15000'];
  const group = await RedisCluster.start({ replicas: true, args });
  const primary = group.servers[0]!;
  const replica = group.replicaOf(primary);
  // With `replicas`, the new primary needs a replica of its own.
  const spare = await RedisServer.start({ args: ['--cluster-enabled', 'yes', ...args] });
  const primaryId = await on(primary, (redis) => redis.cluster('MYID'));
  await on(spare, async (redis) => {
    for (const { host, port } of group.addresses) await redis.cluster('MEET', host, port);
    await eventually(() => redis.cluster('REPLICATE', primaryId));
  });
  await whenLinked(spare);
  // This is the hardest case: the clients are given only the server that goes silent.
  const seeds = group.addresses.slice(0, 1);
  const nodeRedis = (version: number): RedisNodeEntry => NODE_REDIS[`node-redis ${version}`]!.cluster(seeds);
  return {
    ways: {
      'ioredis 6': () => onNode(new Cluster(seeds)),
      'ioredis 5': () => onNode(new Cluster5(seeds)),
      'ioredis 6 and `replicas: 1`': () => ({ nodes: [new Cluster(seeds)], replicas: 1 }),
      'node-redis 6': () => onNode(nodeRedis(6)),
      'node-redis 5': () => onNode(nodeRedis(5)),
      'node-redis 6 and `replicas: 1`': () => ({ nodes: [nodeRedis(6)], replicas: 1 }),
    },
    hasOtherServers: true,
    publishers: [...group.servers.slice(1), spare],
    firstHealthySlot: Math.floor(16_384 / group.primaries),
    silence: () => primary.freeze(),
    promote: async () => {
      await on(replica, (redis) => redis.cluster('FAILOVER', 'TAKEOVER'));
      await whenInfoMatches(replica, /role:master/);
    },
    stop: async () => void (await Promise.all([group.stop(), spare.stop()])),
  };
}

async function threeNodes(): Promise<Topology> {
  const servers = await startRedisNodes(3);
  return {
    // New servers would begin with a quarantine.
    ways: { URLs: () => ({ nodes: servers.map(({ url }) => url), quarantine: 0 }) },
    hasOtherServers: true,
    silence: () => servers[0]!.freeze(),
    stop: () => stopAll(servers),
  };
}

async function withFallback(): Promise<Topology> {
  const [redis, database] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
  return {
    ways: { URLs: () => ({ nodes: [redis.url], fallback: postgres(database.url) }) },
    hasOtherServers: false,
    silence: () => redis.freeze(),
    stop: async () => void (await Promise.all([redis.stop(), database.stop()])),
  };
}

async function postgresPair(): Promise<Topology> {
  const pair = await PostgresPair.start('synchronous');
  const redis = await RedisServer.start();
  return {
    ways: {
      'session mode': () => ({ store: postgres(pair.url) }),
      'transaction mode': () => ({ store: postgres({ connection: pair.url, mode: 'transaction' }) }),
      'as the `fallback` of a healthy Redis': () => ({ nodes: [redis.url], fallback: postgres(pair.url) }),
    },
    hasOtherServers: false,
    silence: () => pair.primary.freeze(),
    promote: () => pair.promote(),
    stop: async () => void (await Promise.all([pair.stop(), redis.stop()])),
  };
}

async function pgBouncer(settings: Record<string, number> = {}): Promise<Topology> {
  const pair = await PostgresPair.start('synchronous');
  const sessions = await PgBouncer.start({ target: pair.primary, poolMode: 'session', settings });
  const transactions = await PgBouncer.start({ target: pair.primary, poolMode: 'transaction', settings });
  const poolers = [sessions, transactions];
  return {
    ways: {
      'session mode': () => ({ store: postgres(sessions.url) }),
      'transaction mode': () => ({
        store: postgres({ connection: transactions.url, mode: 'transaction', connections: 5 }),
      }),
    },
    hasOtherServers: false,
    silence: () => pair.primary.freeze(),
    promote: async () => {
      await sql(pair.standby, 'select pg_promote()');
      await Promise.all(poolers.map((pooler) => pooler.pointTo(pair.standby)));
    },
    stop: async () => {
      await Promise.all(poolers.map((pooler) => pooler.kill().then(() => pooler.stop())));
      await pair.stop();
    },
  };
}

export const TOPOLOGIES: Readonly<Record<string, () => Promise<Topology>>> = {
  'Redis Cluster': cluster,
  'Redis behind one address': oneAddress,
  'PostgreSQL behind one address': postgresPair,
  Sentinel: sentinel,
  'three Redis nodes': threeNodes,
  'one Redis with a `fallback`': withFallback,
  'PgBouncer with its defaults': pgBouncer,
  'PgBouncer with short timeouts': () => pgBouncer({ server_connect_timeout: 2, server_login_retry: 1 }),
};
