import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Lock, LockManager } from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { LAST_RELEASE } from '../../support/releases.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { loadVersion, today, type Version } from './deployments.js';

const PATIENT = { timeoutMs: 120_000 };
const CALLS_IN_A_BURST = 10;

let postgres: PostgresServer;
let servers: RedisServer[];
beforeAll(async () => void ([postgres, servers] = await Promise.all([PostgresServer.start(), startRedisNodes(3)])));
afterAll(() => Promise.all([postgres.stop(), stopAll(servers)]));

async function start(version: Version, proxies: readonly TcpProxy[]): Promise<LockManager> {
  const module = version.DistributedLockModule.forRoot({
    namespace: `nodes${proxies.length}`,
    nodes: proxies.map((proxy) => proxy.url()),
    quarantine: 0,
    nodeTimeout: '2s',
    defaults: { ttl: '8s' },
    fallback: version.postgres(postgres.url),
    failover: { lease: '4s', failoverAfter: '1s', returnAfter: '1s' },
  });
  const app = await Test.createTestingModule({ imports: [module] }).compile();
  await app.init();
  onTestFinished(() => app.close());
  return app.get(version.LockManager);
}

it.each([1, 3])(
  `With %i nodes and a fallback, ${LAST_RELEASE} shares a busy key through a failover and back`,
  async (count) => {
    const proxies = await Promise.all(servers.slice(0, count).map(({ port }) => TcpProxy.start(port)));
    onTestFinished(() => Promise.all(proxies.map((proxy) => proxy.close())));
    const instances: LockManager[] = [];
    for (const version of [await loadVersion(LAST_RELEASE), today, today])
      instances.push(await start(version, proxies));

    const tokens: number[] = [];
    let holders = 0;
    const work = async ({ fencingToken }: Lock): Promise<void> => {
      expect(++holders).toBe(1);
      tokens.push(fencingToken);
      await sleep(2);
      holders--;
    };
    const callOn = (locks: LockManager) =>
      Array.from({ length: CALLS_IN_A_BURST }, () => locks.withLock('stock', { wait: '2m' }, work));
    const progress = { bursts: 0, isOver: false };
    const keepBusy = async (): Promise<void> => {
      for (; !progress.isOver; progress.bursts++) await Promise.all(instances.flatMap(callOn));
    };
    const serveAllIn = async (failoverState: string): Promise<void> => {
      for (const locks of instances) {
        await eventually(async () => expect(await locks.health()).toMatchObject({ failoverState }), PATIENT);
      }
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
