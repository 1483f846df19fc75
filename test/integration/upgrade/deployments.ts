import * as main from '../../../lib/index.js';
import * as etcd from '../../../lib/stores/etcd/index.js';
import * as kubernetes from '../../../lib/stores/kubernetes/index.js';
import * as postgres from '../../../lib/stores/postgres/index.js';
import * as zookeeper from '../../../lib/stores/zookeeper/index.js';
import { startEtcd } from '../../support/servers/etcd-server.js';
import { KubernetesServer } from '../../support/servers/kubernetes-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { loadRelease, type Release } from '../../support/releases.js';
import { startZooKeeper } from '../../support/servers/zookeeper-server.js';

/** The main entry point of one version, and those of its stores. */
export const today = { ...main, ...postgres, ...etcd, ...kubernetes, ...zookeeper };
export type Version = typeof today;

export async function loadVersion(release: Release): Promise<Version> {
  const entries = ['.', './postgres', ...(release === '0.1.0' ? [] : ['./etcd', './kubernetes', './zookeeper'])];
  const version = {};
  // One after the other, because Jest fails to link a module that two imports load at once.
  for (const entry of entries) Object.assign(version, await loadRelease(release, entry));
  return version as Version;
}

/** Running servers, and the options with which a version uses them. */
export interface Deployment {
  readonly servers: readonly { stop(): Promise<void> }[];
  options(version: Version): main.DistributedLockModuleOptions;
}

export type Feature = 'marks' | 'tickets' | 'history' | 'readers' | 'failover';

interface StoreKind {
  readonly name: string;
  readonly features: readonly Feature[];
  start(): Promise<Deployment>;
}

/** Long enough for a busy machine. */
const timeout = '10s';

/** Returns the stores of a release, with the features that it had on each. */
export function storesOf(release: Release): readonly StoreKind[] {
  if (release !== '0.1.0') return [...FIRST_STORES, ...LATER_STORES];
  return FIRST_STORES.map((store) => ({ ...store, features: store.features.filter((each) => each === 'failover') }));
}

const FIRST_STORES: readonly StoreKind[] = [
  { name: 'one Redis', features: ['marks', 'tickets', 'history', 'readers'], start: () => startRedis(1) },
  { name: 'three Redis nodes', features: ['marks', 'tickets', 'history', 'readers'], start: () => startRedis(3) },
  { name: 'PostgreSQL', features: ['marks', 'history', 'readers'], start: () => startPostgres('session') },
  { name: 'PostgreSQL in transaction mode', features: ['marks', 'history'], start: () => startPostgres('transaction') },
  {
    name: 'Redis with a fallback',
    features: ['marks', 'history', 'failover'],
    async start() {
      const [redis, database] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
      // A failover takes as long as the lease and the ttl together.
      const times = { nodeTimeout: '2s', defaults: { ttl: 8 }, failover: { lease: 4 } };
      return {
        servers: [redis, database],
        options: (version) => ({ nodes: [redis.url], fallback: version.postgres(database.url), ...times }),
      };
    },
  },
];

const LATER_STORES: readonly StoreKind[] = [
  {
    name: 'etcd',
    features: ['marks', 'tickets', 'history'],
    async start() {
      const servers = await startEtcd(1);
      return { servers, options: (version) => ({ store: version.etcd({ endpoints: [servers[0]!.url], timeout }) }) };
    },
  },
  {
    name: 'ZooKeeper',
    features: ['marks', 'history'],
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
