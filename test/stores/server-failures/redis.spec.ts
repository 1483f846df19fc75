import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { lockName } from '../../support/servers/redis-fixture.js';
import { RedisSentinel } from '../../support/servers/redis-sentinel.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import {
  expectLockToSurvive,
  expectLossAfterForcedRelease,
  expectLossBeforeNextGrant,
  FAULTS,
  LONG_LEASE,
  managerOf,
  proxiesOf,
  SHORT_LEASE,
} from './failure-checks.js';

async function open(nodes: readonly RedisNodeEntry[]) {
  return managerOf(await connectRedis({ nodes, ttlMs: 30_000, nodeTimeout: '3s', quarantine: 0 }));
}

describe.each([1, 3])('A holder on %i Redis node(s)', (count) => {
  let servers: RedisServer[] = [];
  beforeAll(async () => void (servers = await startRedisNodes(count)));
  afterAll(() => stopAll(servers));
  const openAt = (targets: readonly { readonly port: number }[]) =>
    open(targets.map(({ port }) => `redis://127.0.0.1:${port}`));

  it('that is cut off from the majority learns of its loss before another instance gets the key', async () => {
    const proxies = await proxiesOf(servers);
    const [holder, other] = [await openAt(proxies), await openAt(servers)];
    await expectLossBeforeNextGrant(await holder.acquire('lost', SHORT_LEASE), proxies.slice(0, 2), other);
  });

  it('learns of a release by force', async () =>
    expectLossAfterForcedRelease(await openAt(servers), await openAt(servers)));
});

describe('A holder in Redis keeps its lock', () => {
  it.each(FAULTS)('on two nodes after a %s of the third', async (fault) => {
    const servers = await startRedisNodes(3);
    onTestFinished(() => stopAll(servers));
    const proxies = await proxiesOf(servers);
    const holder = await open(proxies.map((proxy) => proxy.url()));
    const lock = await holder.acquire('kept', LONG_LEASE);
    proxies[0]![fault]();
    await expectLockToSurvive(lock, holder);
  });

  it.each(['kill', 'freeze'] as const)('on the replica that a Sentinel promotes after a %s', async (fault) => {
    const sentinel = await RedisSentinel.start();
    onTestFinished(() => sentinel.stop());
    const holder = await open([sentinel.options]);
    const lock = await holder.acquire('kept', LONG_LEASE);
    await sentinel.waitForReplication();
    const primary = await sentinel.primary();
    await primary[fault]();
    await sentinel.waitForNewPrimary(primary);
    await sentinel.waitForAnnouncement();
    await expectLockToSurvive(lock, holder);
  });

  it('on the replica that replaces a silent primary of a Cluster', async () => {
    // Only the test starts a failover, and no delay of a busy machine.
    const args = ['--cluster-replica-no-failover', 'yes', '--repl-diskless-sync-delay', '0'];
    const cluster = await RedisCluster.start({ replicas: true, args });
    onTestFinished(() => cluster.stop());
    const client = await cluster.connect();
    onTestFinished(() => client.disconnect());
    const holder = await open([client]);
    const lock = await holder.acquire('kept', LONG_LEASE);
    const primary = await cluster.primaryOf(lockName('kept'));
    const replica = new Redis(cluster.replicaOf(primary).url);
    onTestFinished(() => replica.disconnect());
    await replica.readonly();
    await eventually(async () => expect(await replica.exists(lockName('kept'))).toBe(1));
    primary.freeze();
    await replica.call('CLUSTER', 'FAILOVER', 'TAKEOVER');
    await expectLockToSurvive(lock, holder);
  });
});
