import { describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import {
  DistributedLockModule,
  LockManager,
  type DistributedLockModuleOptions,
  type LockError,
} from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { eventually } from '../../support/eventually.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer, type RedisServerOptions } from '../../support/servers/redis-server.js';

/** No lock expires or is renewed on its own during a test, however slow the machine is. */
const TTL = '10m';
const PATIENT = { timeoutMs: 30_000, everyMs: 100 };

async function startRedis(options?: RedisServerOptions): Promise<RedisServer> {
  const server = await RedisServer.start(options);
  onTestFinished(() => server.stop());
  return server;
}

async function startInstance(options: DistributedLockModuleOptions): Promise<LockManager> {
  const imports = [DistributedLockModule.forRoot({ ...options, defaults: { ttl: TTL } })];
  const app = await NestFactory.createApplicationContext({ module: class AppModule {}, imports }, { logger: false });
  onTestFinished(() => app.close());
  return app.get(LockManager);
}

/** One instance completes work and holds a lock. After the event, a second one asks for both. */
async function observe(options: DistributedLockModuleOptions, event: () => Promise<unknown>, awaitedState?: 'up') {
  const charge = (locks: LockManager) =>
    locks.withLock('order:1', { once: 'charge', rememberFor: '1d', wait: '30s' }, () => 'charged');
  const first = await startInstance(options);
  await charge(first);
  await using earlier = await first.acquire('export', { wait: '30s' });

  await event();

  // The first instance is the one that can notice a loss.
  const { nodes } = await eventually(async () => {
    const health = await first.health();
    expect(health.nodes.map(({ state }) => state)).not.toContain('down');
    if (awaitedState) expect(health.status).toBe(awaitedState);
    return health;
  }, PATIENT);
  const second = await startInstance(options);
  if (nodes[0]!.state === 'quarantine') return second.tryAcquire('export').catch((error: LockError) => error.code);
  await using later = await eventually(() => second.tryAcquire('export'), PATIENT);
  if (later) expect(later.fencingToken).toBeGreaterThan(earlier.fencingToken);
  return { firstHolds: earlier.held, secondHolds: later !== null, isRepeated: (await charge(second)) === 'charged' };
}

const UNCHANGED = { firstHolds: true, secondHolds: false, isRepeated: false };
const PAUSED = 'LOCK_UNAVAILABLE';
const FORGOTTEN = { firstHolds: true, secondHolds: true, isRepeated: true };

describe('A restart, as docs/safety.md describes it,', () => {
  it('keeps held locks on one Redis without persistence, and repeats completed work', async () => {
    const server = await startRedis();
    const seen = await observe({ nodes: [server.url] }, () => server.restart(), 'up');
    expect(seen).toEqual({ ...UNCHANGED, isRepeated: true });
  });

  it('gives a key two holders there with `quarantine: 0`, and repeats completed work', async () => {
    const server = await startRedis();
    expect(await observe({ nodes: [server.url], quarantine: 0 }, () => server.restart())).toEqual(FORGOTTEN);
  });

  it('changes nothing on one Redis that saves each write', async () => {
    const server = await startRedis({ appendonly: true });
    expect(await observe({ nodes: [server.url] }, () => server.restart())).toEqual(UNCHANGED);
  });

  it('ends held locks on PostgreSQL, and keeps completed work', async () => {
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const seen = await observe({ store: postgres({ connection: server.url, timeout: '20s' }) }, () => server.restart());
    expect(seen).toEqual({ firstHolds: false, secondHolds: true, isRepeated: false });
  });
});

describe('Clearing a cache, as docs/redis.md describes it,', () => {
  it.each([
    { effect: 'pauses the locks in the same database', database: 0, expected: PAUSED },
    { effect: 'leaves the locks in another database', database: 1, expected: UNCHANGED },
  ])('$effect', async ({ database, expected }) => {
    const server = await startRedis();
    const clear = () => on(server, (redis) => redis.select(database).then(() => redis.flushdb()));
    expect(await observe({ nodes: [server.url], namespace: 'billing' }, clear)).toEqual(expected);
  });
});
