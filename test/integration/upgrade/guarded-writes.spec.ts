import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import pg from 'pg';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { DIRECTIONS, VERSIONS, type VersionName } from './versions.js';

const STALE = { code: 'STALE_TOKEN' };

let postgres: PostgresServer;
let redis: RedisServer;
let pool: pg.Pool;
let client: Redis;

beforeAll(async () => {
  [postgres, redis] = await Promise.all([PostgresServer.start(), RedisServer.start()]);
  pool = new pg.Pool({ connectionString: postgres.url }).on('error', () => undefined);
  client = new Redis(redis.url);
  await pool.query(VERSIONS.old.fencingSchemaSql());
});

afterAll(async () => {
  client?.disconnect();
  await pool?.end();
  await Promise.all([postgres?.stop(), redis?.stop()]);
});

describe.each(DIRECTIONS)('A rolling deploy from %s to %s refuses stale writes', (from, to) => {
  it('in PostgreSQL', async () => {
    const write = (name: VersionName, token: number): Promise<void> =>
      VERSIONS[name].fencedTransaction(pool, { resource: from, token }, async () => undefined);
    await write(from, 20);
    await expect(write(to, 19)).rejects.toMatchObject(STALE);
    await write(to, 21);
  });

  it('in Redis', async () => {
    await VERSIONS[from].fencedSet(client, from, { value: 'current', token: 20 });
    await expect(VERSIONS[to].fencedSet(client, from, { value: 'stale', token: 19 })).rejects.toMatchObject(STALE);
    expect(await VERSIONS[to].fencedGet(client, from, { token: 21 })).toBe('current');
  });
});
