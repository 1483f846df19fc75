import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { connectPostgres } from '../support/locks/connect-stores.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { openStore } from './fixtures/open-store.js';
import { checkKeptKeys } from './fixtures/store-checks.js';

let redis: RedisServer;
let postgres: PostgresServer;
beforeAll(async () => void ([redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()])));
afterAll(() => Promise.all([redis?.stop(), postgres?.stop()]));

// The other stores have this test in their folders.
describe('`minHold` ends on time although the process that has released the key is gone,', () => {
  it.each([
    ['Redis', () => openStore({ nodes: [redis.url] })],
    ['PostgreSQL', () => openStore({ postgres: postgres.url })],
    [
      'PostgreSQL in transaction mode',
      () => connectPostgres({ connection: postgres.url, mode: 'transaction', timeout: '20s', sessionTimeout: '60s' }),
    ],
    ['Redis with a fallback', () => openStore({ nodes: [redis.url], postgres: postgres.url })],
  ])('on %s', (_name, open) => checkKeptKeys(open, randomUUID));
});
