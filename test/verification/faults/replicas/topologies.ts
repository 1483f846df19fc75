import { Cluster } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { on } from '../../../support/clients/on-redis.js';
import { PgBouncer } from '../../../support/servers/pgbouncer-server.js';
import { PostgresPair, sql } from '../../../support/servers/postgres-pair.js';
import { RedisCluster } from '../../../support/servers/redis-cluster.js';
import {
  RedisReplicas,
  resumeReplication,
  stopReplication,
  SYNC_AT_ONCE,
} from '../../../support/servers/redis-replicas.js';
import { whenInfoMatches, whenLinked } from '../../../support/servers/redis-replicas.js';
import { RedisSentinel } from '../../../support/servers/redis-sentinel.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../../support/servers/redis-server.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';

export type FaultName =
  | 'a planned switchover'
  | 'a replica that lags'
  | 'an old primary that keeps writing'
  | 'a replica that hangs for 10 s'
  | 'a server that is killed for 15 s'
  | 'a primary and a Sentinel that hang'
  | 'a pooler that is pointed to the new primary';

/** A time in which a primary certainly had no replica, on the monotonic clock. */
export interface Outage {
  readonly from: number;
  readonly to: number;
}

export type Address =
  | { readonly redis: () => RedisNodeEntry }
  | { readonly nodes: readonly string[] }
  | { readonly postgres: string }
  | { readonly pooler: string };

/** Servers that can replace each other. Each fault ends when all setups can grant locks again. */
export interface Topology {
  readonly address: Address;
  readonly faults: Partial<Record<FaultName, () => Promise<Outage | void>>>;
  stop(): Promise<void>;
}

/** For how long a replica misses writes, or an old primary accepts them. */
const FAULT_MS = 1000;
const HANG_MS = 10_000;
const KILLED_MS = 15_000;
/** When the Sentinel takes a primary for dead, in the faults in which it has to notice that. */
const DOWN_AFTER_MS = 3000;

async function oneAddress(): Promise<Topology> {
  const group = await RedisReplicas.start();
  return {
    address: { redis: () => group.url },
    faults: {
      'a planned switchover': () => group.switchOver(),
      'a replica that lags': async () => {
        await stopReplication(group.replica);
        await sleep(FAULT_MS);
        await group.promote();
        await group.primary.kill();
      },
      'an old primary that keeps writing': async () => {
        await group.promote();
        await sleep(FAULT_MS);
        await demote(group.primary, group.replica);
      },
      'a replica that hangs for 10 s': async () => {
        group.replica.freeze();
        // The signal takes a moment.
        await sleep(100);
        const from = performance.now();
        await sleep(HANG_MS - 100);
        const to = performance.now();
        group.replica.thaw();
        return { from, to };
      },
    },
    stop: () => group.stop(),
  };
}

async function sentinel(): Promise<Topology> {
  const group = await RedisSentinel.start();
  const [primary, replica] = group.servers;
  const setDownAfter = (ms: number): Promise<unknown> =>
    on(group, (redis) => redis.call('SENTINEL', 'SET', group.options.name, 'down-after-milliseconds', ms));
  // On a busy machine, the Sentinel would take a late answer for a failure.
  await setDownAfter(30_000);
  // To the clients, this is another Sentinel, and the first that they ask.
  const first = await TcpProxy.start(group.port);
  const sentinels = [{ host: '127.0.0.1', port: first.port }, ...group.options.sentinels];
  await group.waitForReplication();
  /** The Sentinel itself makes the old primary a replica only after about 10 s. */
  const failOver = async (demoteAfterMs: number): Promise<void> => {
    const start = (): Promise<unknown> => on(group, (redis) => redis.call('SENTINEL', 'FAILOVER', group.options.name));
    await eventually(start, { timeoutMs: 60_000, everyMs: 200 });
    await group.waitForNewPrimary(primary);
    await sleep(demoteAfterMs);
    await demote(primary, replica);
  };
  return {
    address: { redis: () => ({ ...group.options, sentinels }) },
    faults: {
      'a planned switchover': () => failOver(0),
      'a replica that lags': async () => {
        await stopReplication(replica);
        await sleep(FAULT_MS);
        await failOver(0);
      },
      'an old primary that keeps writing': () => failOver(FAULT_MS),
      'a server that is killed for 15 s': async () => {
        await setDownAfter(DOWN_AFTER_MS);
        await primary.kill();
        await Promise.all([group.waitForNewPrimary(primary), sleep(KILLED_MS)]);
        await primary.restart();
        await demote(primary, replica);
      },
      'a primary and a Sentinel that hang': async () => {
        await setDownAfter(DOWN_AFTER_MS);
        first.blackhole();
        primary.freeze();
        await group.waitForNewPrimary(primary);
        // The first Sentinel never answers again.
        primary.thaw();
        await demote(primary, replica);
      },
    },
    stop: async () => {
      await first.close();
      await group.stop();
    },
  };
}

/** For comparison: independent servers without replicas. */
async function threeNodes(): Promise<Topology> {
  const servers = await startRedisNodes(3);
  return {
    address: { nodes: servers.map(({ url }) => url) },
    faults: {
      'a server that is killed for 15 s': async () => {
        await servers[0]!.kill();
        await sleep(KILLED_MS);
        await servers[0]!.restart();
      },
    },
    stop: () => stopAll(servers),
  };
}

async function cluster(): Promise<Topology> {
  const args = [...SYNC_AT_ONCE, '--cluster-node-timeout', '20000'];
  const servers = await RedisCluster.start({ replicas: true, args });
  const replicas = servers.servers.slice(servers.primaries);
  const clients: Cluster[] = [];
  const connect = (): Cluster => {
    const client = new Cluster(servers.addresses);
    clients.push(client);
    return client;
  };
  /** With TAKEOVER, a primary accepts writes until it hears that it was replaced. */
  const promoteAll = async (...mode: ['TAKEOVER'] | []): Promise<void> => {
    for (const [index, replica] of replicas.entries()) {
      const promote = async (): Promise<void> => {
        if ((await on(replica, (redis) => redis.info('replication'))).includes('role:master')) return;
        await on(replica, (redis) => redis.call('CLUSTER', 'FAILOVER', ...mode));
        throw new Error(`The replica at port ${replica.port} is not promoted yet`);
      };
      await eventually(promote, { timeoutMs: 60_000, everyMs: 500 });
      await resumeReplication(replica);
      await whenLinked(servers.servers[index]!);
    }
  };
  return {
    address: { redis: connect },
    faults: {
      'a planned switchover': () => promoteAll(),
      'a replica that lags': async () => {
        await Promise.all(replicas.map(stopReplication));
        await sleep(FAULT_MS);
        await promoteAll('TAKEOVER');
      },
      'an old primary that keeps writing': () => promoteAll('TAKEOVER'),
    },
    stop: async () => {
      for (const client of clients) client.disconnect();
      await servers.stop();
    },
  };
}

async function postgres(): Promise<Topology> {
  const pair = await PostgresPair.start('synchronous');
  return {
    address: { postgres: pair.url },
    faults: {
      'a planned switchover': async () => {
        await pair.setReadOnly(true);
        await pair.promote();
      },
      'a replica that lags': async () => {
        pair.link.blackhole();
        await sleep(FAULT_MS);
        await pair.promote();
        await pair.primary.kill();
      },
      'an old primary that keeps writing': () => pair.promote(),
    },
    stop: () => pair.stop(),
  };
}

async function pgBouncer(): Promise<Topology> {
  const pair = await PostgresPair.start('synchronous');
  const pooler = await PgBouncer.start({ target: pair.primary, poolMode: 'transaction', poolSize: 50 });
  return {
    address: { pooler: pooler.url },
    faults: {
      'a pooler that is pointed to the new primary': async () => {
        await sql(pair.standby, 'select pg_promote()');
        await pooler.pointTo(pair.standby);
      },
    },
    stop: async () => {
      await pooler.kill();
      await Promise.all([pooler.stop(), pair.stop()]);
    },
  };
}

async function demote(server: RedisServer, newPrimary: RedisServer): Promise<void> {
  await on(server, (redis) => redis.replicaof('127.0.0.1', newPrimary.port));
  await whenInfoMatches(server, /master_link_status:up/);
}

export const TOPOLOGIES = {
  'one address': oneAddress,
  Sentinel: sentinel,
  Cluster: cluster,
  'three nodes': threeNodes,
  PostgreSQL: postgres,
  PgBouncer: pgBouncer,
};
export type TopologyName = keyof typeof TOPOLOGIES;
