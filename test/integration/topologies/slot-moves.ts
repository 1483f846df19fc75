import { Cluster, type Redis } from 'ioredis';
import { createCluster } from 'redis';
import { createCluster as createCluster5 } from 'redis5';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { slotOf } from '../../../lib/stores/redis/replicas/cluster-slots.js';
import { eventually } from '../../support/eventually.js';
import { LOCKS_USER } from '../../support/servers/least-user.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { onlyIfThorough } from '../../support/thorough.mjs';

/** No failover on a busy machine, and a primary without slots stays a primary. */
export const STEADY = ['--cluster-node-timeout', '60000', '--cluster-allow-replica-migration', 'no'];

/** With a `keyPrefix` such as `{app}`, all names are in one slot. */
type CreateClient = (server: RedisServer, keyPrefix: string) => RedisNodeEntry;

const ioredis: CreateClient = ({ port }, keyPrefix) => {
  const options = { keyPrefix, retryDelayOnTryAgain: 1, redisOptions: { ...LOCKS_USER } };
  const client = new Cluster([{ host: '127.0.0.1', port }], options).on('error', () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
};

const nodeRedisOptions = ({ port }: RedisServer, keyPrefix: string) => ({
  rootNodes: [{ url: `redis://127.0.0.1:${port}` }],
  defaults: { ...LOCKS_USER },
  keyPrefix,
});

export const CLIENTS: [name: string, create: CreateClient][] = [
  ['ioredis', ioredis],
  ['node-redis 6', (...args) => createCluster(nodeRedisOptions(...args))],
  ...onlyIfThorough<[string, CreateClient]>([['node-redis 5', (...args) => createCluster5(nodeRedisOptions(...args))]]),
];

/** Starts a primary without slots, and resolves when it and `member` know each other. */
export async function addServer(member: RedisServer, args: readonly string[] = []): Promise<RedisServer> {
  const added = await RedisServer.start({ args: ['--cluster-enabled', 'yes', ...STEADY, ...args] });
  await on(added, async (redis) => {
    await redis.cluster('MEET', '127.0.0.1', member.port);
    const id = await redis.cluster('MYID');
    await eventually(async () => {
      const [info, nodes] = [await redis.cluster('INFO'), await on(member, (other) => other.cluster('NODES'))];
      if (!info.includes('cluster_state:ok') || !String(nodes).includes(id)) throw new Error(info);
    });
  });
  return added;
}

/** The steps of `redis-cli --cluster reshard` for the slot of one name. */
export class SlotMove {
  private readonly slot: number;

  constructor(
    name: string,
    private readonly source: RedisServer,
    private readonly target: RedisServer,
  ) {
    this.slot = slotOf(name);
  }

  begin(): Promise<void> {
    return this.step(async (from, to) => {
      await to.cluster('SETSLOT', this.slot, 'IMPORTING', await from.cluster('MYID'));
      await from.cluster('SETSLOT', this.slot, 'MIGRATING', await to.cluster('MYID'));
    });
  }

  moveKeys(): Promise<void> {
    return this.step(async (from) => {
      const names = await from.cluster('GETKEYSINSLOT', this.slot, 10_000);
      if (names.length > 0) await from.call('MIGRATE', '127.0.0.1', this.target.port, '', 0, 5000, 'KEYS', ...names);
    });
  }

  async finish(): Promise<void> {
    await this.moveKeys();
    await this.step(async (from, to) => {
      const id = await to.cluster('MYID');
      for (const redis of [to, from]) await redis.cluster('SETSLOT', this.slot, 'NODE', id);
    });
  }

  async run(): Promise<void> {
    await this.begin();
    await this.finish();
  }

  private step(work: (from: Redis, to: Redis) => Promise<void>): Promise<void> {
    return on(this.source, (from) => on(this.target, (to) => work(from, to)));
  }
}
