import { Cluster, Redis } from 'ioredis';
import { eventually } from '../eventually.js';
import { startRedisNodes, stopAll, type RedisServer } from './redis-server.js';

const SLOTS = 16_384;
/** The time until a failed primary is replaced. */
const NODE_TIMEOUT_MS = 1500;

export interface RedisClusterOptions {
  primaries?: number;
  /** The server program. Default: the installed redis-server. */
  binary?: string | undefined;
  /** Adds a replica for each primary. `replicaOf` returns it. */
  replicas?: boolean;
  /** More arguments for each redis-server. */
  args?: string[];
}

/** A real Redis Cluster, whose primaries share the slots. */
export class RedisCluster {
  private constructor(
    readonly servers: readonly RedisServer[],
    readonly primaries: number,
  ) {}

  static async start({
    primaries = 3,
    replicas = false,
    args = [],
    binary,
  }: RedisClusterOptions = {}): Promise<RedisCluster> {
    const count = replicas ? 2 * primaries : primaries;
    const settings = ['--cluster-enabled', 'yes', '--cluster-node-timeout', String(NODE_TIMEOUT_MS), ...args];
    const servers = await startRedisNodes(count, { args: settings, binary });
    const admins = servers.map(({ port }) => new Redis(port, '127.0.0.1'));
    try {
      // Nodes with equal epochs need seconds to agree on new ones. A replica that takes over in that time can get the
      // epoch of its dead primary, and then the other nodes never give it the slots.
      await Promise.all(admins.map((admin, index) => admin.call('CLUSTER', 'SET-CONFIG-EPOCH', String(index + 1))));
      for (const [index, admin] of admins.entries()) {
        const [first, next] = [index, index + 1].map((place) => Math.floor((place * SLOTS) / primaries));
        if (index < primaries) {
          // Redis 6.2 has no ADDSLOTSRANGE.
          await admin.call(
            'CLUSTER',
            'ADDSLOTS',
            ...Array.from({ length: next! - first! }, (_, slot) => first! + slot),
          );
        }
        if (index > 0) await admin.call('CLUSTER', 'MEET', '127.0.0.1', String(servers[0]!.port));
      }
      await Promise.all(admins.map((admin) => waitForNodes(admin, count)));
      for (const [index, admin] of admins.entries()) {
        if (index < primaries) continue;
        await admin.call('CLUSTER', 'REPLICATE', String(await admins[index - primaries]!.call('CLUSTER', 'MYID')));
      }
      await Promise.all(admins.slice(primaries).map(waitForPrimary));
      await Promise.all(admins.map((admin) => waitForReplicas(admin, count - primaries)));
    } catch (error) {
      await stopAll([...servers]);
      throw error;
    } finally {
      for (const admin of admins) admin.disconnect();
    }
    return new RedisCluster(servers, primaries);
  }

  /** The addresses for the startup nodes of clients. */
  get addresses(): { host: string; port: number }[] {
    return this.servers.map(({ port }) => ({ host: '127.0.0.1', port }));
  }

  async connect(keyPrefix = ''): Promise<Cluster> {
    const client = new Cluster(this.addresses, { keyPrefix, lazyConnect: true });
    await client.connect();
    return client;
  }

  /** Returns the initial primary for the slot of this name. */
  async primaryOf(name: string): Promise<RedisServer> {
    const slot = await this.slotOf(name);
    return this.servers.find((_, index) => slot < Math.floor(((index + 1) * SLOTS) / this.primaries))!;
  }

  async slotOf(name: string): Promise<number> {
    const admin = new Redis(this.servers.find(({ running }) => running)!.port, '127.0.0.1');
    return Number(await admin.call('CLUSTER', 'KEYSLOT', name).finally(() => admin.disconnect()));
  }

  replicaOf(primary: RedisServer): RedisServer {
    return this.servers[this.servers.indexOf(primary) + this.primaries]!;
  }

  async stop(): Promise<void> {
    await stopAll([...this.servers]);
  }
}

async function waitForNodes(admin: Redis, count: number): Promise<void> {
  await eventually(async () => {
    const info = String(await admin.call('CLUSTER', 'INFO'));
    if (!info.includes('cluster_state:ok') || !info.includes(`cluster_known_nodes:${count}`)) throw new Error(info);
  });
}

async function waitForReplicas(admin: Redis, count: number): Promise<void> {
  await eventually(async () => {
    const nodes = String(await admin.call('CLUSTER', 'NODES'));
    if (nodes.split('slave').length - 1 !== count) throw new Error(nodes);
  });
}

async function waitForPrimary(replica: Redis): Promise<void> {
  await eventually(async () => {
    const info = await replica.info('replication');
    if (!info.includes('master_link_status:up')) throw new Error(info);
  });
}
