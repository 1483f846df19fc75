import { ChildProcess } from '../../../support/processes/child-process.js';
import { startEtcd, stopEtcd } from '../../../support/servers/etcd-server.js';
import { KubernetesServer } from '../../../support/servers/kubernetes-server.js';
import { on } from '../../../support/clients/on-redis.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisCluster } from '../../../support/servers/redis-cluster.js';
import { RedisSentinel } from '../../../support/servers/redis-sentinel.js';
import { startRedisNodes, stopAll } from '../../../support/servers/redis-server.js';
import { startZooKeeper } from '../../../support/servers/zookeeper-server.js';
import type { Addresses } from './setups.js';

export interface Blocks {
  readonly isShort: boolean;
  /** One for each of the first connections. */
  readonly startupBlocksMs: readonly number[];
  readonly blocksMs: readonly number[];
}

export interface Plan extends Blocks {
  readonly setup: string;
  readonly namespace: string;
  readonly at: Addresses;
}

export interface Result {
  calls: number;
  /** Of a scheduled job. */
  runs: number;
  readonly failed: string[];
  /** Includes the locks of the leader and of the runs. */
  readonly lost: string[];
  readonly notUp: string[];
  readonly warnings: string[];
}

/** Each block is longer than the time limits of the stores. */
export const SHORT: Blocks = { isShort: true, startupBlocksMs: [5100, 2100], blocksMs: [2200, 2200, 2200, 2200] };
/** Up to a third of the default ttl. Some end just before or after a time limit. */
export const LONG: Blocks = {
  isShort: false,
  startupBlocksMs: [6100, 2100, 6100, 2100],
  blocksMs: [9500, 6100, 5200, 9500, 2100, 2000, 1000, 3100, 4200, 6100, 5000, 9500, 9500, 2500, 3700],
};

/** Runs one application for each setup, all at the same time, beside healthy servers. */
export async function runExperiment(setups: readonly string[], blocks: Blocks): Promise<Record<string, Result>> {
  const stops: (() => Promise<unknown>)[] = [];
  try {
    const at = await startServers(stops, setups.includes('Kubernetes'));
    const children: ChildProcess[] = [];
    // One after the other, because loading many at once would starve the servers.
    for (const _ of setups) {
      const child = await ChildProcess.start(new URL('./application.ts', import.meta.url));
      stops.push(() => child.kill());
      await child.next(undefined, 120_000);
      children.push(child);
    }
    const run = async (setup: string, index: number): Promise<[string, Result]> => {
      children[index]!.send({ ...blocks, setup, namespace: `blocked-${index}`, at } satisfies Plan);
      return [setup, await children[index]!.next<Result>(undefined, 300_000)];
    };
    return Object.fromEntries(await Promise.all(setups.map(run)));
  } finally {
    await Promise.all(stops.map((stop) => stop()));
  }
}

async function startServers(stops: (() => Promise<unknown>)[], needsKubernetes: boolean): Promise<Addresses> {
  async function started<T>(starting: Promise<T>, stop: (servers: T) => Promise<unknown>): Promise<T> {
    stops.push(() => starting.then(stop, () => undefined));
    return starting;
  }
  const stopOne = (server: { stop(): Promise<unknown> }): Promise<unknown> => server.stop();
  const [nodes, sentinel, cluster, postgres, [etcd], [zookeeper], kubernetes] = await Promise.all([
    started(startRedisNodes(3), stopAll),
    started(RedisSentinel.start(), stopOne),
    // On a busy machine, a short timeout would take the Cluster down.
    started(RedisCluster.start({ args: ['--cluster-node-timeout', '15000'] }), stopOne),
    started(PostgresServer.start(), stopOne),
    started(startEtcd(1), stopEtcd),
    started(startZooKeeper(1, { config: { maxSessionTimeout: '30000' } }), ([server]) => server!.stop()),
    needsKubernetes ? started(KubernetesServer.start(), stopOne) : undefined,
  ]);
  await sentinel.waitForReplication();
  await on(sentinel, (redis) =>
    redis.call('SENTINEL', 'SET', sentinel.options.name, 'down-after-milliseconds', 600_000),
  );
  return {
    nodes: nodes.map(({ url }) => url),
    primary: sentinel.servers[0].url,
    sentinel: sentinel.options,
    cluster: cluster.addresses,
    postgres: postgres.url,
    etcd: etcd!.url,
    zookeeper: zookeeper!.address,
    kubernetes: kubernetes?.options,
  };
}
