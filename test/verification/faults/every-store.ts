import pg from 'pg';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { connectFailover } from '../../../lib/stores/failover/connect-failover.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import {
  connectEtcd,
  connectKubernetes,
  connectPostgres,
  connectZooKeeper,
} from '../../support/locks/connect-stores.js';
import { setRights } from '../../support/servers/zookeeper-server.js';
import { ZooKeeperLab } from '../../stores/zookeeper/zookeeper-lab.js';
import { addLocksUser, sendToEtcd, setLocksRights, startEtcd } from '../../support/servers/etcd-server.js';
import { KubernetesServer, VERBS } from '../../support/servers/kubernetes-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { on } from '../../support/clients/on-redis.js';
import { RedisServer } from '../../support/servers/redis-server.js';

export const TTL_MS = 3000;
const context = { ttlMs: TTL_MS, log: (): void => undefined };

interface Server {
  readonly port: number;
  stop(): Promise<void>;
}

/** A store with its real servers. */
export interface StoreSetup<Servers extends readonly Server[] = readonly Server[]> {
  start(): Promise<Servers>;
  /** @param ports of a proxy for each server */
  open(ports: readonly number[], servers: Servers): Promise<LockStore>;
  /** Whether requests open the connections, so that all calls have to share one backoff. */
  readonly connectsOnDemand?: true;
  /** States in which the servers respond, but refuse locks. */
  readonly refusals: readonly {
    readonly name: string;
    /** Whether locks continue elsewhere. */
    readonly canLock?: true;
    set(servers: Servers, isRefusing: boolean): Promise<unknown>;
  }[];
}

const openRedis = (port: number): ReturnType<typeof connectRedis> =>
  connectRedis({ nodes: [`redis://127.0.0.1:${port}`], ...context });
const postgresUrl = (port: number): string => `postgres://app@127.0.0.1:${port}/postgres`;

async function query({ url }: PostgresServer, ...statements: string[]): Promise<void> {
  const client = new pg.Client(url);
  await client.connect();
  try {
    for (const statement of statements) await client.query(statement);
  } finally {
    await client.end();
  }
}

async function startPostgres(): Promise<PostgresServer> {
  const server = await PostgresServer.start();
  await query(server, 'create role app login', 'grant all on schema public to app');
  return server;
}

function setRedis(server: RedisServer, setting: string, isOn: boolean): Promise<unknown> {
  return on(server, (client) => client.config('SET', setting, Number(isOn)));
}

function setReadOnly(server: PostgresServer, isOn: boolean): Promise<void> {
  return query(server, `alter system set default_transaction_read_only = ${isOn}`, 'select pg_reload_conf()');
}

const redis: StoreSetup<[RedisServer]> = {
  start: async () => [await RedisServer.start()],
  open: ([port]) => openRedis(port!),
  refusals: [
    { name: 'is full', set: ([server], isOn) => setRedis(server, 'maxmemory', isOn) },
    { name: 'lacks a replica', set: ([server], isOn) => setRedis(server, 'min-replicas-to-write', isOn) },
    {
      name: 'forbids writes',
      set: ([server], isOn) => on(server, (client) => client.acl('SETUSER', 'default', isOn ? '-@write' : '+@all')),
    },
  ],
};

const postgres = (mode: 'session' | 'transaction'): StoreSetup<[PostgresServer]> => ({
  start: async () => [await startPostgres()],
  open: ([port]) => connectPostgres({ connection: postgresUrl(port!), mode }, context),
  refusals: [
    { name: 'is read-only', set: ([server], isOn) => setReadOnly(server, isOn) },
    {
      name: 'forbids writes',
      set: ([server], isOn) => {
        const rights = 'insert, update on all tables in schema public';
        return query(server, isOn ? `revoke ${rights} from app` : `grant ${rights} to app`);
      },
    },
  ],
});

const failover: StoreSetup<[RedisServer, PostgresServer]> = {
  start: () => Promise.all([RedisServer.start(), startPostgres()]),
  open: async ([redisPort, postgresPort]) => {
    const [primary, fallback] = [
      await openRedis(redisPort!),
      await connectPostgres(postgresUrl(postgresPort!), context),
    ];
    const settings = toFailoverSettings({ lease: '2s', failoverAfter: '1s', returnAfter: '1s' });
    return connectFailover(primary, fallback, settings, context, systemRuntime);
  },
  refusals: [
    { name: 'of the failover state is read-only', set: ([, server], isOn) => setReadOnly(server, isOn) },
    { name: 'of Redis is full', canLock: true, set: ([server], isOn) => setRedis(server, 'maxmemory', isOn) },
  ],
};

const etcd: StoreSetup<Awaited<ReturnType<typeof startEtcd>>> = {
  connectsOnDemand: true,
  start: async () => {
    const servers = await startEtcd(1);
    await addLocksUser(servers[0]!);
    await sendToEtcd(servers[0]!, 'Auth/AuthEnable');
    return servers;
  },
  open: ([port]) => connectEtcd({ endpoints: `http://127.0.0.1:${port}`, username: 'app', password: 'secret' }),
  refusals: [
    // Raises or ends the alarm NOSPACE.
    {
      name: 'is full',
      set: ([server], isOn) => sendToEtcd(server!, 'Maintenance/Alarm', { 1: isOn ? 1 : 2, 2: 1, 3: 1 }),
    },
    { name: 'forbids writes', set: ([server], isOn) => setLocksRights(server!, isOn ? 'read' : 'readwrite') },
  ],
};

const zookeeper: StoreSetup<[Server & { readonly lab: ZooKeeperLab }]> = {
  start: async () => {
    const lab = await ZooKeeperLab.start(1);
    return [{ lab, port: lab.servers[0]!.port, stop: () => lab.stop() }];
  },
  open: ([port]) => connectZooKeeper(`127.0.0.1:${port}`),
  refusals: [
    {
      name: 'forbids writes',
      set: async ([{ lab }], isOn) => {
        const session = await lab.openSession();
        await session.request(setRights('/fenced-locks/keys', isOn ? 'read' : 'all')).finally(() => session.close());
      },
    },
  ],
};

const kubernetes: StoreSetup<[KubernetesServer]> = {
  connectsOnDemand: true,
  start: async () => [await KubernetesServer.start()],
  open: ([port], [{ serviceAccount }]) => connectKubernetes({ server: `https://127.0.0.1:${port}`, serviceAccount }),
  refusals: [
    { name: 'forbids writes', set: ([server], isOn) => server.setRights(isOn ? ['get', 'list', 'watch'] : VERBS) },
    { name: 'forbids everything', set: ([server], isOn) => server.setRights(isOn ? [] : VERBS) },
  ],
};

export const EVERY_STORE: Readonly<Record<string, StoreSetup>> = {
  Redis: redis,
  PostgreSQL: postgres('session'),
  'PostgreSQL in transactions': postgres('transaction'),
  'Redis with a fallback': failover,
  etcd,
  ZooKeeper: zookeeper,
  Kubernetes: kubernetes,
};
