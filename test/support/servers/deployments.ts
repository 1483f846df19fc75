import * as main from '../../../lib/index.js';
import * as etcd from '../../../lib/stores/etcd/index.js';
import * as kubernetes from '../../../lib/stores/kubernetes/index.js';
import * as postgres from '../../../lib/stores/postgres/index.js';
import * as zookeeper from '../../../lib/stores/zookeeper/index.js';
import { startEtcd } from './etcd-server.js';
import { KubernetesServer } from './kubernetes-server.js';
import { PostgresServer } from './postgres-server.js';
import { RedisServer } from './redis-server.js';
import { startZooKeeper } from './zookeeper-server.js';

/** The main entry point of one version, and those of its stores. */
export const today = { ...main, ...postgres, ...etcd, ...kubernetes, ...zookeeper };
export type Version = typeof today;

/** Running servers, and the options with which a version uses them. */
export interface Deployment {
  readonly servers: readonly { stop(): Promise<void> }[];
  options(version: Version): main.DistributedLockModuleOptions;
}

interface StoreKind {
  readonly name: string;
  readonly features: readonly ('tickets' | 'readers')[];
  start(): Promise<Deployment>;
}

/** Long enough for a busy machine. */
const timeout = '10s';

export const STORES: readonly StoreKind[] = [
  { name: 'one Redis', features: ['tickets', 'readers'], start: () => startRedis(1) },
  { name: 'three Redis nodes', features: ['tickets', 'readers'], start: () => startRedis(3) },
  { name: 'PostgreSQL', features: ['readers'], start: () => startPostgres('session') },
  { name: 'PostgreSQL in transaction mode', features: [], start: () => startPostgres('transaction') },
  {
    name: 'Redis with a fallback',
    features: [],
    async start() {
      const [redis, database] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
      return {
        servers: [redis, database],
        options: (version) => ({ nodes: [redis.url], fallback: version.postgres(database.url), nodeTimeout: '2s' }),
      };
    },
  },
  {
    name: 'etcd',
    features: ['tickets'],
    async start() {
      const servers = await startEtcd(1);
      return { servers, options: (version) => ({ store: version.etcd({ endpoints: [servers[0]!.url], timeout }) }) };
    },
  },
  {
    name: 'ZooKeeper',
    features: [],
    async start() {
      const servers = await startZooKeeper(1);
      return { servers, options: (version) => ({ store: version.zookeeper({ endpoints: [servers[0]!.address] }) }) };
    },
  },
  {
    name: 'Kubernetes',
    features: [],
    async start() {
      const server = await KubernetesServer.start();
      const options = { server: server.url, serviceAccount: server.serviceAccount, timeout };
      return { servers: [server], options: (version) => ({ store: version.kubernetes(options) }) };
    },
  },
];

async function startRedis(count: number): Promise<Deployment> {
  const servers = await Promise.all(Array.from({ length: count }, () => RedisServer.start()));
  return { servers, options: () => ({ nodes: servers.map(({ url }) => url), nodeTimeout: '2s', quarantine: 0 }) };
}

async function startPostgres(mode: 'session' | 'transaction'): Promise<Deployment> {
  const server = await PostgresServer.start();
  return { servers: [server], options: (version) => ({ store: version.postgres({ connection: server.url, mode }) }) };
}
