import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import type { Lock } from '../../lib/locks/lock.js';
import { LockManager } from '../../lib/manager/lock-manager.js';
import { blockEventLoop } from '../support/processes/block-event-loop.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { openStore } from './fixtures/open-store.js';

let redis: RedisServer;
let postgres: PostgresServer;
beforeAll(async () => void ([redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()])));
afterAll(() => Promise.all([redis?.stop(), postgres?.stop()]));

const OPTIONS = { ttl: '1s', wait: '2m', onLost: 'ignore' } as const;

describe.each([
  ['Redis', () => openStore({ nodes: [redis.url] })],
  ['PostgreSQL', () => openStore({ postgres: postgres.url })],
  ['Redis with a fallback', () => openStore({ nodes: [redis.url], postgres: postgres.url })],
])('On %s, each callback begins with a valid lock', (_name, open) => {
  async function setUp() {
    const locks = new LockManager(await open());
    onTestFinished(() => locks.shutdown());
    return { locks, losses: [] as unknown[] };
  }

  it('although the others that got their keys with it compute for longer than the ttl', async () => {
    const { locks, losses } = await setUp();
    const compute = (lock: Lock) => {
      losses.push(lock.loss);
      blockEventLoop(350);
    };
    await Promise.all(Array.from({ length: 6 }, () => locks.withLock(randomUUID(), OPTIONS, compute)));
    expect(losses).toEqual(Array(6).fill(undefined));
  });

  it('and in its turn, although the previous holder computes for longer than the ttl after its release', async () => {
    const { locks, losses } = await setUp();
    const key = randomUUID();
    // Only a process that has waited before sends a pickup with its release.
    await Promise.all([1, 2, 3].map(() => locks.withLock(key, OPTIONS, () => locks.inspect(key))));
    const first = locks.withLock(key, OPTIONS, () => locks.inspect(key)).then(() => blockEventLoop(1100));
    const order: number[] = [];
    const others = [2, 3, 4].map((number) =>
      locks.withLock(key, OPTIONS, (lock) => {
        losses.push(lock.loss);
        order.push(number);
      }),
    );
    await Promise.all([first, ...others]);
    expect([losses, order]).toEqual([Array(3).fill(undefined), [2, 3, 4]]);
  });
});
