import { afterEach, expect, it } from '@jest/globals';
import { systemRuntime, type Runtime } from '../../lib/common/runtime.js';
import type { LockStore } from '../../lib/stores/lock-store.js';
import { connectRedis } from '../../lib/stores/redis/connect-redis.js';
import { connectPostgres } from '../support/locks/connect-stores.js';
import { PHRASES } from '../support/phrases.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';

const TTL_MS = 30_000;
const LATE_MS = 300_000;

const ends: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

async function openRedis(log: (message: string) => void, runtime: Runtime): Promise<LockStore> {
  const server = await RedisServer.start();
  ends.push(() => server.stop());
  return connectRedis({ nodes: [server.url], ttlMs: TTL_MS, log }, runtime);
}

async function openPostgres(log: (message: string) => void, runtime: Runtime): Promise<LockStore> {
  const server = await PostgresServer.start();
  ends.push(() => server.stop());
  return connectPostgres(server.url, { ttlMs: TTL_MS, log }, runtime);
}

it.each([
  ['asks Redis whether a scheduled run is done', openRedis, (store: LockStore) => store.isDone!('a', 'work')],
  ['renews a lock on PostgreSQL', openPostgres, (store: LockStore) => store.renew('a', 'x', TTL_MS)],
])('The clocks are compared when an instance %s', async (_, open, request) => {
  let lateMs = 0;
  const clock = { monotonic: () => performance.now(), wall: () => Date.now() - lateMs };
  const log: string[] = [];
  const store = await open((message) => void log.push(message), { ...systemRuntime, clock });
  ends.push(async () => store.close!());
  await store.acquire('a', 'x', TTL_MS);
  await request(store);
  expect([log, store.clockCorrection!()]).toEqual([[], 0]);
  lateMs = LATE_MS;
  await request(store);
  await request(store);
  expect(log).toEqual([expect.stringMatching(`${PHRASES.wrongClock}.* 5 min behind `)]);
  expect(Math.abs(store.clockCorrection!() - LATE_MS)).toBeLessThan(1000);
});
