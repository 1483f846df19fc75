import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { formatHealth } from '../../../lib/cli/status-command.js';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import { probeKey, RedisHealth } from '../../../lib/stores/failover/redis-health.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { slotOf } from '../../../lib/stores/redis/replicas/cluster-slots.js';
import { eventually } from '../../support/eventually.js';
import { NODE_REDIS } from '../../support/clients/node-redis.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { lockName, RedisFixture } from '../../support/servers/redis-fixture.js';
import { resumeReplication, stopReplication, SYNC_AT_ONCE, whenLinked } from '../../support/servers/redis-replicas.js';
import { SlotMove } from './slot-moves.js';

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
    const health = await store.checkHealth();
    const missing = health.nodes[0]!.replicas!.filter(({ answering }) => !answering);
    expect(missing).toEqual([{ primary: `127.0.0.1:${primary.port}`, connected: 0, required: 1, answering: false }]);
    expect(formatHealth(health, 0)).toContain('Some keys cannot be locked');
    expect(await store.acquire(keys[isThere.indexOf(false)]!, 'other', TTL_MS)).toMatchObject({ acquired: false });
    await resumeReplication(replica);
    await eventually(async () => expect((await store.checkHealth()).status).toBe('up'));
  });

  it('fails the probe of a `fallback` if a shard without its key lacks the replica', async () => {
    const store = await open(lab.closeAfterTest(new Cluster(cluster.addresses)), 1);
    const ownShard = await cluster.primaryOf(lockName(probeKey('instance')));
    const replica = cluster.replicaOf(cluster.servers.find((server) => server !== ownShard)!);
    await stopReplication(replica);
    onTestFinished(() => resumeReplication(replica).then(() => whenLinked(replica)));
    const health = new RedisHealth(store, toFailoverSettings({}), 'instance', systemRuntime);
    await health.probe();
    expect(health.downReason).toContain('no replica has acknowledged');
  });

  it('grants and refuses keys of other slots while ioredis learns that one slot has moved', async () => {
    const client = lab.closeAfterTest(new Cluster(cluster.addresses));
    const store = await open(client, 1);
    const [source, target] = [cluster.servers[0]!, cluster.servers[1]!];
    const keys = Array.from({ length: 300 }, () => lab.key()).filter((key) => slotOf(lockName(key)) < 5000);
    const [moved, free, taken] = [...new Map(keys.map((key) => [slotOf(lockName(key)), key])).values()] as string[];
    await store.acquire(taken!, 'other', TTL_MS);
    await new SlotMove(lockName(moved!), source, target).run();
    onTestFinished(() => new SlotMove(lockName(moved!), target, source).run());
    // The redirection arrives just before the other answers.
    const calls = [client.get(lockName(moved!)), store.acquire(free!, 'o', TTL_MS), store.acquire(taken!, 'o', TTL_MS)];
    expect(await Promise.all(calls)).toMatchObject([null, { acquired: true }, { acquired: false }]);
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

describe('A Cluster whose primary dies before its replica has a release', () => {
  it('gets the release again from each idle client', async () => {
    const own = await RedisCluster.start({
      replicas: true,
      args: [...SYNC_AT_ONCE, '--cluster-node-timeout', '20000'],
    });
    onTestFinished(() => own.stop());
    const clients = [
      lab.closeAfterTest(new Cluster(own.addresses)),
      ...Object.values(NODE_REDIS).map((each) => each.cluster(own.addresses)),
    ];
    const stores = await Promise.all(clients.map((client) => open(client, 0)));
    const primary = await own.primaryOf(lockName('k'));
    const replica = own.replicaOf(primary);
    const keys = Array.from({ length: 50 }, (_, index) => `k${index}`);
    const shards = await Promise.all(keys.map((key) => own.primaryOf(lockName(key))));
    const held = keys.filter((_, index) => shards[index] === primary).slice(0, stores.length);
    const countLocks = async (): Promise<number> => (await on(replica, (redis) => redis.keys('lock:{k*}'))).length;
    for (const [index, store] of stores.entries()) await store.acquire(held[index]!, 'o', TTL_MS);
    await eventually(async () => expect(await countLocks()).toBe(stores.length));
    await stopReplication(replica);
    for (const [index, store] of stores.entries()) expect(await store.release(held[index]!, 'o')).toBe(true);
    await primary.kill();
    await on(replica, (redis) => redis.call('CLUSTER', 'FAILOVER', 'TAKEOVER'));
    await eventually(async () => expect(await countLocks()).toBe(0), { timeoutMs: 40_000, everyMs: 100 });
  });
});
