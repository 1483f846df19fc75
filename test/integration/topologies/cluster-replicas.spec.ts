import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { slotOf } from '../../../lib/stores/redis/replicas/cluster-slots.js';
import { eventually } from '../../support/eventually.js';
import { NODE_REDIS } from '../../support/node-redis.js';
import { on } from '../../support/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisCluster } from '../../support/redis-cluster.js';
import { lockName, RedisFixture } from '../../support/redis-fixture.js';
import { resumeReplication, stopReplication, SYNC_AT_ONCE, whenLinked } from '../../support/redis-replicas.js';

const TTL_MS = 600_000;
const lab = new RedisFixture();
let cluster: RedisCluster;

beforeAll(async () => {
  // On a busy machine, a short timeout would start a failover.
  cluster = await RedisCluster.start({ replicas: true, args: [...SYNC_AT_ONCE, '--cluster-node-timeout', '20000'] });
});
afterEach(() => lab.reset());
afterAll(() => cluster?.stop());

type Client = [name: string, create: () => RedisNodeEntry, keyPrefix: string];
const CLIENTS: Client[] = [
  ['ioredis', () => lab.closeAfterTest(new Cluster(cluster.addresses, { keyPrefix: 'app:' })), 'app:'],
  ...Object.entries(NODE_REDIS).map(([name, each]): Client => [name, () => each.cluster(cluster.addresses), '']),
];

async function open(node: RedisNodeEntry, replicas: number) {
  const store = await connectRedis({ nodes: [node], ttlMs: TTL_MS, nodeTimeout: '2s', replicas });
  onTestFinished(() => store.close());
  return store;
}

describe('A Cluster with replicas', () => {
  it('has each name in the slot that the store calculates', async () => {
    for (const name of [
      'lock:{a}',
      '{app}:lock:{a}',
      'a{blo{ck}',
      'a}b{lock:{x}',
      '{}{a}',
      'lock:{鍵 %7B}:fence',
      'plain',
    ]) {
      expect([name, slotOf(name)]).toEqual([name, await cluster.slotOf(name)]);
    }
  });

  it.each(CLIENTS)('waits for the replica of the primary that has the key, with %s', async (_, create, prefix) => {
    const store = await open(create(), 1);
    const primary = cluster.servers[0]!;
    const replica = cluster.replicaOf(primary);
    const keys = Array.from({ length: 20 }, () => lab.key());
    const isThere = await Promise.all(
      keys.map(async (key) => (await cluster.primaryOf(prefix + lockName(key))) === primary),
    );
    await stopReplication(replica);
    onTestFinished(() => resumeReplication(replica).then(() => whenLinked(replica)));
    const outcomes = await Promise.all(
      keys.map((key) => store.acquire(key, 'o', TTL_MS).catch((error: unknown) => error)),
    );
    expect(new Set(isThere).size).toBe(2);
    expect(outcomes.map((outcome) => outcome instanceof LockUnavailableError)).toEqual(isThere);
  });

  it.each(CLIENTS)(
    'gets a release that it has refused while it moved the slot, with %s',
    async (kind, create, prefix) => {
      const store = await open(create(), 0);
      const key = lab.key('moved');
      const name = prefix + lockName(key);
      const [slot, source] = [String(await cluster.slotOf(name)), await cluster.primaryOf(name)];
      const target = cluster.servers[(cluster.servers.indexOf(source) + 1) % cluster.primaries]!;
      const run = (server: typeof source, ...args: string[]) => on(server, (redis) => redis.call('CLUSTER', ...args));
      const [sourceId, targetId] = [String(await run(source, 'MYID')), String(await run(target, 'MYID'))];
      await store.acquire(key, 'o', TTL_MS);
      await run(target, 'SETSLOT', slot, 'IMPORTING', sourceId);
      await run(source, 'SETSLOT', slot, 'MIGRATING', targetId);
      const refusals = async (): Promise<number> => {
        const stats = await on(source, (redis) => redis.info('errorstats'));
        return [...stats.matchAll(/(?:TRYAGAIN|ASK):count=(\d+)/g)].reduce((sum, [, count]) => sum + Number(count), 0);
      };
      const before = await refusals();
      await expect(store.release(key, 'o')).rejects.toThrow(LockUnavailableError);
      // The move has to outlast the 17 tries of ioredis itself.
      const triesOfClient = kind === 'ioredis' ? 17 : 1;
      await eventually(async () => expect(await refusals()).toBeGreaterThan(before + triesOfClient), {
        timeoutMs: 60_000,
      });
      await on(source, (redis) =>
        redis.call('MIGRATE', '127.0.0.1', target.port, '', 0, 5000, 'KEYS', name, `${name}:fence`),
      );
      for (const server of [target, source]) await run(server, 'SETSLOT', slot, 'NODE', targetId);
      await eventually(async () => expect(await on(target, (redis) => redis.get(name))).toBeNull());
    },
  );
});
