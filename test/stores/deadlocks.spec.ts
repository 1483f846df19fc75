import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import type { LockBusyError } from '../../lib/common/errors.js';
import { LockManager } from '../../lib/manager/lock-manager.js';
import { connectPostgres } from '../support/locks/connect-stores.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { openStore } from './fixtures/open-store.js';

let redis: RedisServer;
let postgres: PostgresServer;
beforeAll(async () => void ([redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()])));
afterAll(() => Promise.all([redis?.stop(), postgres?.stop()]));

describe('A deadlock of three instances fails exactly one call', () => {
  it.each([
    ['Redis', () => openStore({ nodes: [redis.url] })],
    ['PostgreSQL', () => openStore({ postgres: postgres.url })],
    [
      'PostgreSQL in transaction mode',
      () => connectPostgres({ connection: postgres.url, mode: 'transaction', timeout: '20s', sessionTimeout: '60s' }),
    ],
    ['Redis with a fallback', () => openStore({ nodes: [redis.url], postgres: postgres.url })],
  ])('on %s', async (_name, open) => {
    const keys = [randomUUID(), randomUUID(), randomUUID()];
    const stores = [await open(), await open(), await open()];
    const managers = stores.map((store) => new LockManager(store, { defaults: { wait: '1m' } }));
    onTestFinished(() => Promise.all(managers.map((locks) => locks.shutdown())));
    const holding = keys.map(() => Promise.withResolvers<void>());
    const calls = managers.map((locks, index) =>
      locks.withLock(keys[index]!, async () => {
        holding[index]!.resolve();
        await Promise.all(holding.map(({ promise }) => promise));
        await locks.withLock(keys[(index + 1) % keys.length]!, () => undefined);
      }),
    );
    const errors = (await Promise.allSettled(calls)).flatMap((call) =>
      call.status === 'rejected' ? [call.reason as LockBusyError] : [],
    );
    expect(errors.map(({ deadlock }) => deadlock?.map(({ key }) => key).sort())).toEqual([keys.toSorted()]);
  });
});
