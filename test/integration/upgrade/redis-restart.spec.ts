import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import type { Lock, LockManager } from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { loadVersion, today, type Version } from './deployments.js';

const PATIENT = { timeoutMs: 120_000 };
const ends: (() => Promise<unknown>)[] = [];
let postgres: PostgresServer;
let redis: RedisServer;

beforeAll(async () => {
  [postgres, redis] = await Promise.all([PostgresServer.start(), RedisServer.start()]);
});
afterAll(async () => {
  await Promise.all(ends.map((end) => end()));
  await Promise.all([postgres.stop(), redis.stop()]);
});

async function start(version: Version, namespace: string) {
  const options = { namespace, nodes: [redis.url], fallback: version.postgres(postgres.url) };
  const app = await Test.createTestingModule({ imports: [version.DistributedLockModule.forRoot(options)] }).compile();
  await app.init();
  let closed: Promise<void> | undefined;
  const close = () => (closed ??= app.close());
  ends.push(close);
  return { locks: app.get(version.LockManager), close };
}

const reach = (locks: LockManager, failoverState: string) =>
  eventually(async () => expect(await locks.health()).toMatchObject({ failoverState }), PATIENT);

it('With a fallback, a deploy from 0.5.0 and its rollback keep each lock and minHold through a restart of Redis', async () => {
  const released = await loadVersion('0.5.0');
  const takenKeys: string[] = [];
  const expectTaken = async (locks: LockManager) => {
    for (const key of takenKeys) expect([key, Boolean(await locks.tryAcquire(key))]).toEqual([key, false]);
  };

  async function restartBeside(step: string, instances: LockManager[]): Promise<void> {
    const held: Lock[] = [];
    for (const [index, locks] of instances.entries()) {
      held.push(await locks.acquire(`held ${index}`, { autoRenew: true }));
      await locks.withLock(`${step} ${index}`, { minHold: '1h' }, async () => undefined);
      takenKeys.push(`${step} ${index}`);
    }
    await redis.restart();
    for (const locks of instances) await reach(locks, 'POSTGRES');
    for (const locks of instances) await expectTaken(locks);
    for (const [index, lock] of held.entries()) {
      const other = instances[1 - index]!;
      expect(await other.tryAcquire(lock.key)).toBeFalsy();
      expect(await lock.release()).toBe(true);
      expect(await other.withLock(lock.key, async ({ fencingToken }) => fencingToken)).toBeGreaterThan(
        lock.fencingToken,
      );
    }
    for (const locks of instances) await reach(locks, 'BOTH');
    for (const locks of instances) await expectTaken(locks);
  }

  const [old, upgraded] = [await start(released, 'deploy'), await start(today, 'deploy')];
  await restartBeside('deploy', [old.locks, upgraded.locks]);
  await old.close();
  await reach(upgraded.locks, 'REDIS');

  const rolledBack = await start(released, 'deploy');
  await expectTaken(rolledBack.locks);
  await restartBeside('rollback', [upgraded.locks, rolledBack.locks]);
  await upgraded.close();
  await expectTaken(rolledBack.locks);
  expect(await rolledBack.locks.withLock('free', async () => 'done')).toBe('done');
});

it('With a fallback, a holder learns of a restart that an instance of 0.4.0 misses', async () => {
  await start(await loadVersion('0.4.0'), 'unnoticed');
  const { locks } = await start(today, 'unnoticed');
  const lock = await locks.acquire('export', { ttl: '1h' });
  await redis.restart();
  await eventually(() => expect(lock.signal.reason).toMatchObject({ reason: 'taken' }), PATIENT);
  expect(await locks.withLock('free', { wait: '60s' }, async () => 'done')).toBe('done');
});
