import { eventually } from '../eventually.js';
import { on } from '../clients/on-redis.js';
import { RedisServer, stopAll, type RedisServerOptions } from './redis-server.js';
import { TcpProxy } from '../proxies/tcp-proxy.js';

export const SYNC_AT_ONCE = ['--repl-diskless-sync-delay', '0'];

/** A primary behind one address, as a hosted service has it. Its replica has a replica, too, for the time after its promotion. */
export class RedisReplicas {
  private constructor(
    readonly primary: RedisServer,
    readonly replica: RedisServer,
    private readonly spare: RedisServer,
    private readonly address: TcpProxy,
  ) {}

  static async start({ binary }: Pick<RedisServerOptions, 'binary'> = {}): Promise<RedisReplicas> {
    const startReplicaOf = async ({ port }: RedisServer): Promise<RedisServer> => {
      const args = [...SYNC_AT_ONCE, '--replicaof', '127.0.0.1', String(port)];
      const server = await RedisServer.start({ binary, args });
      await whenLinked(server);
      return server;
    };
    const primary = await RedisServer.start({ binary, args: SYNC_AT_ONCE });
    const replica = await startReplicaOf(primary);
    const group = new RedisReplicas(
      primary,
      replica,
      await startReplicaOf(replica),
      await TcpProxy.start(primary.port),
    );
    await whenReplicated(primary);
    return group;
  }

  get url(): string {
    return this.address.url();
  }

  /** Swaps the roles without a loss of data. The old primary keeps its connections, as a replica. */
  async switchOver(): Promise<void> {
    await on(this.primary, (redis) => redis.call('FAILOVER'));
    await whenInfoMatches(this.primary, /role:slave[^]*failover_state:no-failover/);
    this.address.targetPort = this.replica.port;
  }

  /** The old primary keeps its connections, and still accepts writes. */
  async promote(): Promise<void> {
    await on(this.replica, (redis) => redis.replicaof('NO', 'ONE'));
    this.address.targetPort = this.replica.port;
  }

  async stop(): Promise<void> {
    await this.address.close();
    await stopAll(this.primary, this.replica, this.spare);
  }
}

/** The replica gets no more writes, because it can't log in at its primary. */
export async function stopReplication(replica: RedisServer): Promise<void> {
  await on(replica, async (redis) => {
    await redis.config('SET', 'masterauth', 'wrong');
    await redis.call('CLIENT', 'KILL', 'TYPE', 'master');
  });
}

export async function resumeReplication(replica: RedisServer): Promise<void> {
  await on(replica, (redis) => redis.config('SET', 'masterauth', ''));
}

export function whenLinked(replica: RedisServer): Promise<void> {
  return whenInfoMatches(replica, /master_link_status:up/);
}

/** Resolves when a replica has all writes so far. Not for a Cluster, because the key may belong to another server. */
export async function whenReplicated(primary: RedisServer): Promise<void> {
  await on(primary, async (redis) => {
    await redis.set('replicated', '', 'PX', 1);
    if ((await redis.wait(1, 30_000)) < 1) throw new Error(`No replica has the data of port ${primary.port}`);
  });
}

export async function whenInfoMatches(server: RedisServer, pattern: RegExp): Promise<void> {
  await eventually(
    async () => {
      const info = await on(server, (redis) => redis.info('replication'));
      if (!pattern.test(info)) throw new Error(info);
    },
    { timeoutMs: 60_000, everyMs: 50 },
  );
}
