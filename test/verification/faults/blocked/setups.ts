import { Cluster, Redis } from 'ioredis';
import type { DistributedLockModuleOptions } from '../../../../lib/index.js';
import { etcd } from '../../../../lib/stores/etcd/index.js';
import { kubernetes } from '../../../../lib/stores/kubernetes/index.js';
import { postgres } from '../../../../lib/stores/postgres/index.js';
import type { RedisNodeOptions } from '../../../../lib/stores/redis/redis-client.js';
import { zookeeper } from '../../../../lib/stores/zookeeper/index.js';
import { NODE_REDIS } from '../../../support/clients/node-redis.js';

/** The addresses of all servers. */
export interface Addresses {
  readonly nodes: readonly string[];
  /** A primary with a replica. */
  readonly primary: string;
  readonly sentinel: RedisNodeOptions;
  readonly cluster: { readonly host: string; readonly port: number }[];
  readonly postgres: string;
  readonly etcd: string;
  readonly zookeeper: string;
  readonly kubernetes: { readonly server: string; readonly serviceAccount: string } | undefined;
}

/** @param isShort whether to lower the limits that the blocks of the short form would not reach */
type Setup = (at: Addresses, isShort: boolean) => DistributedLockModuleOptions;

export const SETUPS = {
  'one Redis': (at) => ({ nodes: [at.primary] }),
  'three Redis nodes': (at) => ({ nodes: at.nodes, quarantine: 0 }),
  'Redis with `replicas`': (at) => ({ nodes: [at.primary], replicas: 1 }),
  Sentinel: (at) => ({ nodes: [at.sentinel] }),
  'Sentinel with `replicas`': (at) => ({ nodes: [at.sentinel], replicas: 1 }),
  'a client of ioredis': (at) => ({ nodes: [new Redis(at.primary)] }),
  'a Cluster of ioredis': (at) => ({ nodes: [new Cluster(at.cluster)] }),
  'a client of node-redis': (at) => ({ nodes: [NODE_REDIS['node-redis 6']!.client(at.primary)] }),
  'a client of node-redis with `replicas`': (at) => ({
    nodes: [NODE_REDIS['node-redis 6']!.client(at.primary)],
    replicas: 1,
  }),
  'a Cluster of node-redis': (at) => ({ nodes: [NODE_REDIS['node-redis 6']!.cluster(at.cluster)] }),
  PostgreSQL: (at) => ({ store: postgres(at.postgres) }),
  'PostgreSQL in transactions': (at) => ({ store: postgres({ connection: at.postgres, mode: 'transaction' }) }),
  'Redis with a `fallback`': (at, isShort) => ({
    nodes: [at.primary],
    fallback: postgres(at.postgres),
    failover: isShort ? { lease: '2s' } : {},
  }),
  'Redis with `replicas` and a `fallback`': (at) => ({
    nodes: [at.primary],
    replicas: 1,
    fallback: postgres(at.postgres),
  }),
  etcd: (at) => ({ store: etcd(at.etcd) }),
  'ZooKeeper with a `sessionTimeout` of 30 s': (at) => ({
    store: zookeeper({ endpoints: at.zookeeper, sessionTimeout: '30s' }),
  }),
  Kubernetes: (at) => ({ store: kubernetes({ ...at.kubernetes }) }),
} satisfies Record<string, Setup>;

/** With these, a block can outlast a limit that the module doesn't control. They are only measured. */
export const LIMITED_SETUPS = {
  ZooKeeper: (at) => ({ store: zookeeper(at.zookeeper) }),
  'a client of ioredis with `socketTimeout: 3000`': (at) => ({
    nodes: [new Redis(at.primary, { socketTimeout: 3000, connectTimeout: 2000 })],
  }),
  'a Cluster of ioredis with `socketTimeout: 3000`': (at) => ({
    nodes: [new Cluster(at.cluster, { redisOptions: { socketTimeout: 3000 } })],
  }),
  'a client of ioredis with `socketTimeout: 10000`': (at) => ({
    nodes: [new Redis(at.primary, { socketTimeout: 10_000, connectTimeout: 2000 })],
  }),
} satisfies Record<string, Setup>;

export const ALL_SETUPS: Readonly<Record<string, Setup>> = { ...SETUPS, ...LIMITED_SETUPS };
