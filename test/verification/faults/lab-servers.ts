import { Redis } from 'ioredis';
import pg from 'pg';
import { sqlNames } from '../../../lib/stores/postgres/sql/schema.js';
import { ADVISORY_ID, IS_ADVISORY } from '../../support/clients/advisory-locks.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { endQuarantine, startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { on } from '../../support/clients/on-redis.js';
import { CLUSTERS, type Cluster, type ClusterName } from './lab/clusters.js';

/** Names in Redis that belong to no lock. */
const PERMANENT = ['lock:marker', 'lock:origin', 'lock:roster', 'lock:protocol', 'lock:{%probe}:data'];

/** The network between one process and the servers. */
export interface ServerProxies {
  readonly redis: readonly TcpProxy[];
  readonly postgres: TcpProxy;
  readonly cluster: readonly TcpProxy[];
}

export function allProxies({ redis, postgres, cluster }: ServerProxies): readonly TcpProxy[] {
  return [...redis, postgres, ...cluster];
}

/** The servers that all experiments share. */
export class LabServers {
  readonly #clusters = new Map<ClusterName, Cluster>();

  private constructor(
    readonly redis: readonly RedisServer[],
    /** Stores locks and the failover state. */
    readonly postgres: PostgresServer,
    /** Stores the protected data, and has no faults. */
    readonly database: PostgresServer,
    readonly admin: pg.Pool,
    readonly databasePool: pg.Pool,
  ) {}

  static async start(nodes: number): Promise<LabServers> {
    const [redis, postgres, database] = await Promise.all([
      startRedisNodes(nodes),
      PostgresServer.start(),
      PostgresServer.start({ args: ['-c', 'max_connections=60'] }),
    ]);
    return new LabServers(redis, postgres, database, pool(postgres), pool(database));
  }

  /** Returns the servers of a cluster. They start when they are needed for the first time. */
  async cluster(name: ClusterName): Promise<Cluster> {
    const cluster = this.#clusters.get(name) ?? (await CLUSTERS[name]());
    this.#clusters.set(name, cluster);
    return cluster;
  }

  async openProxies(nodes = this.redis, clusterServers: Cluster['servers'] = []): Promise<ServerProxies> {
    const start = (servers: readonly { readonly port: number }[]): Promise<TcpProxy[]> =>
      Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
    const [redis, [postgres], cluster] = await Promise.all([
      start(nodes),
      start([this.postgres]),
      start(clusterServers),
    ]);
    return { redis, postgres: postgres!, cluster };
  }

  /** Starts and empties all servers, and ends their quarantines. */
  async reset(others: readonly RedisServer[] = []): Promise<void> {
    this.postgres.thaw();
    if (!this.postgres.running) await this.postgres.restart();
    const clusterServers = this.#clusterServers;
    for (const server of clusterServers) server.thaw();
    await Promise.all(clusterServers.map(async (server) => server.running || server.restart()));
    await Promise.all(
      [...new Set([...this.redis, ...others])].map(async (server) => {
        server.thaw();
        if (!server.running) await server.restart();
        await on(server, (redis) => redis.flushall());
        await endQuarantine([server]);
      }),
    );
    await this.admin.query('DROP TABLE IF EXISTS distributed_lock_failover, distributed_lock_instance');
  }

  /** Returns the names of all locks in Redis whose key contains this text. */
  async lockKeys(nodes: readonly RedisServer[], key: string): Promise<string[]> {
    const all = (await this.#keys(nodes)).map(({ name }) => name);
    return all.filter((name) => name.includes(key) && !/:(fence|free)$/.test(name));
  }

  async keysWithoutTtl(nodes: readonly RedisServer[]): Promise<string[]> {
    return (await this.#keys(nodes)).filter(({ ttl }) => ttl === -1).map(({ name }) => name);
  }

  /** Leaves out the lock with which an instance has confirmed a failover, because it lasts as long as its session. */
  async advisoryLocks(): Promise<string[]> {
    const { failover, instances } = sqlNames(undefined);
    const hasFailover = (await this.admin.query(`SELECT WHERE to_regclass('${instances}') IS NOT NULL`)).rowCount;
    const isNoConfirmation = `${ADVISORY_ID} NOT IN (
      SELECT hashtextextended(instance || ' has confirmed epoch ' || past, 0)
      FROM ${instances}, generate_series(0, (SELECT max(epoch) FROM ${failover})) AS past)`;
    const sql = `SELECT mode, objid::text FROM pg_locks WHERE ${IS_ADVISORY} AND ${hasFailover ? isNoConfirmation : 'true'}`;
    const { rows } = await this.admin.query<{ mode: string; objid: string }>(sql);
    return rows.map(({ mode, objid }) => `advisory lock ${objid}, ${mode}`);
  }

  async countSessions(): Promise<number> {
    const { rows } = await this.admin.query(
      `SELECT count(*)::int AS n FROM pg_stat_activity WHERE application_name = 'nestjs-fenced-lock'`,
    );
    return rows[0].n;
  }

  /** Counts the instances that currently report Redis as down. */
  async countInstancesWithoutRedis(): Promise<number> {
    const { rows } = await this.admin.query(
      `SELECT count(*)::int AS n FROM distributed_lock_instance WHERE redis = 'down' AND counts_until > clock_timestamp()`,
    );
    return rows[0].n;
  }

  async stop(): Promise<void> {
    // A failed experiment may have left it frozen. Then it would not close its connections.
    this.postgres.thaw();
    await Promise.all([this.admin.end(), this.databasePool.end()]);
    const servers = [...this.#clusterServers, this.postgres, this.database];
    await Promise.all([stopAll([...this.redis]), ...servers.map((server) => server.stop())]);
  }

  get #clusterServers(): Cluster['servers'] {
    return [...this.#clusters.values()].flatMap(({ servers }) => servers);
  }

  async #keys(nodes: readonly RedisServer[]): Promise<{ name: string; ttl: number }[]> {
    const perNode = nodes.map((node) => on(node, keysOf));
    return (await Promise.all(perNode)).flat().filter(({ name }) => !PERMANENT.includes(name));
  }
}

async function keysOf(redis: Redis): Promise<{ name: string; ttl: number }[]> {
  const names = await redis.keys('*');
  const ttls = await Promise.all(names.map((name) => redis.pttl(name)));
  // A ttl of -2 means that the key has expired meanwhile.
  return names.map((name, index) => ({ name, ttl: ttls[index]! })).filter(({ ttl }) => ttl !== -2);
}

function pool({ url }: PostgresServer): pg.Pool {
  const made = new pg.Pool({ connectionString: url, max: 3 });
  made.on('error', () => undefined); // faults end the server
  return made;
}
