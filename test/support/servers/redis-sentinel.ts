import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { findRedisServer } from '../../../scripts/find-servers.mjs';
import { eventually } from '../eventually.js';
import { freePort } from './free-port.js';
import { ManagedProcess, removeFolder } from '../processes/managed-process.js';
import { RedisServer, stopAll } from './redis-server.js';

export interface RedisSentinelOptions {
  /** The password of the primary and the replica. */
  password?: string;
}

const NAME = 'locks';
const DOWN_AFTER_MS = 500;
const REPLICATION_TIMEOUT_MS = 15_000;
/** After delays on a busy machine, a Sentinel starts no failover for 30 s (TILT mode). It repeats a failed failover after 6 s. */
const FAILOVER_LIMIT_MS = 60_000;

/** A primary, its replica, and a Sentinel that can promote the replica. */
export class RedisSentinel {
  private constructor(
    readonly port: number,
    readonly servers: readonly [RedisServer, RedisServer],
    private readonly password: string | undefined,
    private readonly folder: string,
    private readonly process: ManagedProcess,
  ) {}

  static async start({ password }: RedisSentinelOptions = {}): Promise<RedisSentinel> {
    const args = ['--repl-diskless-sync-delay', '0'];
    if (password) args.push('--requirepass', password, '--masterauth', password);
    const primary = await RedisServer.start({ args });
    const replica = await RedisServer.start({ args: [...args, '--replicaof', '127.0.0.1', String(primary.port)] });
    const folder = await mkdtemp(join(tmpdir(), 'redis-sentinel-'));
    try {
      await waitForPrimary(replica, password);
      const port = await freePort();
      const file = join(folder, 'sentinel.conf');
      await writeFile(
        file,
        [
          `port ${port}`,
          'bind 127.0.0.1',
          `dir ${folder}`,
          `sentinel monitor ${NAME} 127.0.0.1 ${primary.port} 1`,
          `sentinel down-after-milliseconds ${NAME} ${DOWN_AFTER_MS}`,
          `sentinel failover-timeout ${NAME} 3000`,
          ...(password ? [`sentinel auth-pass ${NAME} ${password}`] : []),
          '',
        ].join('\n'),
      );
      const process = await ManagedProcess.start(findRedisServer()!, [file, '--sentinel'], {
        ownFolder: folder,
        cwd: folder,
      });
      await process.waitForOutput(/\+slave slave/);
      return new RedisSentinel(port, [primary, replica], password, folder, process);
    } catch (error) {
      await stopAll(primary, replica);
      await removeFolder(folder);
      throw error;
    }
  }

  /** The client options that find the present primary. */
  get options(): { sentinels: { host: string; port: number }[]; name: string } {
    return { sentinels: [{ host: '127.0.0.1', port: this.port }], name: NAME };
  }

  /** Returns the present primary according to the Sentinel. */
  async primary(): Promise<RedisServer> {
    const sentinel = new Redis(this.port, '127.0.0.1');
    const [, port] = (await sentinel.call('SENTINEL', 'get-master-addr-by-name', NAME)) as string[];
    sentinel.disconnect();
    return this.servers.find((server) => server.port === Number(port))!;
  }

  /** Waits until the replica has the present data of the primary. After its start, this can take a second. */
  async waitForReplication(): Promise<void> {
    const { port } = await this.primary();
    const redis = new Redis(port, '127.0.0.1', this.password ? { password: this.password } : {});
    await redis.set('replicated', '', 'PX', 1);
    const replicas = await redis.wait(1, REPLICATION_TIMEOUT_MS).finally(() => redis.disconnect());
    if (replicas < 1) throw new Error(`No replica has the data of the primary at port ${port}`);
  }

  /** Promotes the replica without data loss, with the command of an operator. */
  async failOver(): Promise<void> {
    await this.waitForReplication();
    const sentinel = new Redis(this.port, '127.0.0.1');
    const before = await this.primary();
    // This fails until the Sentinel has recent information about the replica.
    const started = eventually(() => sentinel.call('SENTINEL', 'FAILOVER', NAME));
    await started.finally(() => sentinel.disconnect());
    await this.waitForNewPrimary(before);
  }

  /** Waits until another server is the primary, and returns it. */
  async waitForNewPrimary(before: RedisServer): Promise<RedisServer> {
    return eventually(
      async () => {
        const primary = await this.primary();
        if (primary === before) throw new Error(`The primary is still at ${before.port}:\n${this.process.output}`);
        return primary;
      },
      { timeoutMs: FAILOVER_LIMIT_MS },
    );
  }

  /** Waits until the first failover is announced. A client then connects again, even if it has found the new primary. */
  async waitForAnnouncement(): Promise<void> {
    await this.process.waitForOutput(/\+switch-master/);
    // The Sentinel logs this before it publishes it, but answers a further request only after both.
    await this.primary();
  }

  async stop(): Promise<void> {
    await this.process.stop();
    await stopAll([...this.servers]);
    await removeFolder(this.folder);
  }
}

async function waitForPrimary(replica: RedisServer, password = ''): Promise<void> {
  const admin = new Redis(replica.port, '127.0.0.1', password ? { password } : {});
  try {
    await eventually(async () => {
      const info = await admin.info('replication');
      if (!info.includes('master_link_status:up')) throw new Error(info);
    });
  } finally {
    admin.disconnect();
  }
}
