import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock, LockManager } from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll, RedisServer } from '../../support/servers/redis-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { VERSIONS, type VersionName } from './versions.js';

const PATIENT = { timeoutMs: 120_000 };
const CALLS_IN_A_BURST = 10;

interface Instance {
  readonly locks: LockManager;
  stop(): Promise<void>;
}

let postgres: PostgresServer;
let servers: RedisServer[];
beforeAll(async () => void ([postgres, servers] = await Promise.all([PostgresServer.start(), startRedisNodes(3)])));
afterAll(() => Promise.all([postgres.stop(), stopAll(servers)]));

async function start(name: VersionName, namespace: string, nodes: string[]): Promise<Instance> {
  const version = VERSIONS[name];
  const module = version.DistributedLockModule.forRoot({
    namespace,
    nodes,
    quarantine: 0,
    nodeTimeout: '2s',
    defaults: { ttl: '8s' },
    fallback: version.postgres(postgres.url),
    failover: { lease: '4s', failoverAfter: '1s', returnAfter: '1s' },
  });
  const app = await Test.createTestingModule({ imports: [module] }).compile();
  await app.init();
  let stopped: Promise<void> | undefined;
  const stop = (): Promise<void> => (stopped ??= app.close());
  onTestFinished(stop);
  return { locks: app.get(version.LockManager), stop };
}

async function reach(failoverState: string, instances: readonly Instance[]): Promise<void> {
  for (const { locks } of instances) {
    await eventually(async () => expect(await locks.health()).toMatchObject({ failoverState }), PATIENT);
  }
}

it('With a fallback, a deploy and its rollback keep each lock and `minHold` through a restart of Redis', async () => {
  const redis = await RedisServer.start();
  onTestFinished(() => redis.stop());
  const keptKeys: string[] = [];
  let running = await start('old', 'restart', [redis.url]);
  for (const name of ['new', 'old'] as const) {
    const instances = [running, await start(name, 'restart', [redis.url])];
    const held: Lock[] = [];
    for (const [index, { locks }] of instances.entries()) {
      held.push(await locks.acquire(`held ${index}`));
      keptKeys.push(await locks.withLock(`kept ${name} ${index}`, { minHold: '1h' }, ({ key }) => key));
    }
    await redis.restart();
    await reach('POSTGRES', instances);
    for (const [index, lock] of held.entries()) {
      const other = instances[1 - index]!.locks;
      expect(await other.tryAcquire(lock.key)).toBeNull();
      expect(await lock.release()).toBe(true);
      expect(await other.withLock(lock.key, ({ fencingToken }) => fencingToken)).toBeGreaterThan(lock.fencingToken);
    }
    await reach('REDIS', instances);
    for (const { locks } of instances) for (const key of keptKeys) expect(await locks.tryAcquire(key)).toBeNull();
    await running.stop();
    running = instances[1]!;
  }
});

it.each([1, 3])(
  'With %i nodes and a fallback, both versions share a busy key through a failover and back',
  async (count) => {
    const proxies = await Promise.all(servers.slice(0, count).map(({ port }) => TcpProxy.start(port)));
    onTestFinished(() => Promise.all(proxies.map((proxy) => proxy.close())));
    const nodes = proxies.map((proxy) => proxy.url());
    const instances: Instance[] = [];
    for (const name of ['old', 'new', 'new'] as const) instances.push(await start(name, `nodes${count}`, nodes));

    const tokens: number[] = [];
    let holders = 0;
    const work = async ({ fencingToken }: Lock): Promise<void> => {
      expect(++holders).toBe(1);
      tokens.push(fencingToken);
      await sleep(2);
      holders--;
    };
    const callOn = ({ locks }: Instance) =>
      Array.from({ length: CALLS_IN_A_BURST }, () => locks.withLock('stock', { wait: '2m' }, work));
    const progress = { bursts: 0, isOver: false };
    const keepBusy = async (): Promise<void> => {
      for (; !progress.isOver; progress.bursts++) await Promise.all(instances.flatMap(callOn));
    };
    const serveAllIn = async (failoverState: string): Promise<void> => {
      await reach(failoverState, instances);
      const { bursts } = progress;
      await eventually(() => expect(progress.bursts).toBeGreaterThan(bursts + 1), PATIENT);
    };
    const failOverAndReturn = async (): Promise<void> => {
      await serveAllIn('REDIS');
      for (const proxy of proxies) proxy.cut();
      await serveAllIn('POSTGRES');
      await Promise.all(proxies.map((proxy) => proxy.pass()));
      await serveAllIn('REDIS');
    };
    await Promise.all([keepBusy(), failOverAndReturn().finally(() => (progress.isOver = true))]);
    expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
  },
);
