import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { Cluster } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { DistributedLockModule, LockManager } from '../../../lib/index.js';
import { postgres } from '../../../lib/stores/postgres/index.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { RedisReplicas, SYNC_AT_ONCE } from '../../support/servers/redis-replicas.js';
import { RedisSentinel } from '../../support/servers/redis-sentinel.js';

const INSTANCES = 3;
const CALLS_OF_EACH = 12;
/** Longer than a turn, so that each release ends one. */
const WORK_MS = 40;

let cluster: RedisCluster;
let sentinel: RedisSentinel;
let hosted: RedisReplicas;
let database: PostgresServer;

beforeAll(async () => {
  [cluster, sentinel, hosted, database] = await Promise.all([
    // On a busy machine, a short timeout would start a failover.
    RedisCluster.start({ replicas: true, args: [...SYNC_AT_ONCE, '--cluster-node-timeout', '20000'] }),
    RedisSentinel.start(),
    RedisReplicas.start(),
    PostgresServer.start(),
  ]);
  await sentinel.waitForReplication();
});
afterAll(() => Promise.all([cluster, sentinel, hosted, database].map((servers) => servers?.stop())));

async function startInstance(replicas: number): Promise<LockManager> {
  const client = new Cluster(cluster.addresses);
  onTestFinished(() => client.disconnect());
  const module = DistributedLockModule.forRoot({
    namespace: `replicas${replicas}`,
    nodes: [client, sentinel.options, hosted.url],
    replicas,
    quarantine: 0,
    nodeTimeout: '2s',
    fallback: postgres(database.url),
  });
  const app = await Test.createTestingModule({ imports: [module] }).compile();
  await app.init();
  onTestFinished(() => app.close());
  return app.get(LockManager);
}

describe('A Cluster, a Sentinel group and a hosted primary as three nodes with a fallback', () => {
  it.each([0, 1])('let instances take turns at a busy key, with `replicas: %i`', async (replicas) => {
    const instances: LockManager[] = [];
    while (instances.length < INSTANCES) instances.push(await startInstance(replicas));
    const order: number[] = [];
    const tokens: number[] = [];
    let holders = 0;
    const calls = instances.flatMap((locks, instance) =>
      Array.from({ length: CALLS_OF_EACH }, () =>
        locks.withLock('stock', { wait: '2m' }, async ({ fencingToken }) => {
          expect(++holders).toBe(1);
          order.push(instance);
          tokens.push(fencingToken);
          await sleep(WORK_MS);
          holders--;
        }),
      ),
    );
    await Promise.all(calls);

    expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
    // On a busy machine, an instance can miss some of its turns.
    const changesOfHolder = order.slice(1).filter((instance, index) => instance !== order[index]).length;
    expect(changesOfHolder).toBeGreaterThanOrEqual((calls.length * 2) / 3);
    for (const locks of instances) expect(await locks.health()).toMatchObject({ failoverState: 'REDIS' });
  });
});
