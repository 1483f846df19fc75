import { describe, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { createCluster } from 'redis';
import { lockName, shardMarkerName } from '../../../../lib/stores/redis/node/key-names.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { addServer, SlotMove, STEADY } from '../../../integration/topologies/slot-moves.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisCluster, type RedisClusterOptions } from '../../../support/servers/redis-cluster.js';
import type { RedisServer } from '../../../support/servers/redis-server.js';
import { open, TTL_MS, type Instance } from '../roll-call/instances.js';

/** With two primaries, these keys are on the first and on the second. */
const [KEY, OTHER_KEY] = ['b', 'a'];

async function start(options: RedisClusterOptions = {}): Promise<RedisCluster> {
  const args = [...STEADY, '--repl-diskless-sync-delay', '0', ...(options.args ?? [])];
  const cluster = await RedisCluster.start({ primaries: 2, ...options, args });
  onTestFinished(() => cluster.stop());
  return cluster;
}

function ioredis({ addresses }: RedisCluster): RedisNodeEntry {
  const client = new Cluster(addresses).on('error', () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
}

const nodeRedis = ({ addresses }: RedisCluster): RedisNodeEntry =>
  createCluster({ rootNodes: addresses.map((socket) => ({ socket })) });

async function promote(replica: RedisServer): Promise<void> {
  await on(replica, async (redis) => {
    await eventually(
      async () => {
        await redis.cluster('FAILOVER').catch(() => undefined);
        expect(await redis.info('replication')).toContain('role:master');
      },
      { everyMs: 1000 },
    );
  });
}

const reportsOf = ({ log }: Instance): string[] => log.filter((line) => /latest writes|pause/.test(line));

describe('A shard of a Cluster', () => {
  it.each([
    ['ioredis', ioredis],
    ['node-redis', nodeRedis],
  ])('pauses alone after its restart, also for a new instance: %s', async (_, connect) => {
    const cluster = await start();
    const [holder, other] = [await open(connect(cluster)), await open(connect(cluster))];
    const unprotected = await open(connect(cluster), { quarantine: 0 });
    await holder.store.acquire(KEY, 'holder', TTL_MS);
    await cluster.servers[0]!.restart();

    expect([await other.ask(KEY), await other.ask(OTHER_KEY)]).toEqual(['paused', 'granted']);
    await expect(other.store.isDone(KEY, 'import')).rejects.toMatchObject({
      causes: [{ untilMs: expect.any(Number) }],
    });
    expect(await (await open(connect(cluster))).ask(KEY)).toBe('paused');
    expect(await other.store.checkHealth()).toMatchObject({ status: 'degraded', nodes: [{ state: 'quarantine' }] });
    expect(reportsOf(other)).toEqual([expect.stringContaining('That shard grants no locks for')]);
    await eventually(async () => expect(await unprotected.ask(KEY)).toBe('granted'));
  });

  it('grants locks again after the quarantine', async () => {
    const cluster = await start();
    const instance = await open(ioredis(cluster), { ttlMs: 6000 });
    const killedAt = performance.now();
    await cluster.servers[0]!.restart();
    await eventually(async () => expect(await instance.ask(KEY)).toBe('granted'));
    expect(performance.now() - killedAt).toBeGreaterThan(6000);
  });

  it('needs no pause if it saves each write', async () => {
    const cluster = await start({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] });
    const instance = await open(ioredis(cluster));
    await cluster.servers[0]!.restart();
    expect([await instance.ask(KEY), reportsOf(instance)]).toEqual(['granted', []]);
  });

  it.each([
    [0, 'paused'],
    [1, 'granted'],
  ])('is replaced by its replica: with `replicas: %i`, the next lock is %s', async (replicas, outcome) => {
    const cluster = await start({ primaries: 3, replicas: true });
    const instance = await open(ioredis(cluster), { replicas });
    await promote(cluster.replicaOf(await cluster.primaryOf(lockName(KEY))));
    expect(await instance.ask(KEY)).toBe(outcome);
  });

  it('is added, and gets the slots of a lock and of a marker, without a pause', async () => {
    const cluster = await start();
    const instance = await open(ioredis(cluster));
    const [source, added] = [cluster.servers[0]!, await addServer(cluster.servers[0]!)];
    onTestFinished(() => added.stop());
    const [marker] = await on(source, (redis) => redis.keys(shardMarkerName('lock:', 0).replace('0', '*')));
    await instance.store.acquire(KEY, 'holder', TTL_MS);
    for (const name of [marker!, lockName(KEY)]) await new SlotMove(name, source, added).run();
    expect(await eventually(() => instance.store.release(KEY, 'holder'))).toBe(true);
    expect([await instance.ask(KEY), await instance.ask(), reportsOf(instance)]).toEqual(['granted', 'granted', []]);
  });
});
