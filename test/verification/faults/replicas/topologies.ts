import { Cluster } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { on } from '../../../support/on-redis.js';
import { PostgresPair } from '../../../support/postgres-pair.js';
import { RedisCluster } from '../../../support/redis-cluster.js';
import { RedisReplicas, resumeReplication, stopReplication, SYNC_AT_ONCE } from '../../../support/redis-replicas.js';
import { whenInfoMatches, whenLinked } from '../../../support/redis-replicas.js';
import { RedisSentinel } from '../../../support/redis-sentinel.js';
import type { RedisServer } from '../../../support/redis-server.js';

export const FAULTS = ['a planned switchover', 'a replica that lags', 'an old primary that keeps writing'] as const;
export type FaultName = (typeof FAULTS)[number];

/** Primaries with replicas. Each fault replaces them, and ends when the new ones can grant locks. */
export interface Topology {
  readonly address: { readonly redis: () => RedisNodeEntry } | { readonly postgres: string };
  readonly faults: Record<FaultName, () => Promise<unknown>>;
  stop(): Promise<void>;
}

/** For how long a replica misses writes, or an old primary accepts them. */
const FAULT_MS = 1000;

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
    },
    stop: () => group.stop(),
  };
}

async function sentinel(): Promise<Topology> {
  const group = await RedisSentinel.start();
  const [primary, replica] = group.servers;
  // On a busy machine, the Sentinel would take a late answer for a failure.
  await on(group, (redis) => redis.call('SENTINEL', 'SET', group.options.name, 'down-after-milliseconds', '30000'));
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
    address: { redis: () => group.options },
    faults: {
      'a planned switchover': () => failOver(0),
      'a replica that lags': async () => {
        await stopReplication(replica);
        await sleep(FAULT_MS);
        await failOver(0);
      },
      'an old primary that keeps writing': () => failOver(FAULT_MS),
    },
    stop: () => group.stop(),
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

async function demote(server: RedisServer, newPrimary: RedisServer): Promise<void> {
  await on(server, (redis) => redis.replicaof('127.0.0.1', newPrimary.port));
  await whenInfoMatches(server, /master_link_status:up/);
}

export const TOPOLOGIES = { 'one address': oneAddress, Sentinel: sentinel, Cluster: cluster, PostgreSQL: postgres };
