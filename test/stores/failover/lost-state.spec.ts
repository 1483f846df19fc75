import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import type { FailoverRecord } from '../../../lib/stores/fallback-store.js';
import { schemaSql } from '../../../lib/stores/postgres/index.js';
import { eventually } from '../../support/eventually.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { PostgresLab } from '../postgres/postgres-lab.js';
import { changeTo, Instance, LEASE_MS, TTL_MS } from './instances.js';

describe('If the table with the failover state is dropped', () => {
  let lab: PostgresLab;
  let redis: RedisServer;
  let a: Instance;
  const start = (name: string): Promise<Instance> => Instance.start(lab, redis, name);
  const dropTables = (): Promise<unknown> => lab.rows('drop schema public cascade; create schema public');
  /** The first read after a drop fails, and makes the store create its tables. */
  const read = ({ coordinator }: Instance): Promise<FailoverRecord> => eventually(() => coordinator.refresh());

  beforeAll(async () => void ([lab, redis] = await Promise.all([PostgresLab.start(), RedisServer.start()])), 60_000);
  beforeEach(async () => {
    await dropTables();
    a = await start('a');
    expect(a.lease.record).toMatchObject({ state: 'REDIS', epoch: 1 });
  });
  afterEach(async () => {
    await lab.endTest();
    await eventually(async () =>
      expect(await lab.rows("select from pg_locks where locktype = 'advisory'")).toEqual([]),
    );
  });
  afterAll(() => Promise.all([lab?.stop(), redis?.stop()]));

  it.each([
    ['the store', false],
    ['a migration', true],
  ])('a key on PostgreSQL stays held when %s creates the tables for a new instance', async (key, migrates) => {
    await changeTo('POSTGRES', a);
    const token = await a.hold(key);
    const { epoch } = a.lease.record!;
    await dropTables();
    if (migrates) await lab.rows(schemaSql());

    const b = await start('b');
    [a.redis, b.redis] = ['up', 'up'];
    for (const instance of [a, b, a, b]) expect(await read(instance)).toMatchObject({ state: 'DRAINING' });
    expect(b.lease.record!.epoch).toBeGreaterThan(epoch);
    await expect(b.hold(key)).rejects.toThrow(LockUnavailableError);
    expect(await a.store.renew(key, 'owner', TTL_MS)).toBe(true);

    await a.store.release(key, 'owner');
    await changeTo('REDIS', a, b);
    expect(await b.nextToken(key)).toBeGreaterThan(token);
  });

  it('tokens rise even if no key is held, and no running instance has read the new row', async () => {
    await changeTo('POSTGRES', a);
    const token = await a.nextToken('free');
    await dropTables();
    const b = await start('b');
    await changeTo('REDIS', b);
    expect(await b.nextToken('free')).toBeGreaterThan(token);
  });

  it('an instance with a lease continues on Redis at once', async () => {
    const token = await a.nextToken('quick');
    await dropTables();
    expect(await read(a)).toMatchObject({ state: 'REDIS' });
    expect(await a.nextToken('quick')).toBeGreaterThan(token);
  });

  it('a failover waits for the locks of an instance that has not registered again', async () => {
    const frozen = await start('frozen');
    await frozen.store.acquire('frozen', 'owner', 2 * TTL_MS);
    await read(a);
    await dropTables();
    a.redis = 'down';
    const states: string[] = [];
    for (const waitMs of [0, 0, 0, LEASE_MS + 1.5 * TTL_MS, TTL_MS]) {
      a.aheadMs.monotonic += waitMs;
      states.push((await read(a)).state);
    }
    expect(states).toEqual(['DRAINING', 'DRAINING', 'DRAINING', 'DRAINING', 'POSTGRES']);
  });

  it('a running instance repairs a row that was created as for a first start', async () => {
    await changeTo('POSTGRES', a);
    const token = await a.nextToken('reset');
    const { epoch } = a.lease.record!;
    await lab.rows("update distributed_lock_failover set state = 'REDIS', epoch = 1, token_ceiling = 0");
    a.redis = 'unsure';
    expect(await read(a)).toMatchObject({ state: 'DRAINING' });
    expect(a.lease.record!.epoch).toBeGreaterThan(epoch);
    await changeTo('REDIS', a);
    expect(await a.nextToken('reset')).toBeGreaterThan(token);
  });
});
