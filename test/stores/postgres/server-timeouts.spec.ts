import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import type { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import { lockId } from '../../../lib/stores/postgres/sql/schema.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;

let lab: PostgresLab;
beforeAll(async () => {
  lab = await PostgresLab.start(['-c', 'synchronous_standby_names=absent', '-c', 'synchronous_commit=local']);
  await lab.rows('create table orders (id int)');
}, 120_000);
afterAll(() => lab.stop());
afterEach(() => lab.endTest());

describe('A release whose notification times out', () => {
  /** The application's commit waits for a standby, and so blocks all other notifications. Its session waits for `key`. */
  async function blockNotifications(key: string): Promise<void> {
    const application = new pg.Client(lab.server.url);
    await application.connect();
    await application.query(`select pg_advisory_lock_shared(${lockId(key).waiters})`);
    const commit = application.query('set synchronous_commit = on; insert into orders values (1); notify orders');
    const blocked = "from pg_stat_activity where wait_event = 'SyncRep'";
    lab.onEnd(async () => {
      await lab.rows(`select pg_cancel_backend(pid) ${blocked}`);
      await commit;
      await application.end();
    });
    await eventually(async () => expect(await lab.rows(`select ${blocked}`)).toHaveLength(1));
  }

  async function openWithUnrelatedLock(): Promise<PostgresStore> {
    const store = await lab.open({}, `${lab.server.url}?lock_timeout=100`);
    await store.acquire('unrelated', 'owner', TTL_MS);
    return store;
  }

  it.each([
    ['frees its key', 'plain', 0],
    ['keeps its key for `minHold`', 'kept', TTL_MS],
  ])('%s, and ends no other lock', async (_, key, keepForMs) => {
    const [store, other] = [await openWithUnrelatedLock(), await lab.open()];
    await store.acquire(key, 'owner', TTL_MS);
    await blockNotifications(key);
    expect(await store.release(key, 'owner', keepForMs)).toBe(true);
    expect(await other.acquire(key, 'next', TTL_MS)).toMatchObject({ acquired: keepForMs === 0 });
    expect(await store.renew('unrelated', 'owner', TTL_MS)).toBe(true);
  });

  it('frees the key of a reader, and ends no other lock', async () => {
    const [store, other] = [await openWithUnrelatedLock(), await lab.open()];
    await store.shared.acquire('read', 'owner', TTL_MS);
    await blockNotifications('read');
    expect(await store.shared.release('read', 'owner')).toBe(true);
    expect(await other.acquire('read', 'next', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.renew('unrelated', 'owner', TTL_MS)).toBe(true);
  });
});

it('A lock in transaction mode outlasts the `transaction_timeout` of its role, which exists since PostgreSQL 17', async () => {
  await lab.rows('create role limited login superuser');
  if ((await lab.rows("select from pg_settings where name = 'transaction_timeout'")).length > 0)
    await lab.rows("alter role limited set transaction_timeout = '1s'");
  const connection = lab.server.url.replace('postgres@', 'limited@');
  const store = await connectPostgres({ connection, mode: 'transaction', heartbeat: '10s', timeout: '20s' });
  lab.onEnd(() => store.close());
  await store.acquire('long', 'owner', TTL_MS);
  await lab.rows('select pg_sleep(1.5)');
  expect(await store.renew('long', 'owner', TTL_MS)).toBe(true);
});
