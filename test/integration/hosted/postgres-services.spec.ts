import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { schemaSql, type PostgresOptions } from '../../../lib/stores/postgres/index.js';
import { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import type { TransactionStore } from '../../../lib/stores/postgres/transaction.store.js';
import { toPostgresSettings } from '../../../lib/stores/postgres/postgres.options.js';
import { clientFactory, type PgClient } from '../../../lib/stores/postgres/session/pg-client.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PgBouncer } from '../../support/servers/pgbouncer-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { forTest, openLocks, TTL_MS, type OpenLocks } from './open-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

let server: PostgresServer;
let databases = 0;
beforeAll(
  async () =>
    void (server = await PostgresServer.start({ args: ['-c', 'max_connections=20', '-c', 'max_wal_senders=0'] })),
);
afterAll(() => server?.stop());

async function sql(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client(url);
  await client.connect();
  return (await client.query(text).finally(() => client.end())).rows;
}

async function createDatabase(setup = ''): Promise<string> {
  const name = `db${++databases}`;
  await sql(server.url, `create database ${name}`);
  const url = server.url.replace(/postgres$/, name);
  await sql(url, setup);
  return url;
}

function open(
  connection: string,
  options: Partial<PostgresOptions> = {},
): Promise<OpenLocks<PostgresStore | TransactionStore>> {
  return openLocks((context) =>
    connectPostgres({ connection, timeout: '20s', sessionTimeout: '60s', ...options }, context),
  );
}

const startPool = (poolSize: number): Promise<PgBouncer> =>
  forTest(PgBouncer.start({ target: server, poolMode: 'transaction', poolSize }));

describe('A transaction pool', () => {
  it('needs one backend for a lock, its token, its mark and its history', async () => {
    const { store } = await open((await startPool(1)).url, { mode: 'transaction' });
    const { store: direct } = await open(server.url);
    const { fencingToken } = (await store.acquire('k', 'o', TTL_MS)) as { fencingToken: number };
    expect(await store.isDone('k', 'work')).toBe(false);
    const writes = [
      store.raiseFence('k', 'o', fencingToken + 5),
      store.markDone('k', 'o', 'work', TTL_MS),
      store.appendToLog('job', 'ran', TTL_MS),
    ];
    expect(await Promise.all(writes)).toEqual([true, true, undefined]);
    expect(await direct.inspect('k')).toMatchObject({ locked: true, fencingToken: fencingToken + 5, lastDone: 'work' });
    expect(await store.release('k', 'o', TTL_MS)).toBe(true);
    expect(await direct.acquire('k', 'p', TTL_MS)).toMatchObject({ acquired: false, released: true });
    expect(await sql(server.url, "select from pg_locks where locktype = 'advisory'")).toEqual([]);
  });

  it('serves more simultaneous locks than it has backends', async () => {
    const { locks } = await open((await startPool(2)).url, { mode: 'transaction' });
    const keys = [...'abcdefgh'];
    expect(
      await Promise.all(keys.map((key) => locks.withLock(key, { once: 'work', rememberFor: '1d' }, async () => key))),
    ).toEqual(keys);
  });

  it('gives the key to no waiting session while its holder commits, or after a statement has failed', async () => {
    const url = await createDatabase();
    const { store } = await open(url, { mode: 'transaction' });
    await store.acquire('k', 'o', TTL_MS);
    const waiting = sql(url, 'select pg_advisory_lock(id) from distributed_lock_fence');
    const expectWaiter = async (): Promise<void> =>
      expect(await sql(url, 'select from pg_locks where not granted')).toHaveLength(1);
    await eventually(expectWaiter);
    expect(await store.markDone('k', 'o', 'work', TTL_MS)).toBe(true);
    await sql(url, 'drop table distributed_lock_done');
    await expect(store.markDone('k', 'o', 'work', TTL_MS)).rejects.toThrow('needs this table');
    expect(await store.renew('k', 'o', TTL_MS)).toBe(true);
    await expectWaiter();
    await store.release('k', 'o');
    await waiting;
  });

  it('is refused in session mode also while it is busy', async () => {
    const { url } = await startPool(1);
    const application = new pg.Client(url);
    await application.connect();
    let isBusy = true;
    const load = (async () => {
      while (isBusy) await application.query('select pg_sleep(1.2)');
      await application.end();
    })();
    onTestFinished(() => load);
    await expect(open(url).finally(() => (isBusy = false))).rejects.toThrow('transaction-pooling proxy');
  });

  it('is accepted in session mode if SET pins the session, as with RDS Proxy', async () => {
    const createPooled = await clientFactory({ connectionString: (await startPool(1)).url });
    const pinned = (await clientFactory({ connectionString: server.url }))();
    await pinned.connect();
    onTestFinished(() => pinned.end());
    const create = (): PgClient => {
      const client = createPooled();
      const pooledQuery = client.query.bind(client);
      let isPinned = false;
      client.query = (query) =>
        (isPinned ||= query.text.startsWith('set ')) ? pinned.query(query) : pooledQuery(query);
      return client;
    };
    const settings = toPostgresSettings({ connection: server.url, timeout: '20s' });
    const { store, locks } = await openLocks(
      async (context) => new PostgresStore(create, settings, context, systemRuntime),
    );
    await store.open();
    expect(await locks.withLock('pinned', async () => 'ran')).toBe('ran');
  });
});

describe('The lock table of the server', () => {
  it('keeps room for queries when several processes take exclusive and shared locks', async () => {
    const url = await createDatabase();
    const [{ store }, { store: other }] = [await open(url), await open(url)];
    const results = await Promise.allSettled(
      Array.from({ length: 3000 }, (_, n) => [
        store.acquire(`a${n}`, 'o', TTL_MS),
        (other as PostgresStore).shared.acquire(`b${n}`, 'o', TTL_MS),
      ]).flat(),
    );
    const granted = results.filter(({ status }) => status === 'fulfilled').length;
    // 1.3 times 64 entries for each of 31 processes.
    expect(granted).toBeGreaterThanOrEqual(2579);
    expect(granted).toBeLessThan(2700);
    await expect(store.acquire('more', 'o', TTL_MS)).rejects.toThrow('raise max_locks_per_transaction');
    expect(await store.checkHealth()).toMatchObject({ status: 'down' });
    await sql(url, 'create table orders (id int primary key); insert into orders values (1)');
    expect(await store.renew('a0', 'o', TTL_MS)).toBe(true);
    await other.close();
    await eventually(async () => expect(await store.checkHealth()).toMatchObject({ status: 'up' }));
    expect(await store.acquire('more', 'o', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('A database with the default grants of Supabase', () => {
  it('gets closed tables, and a warning with a working remedy for open ones', async () => {
    const url = await createDatabase(`create role anon; create role authenticated; create role worker;
      alter default privileges grant all on tables to anon, authenticated, worker`);
    const grantees = `select distinct grantee::text from information_schema.table_privileges where table_name like 'distributed%' order by 1`;
    expect((await open(url)).logged).toEqual([]);
    expect(await sql(url, grantees)).toEqual([{ grantee: 'postgres' }, { grantee: 'worker' }]);
    await sql(url, 'grant all on all tables in schema public to anon');
    const { logged } = await open(url);
    expect(logged).toEqual([expect.stringContaining('lets anon change the tables')]);
    await sql(url, /`(.*)`/.exec(logged[0]!)![1]!);
    expect((await open(url)).logged).toEqual([]);
  });
});

describe('A role without the right to delete', () => {
  it('gets locks, and a warning with a working remedy', async () => {
    const url = await createDatabase(
      `${schemaSql()}; create role writer login; grant select, insert, update on all tables in schema public to writer`,
    );
    const asWriter = url.replace('postgres@', 'writer@');
    const { locks, logged } = await open(asWriter);
    expect(await locks.withLock('k', async () => 'ran')).toBe('ran');
    expect(logged).toEqual([expect.stringMatching(/can't delete old rows.*_fence, .*_done, .*_log /)]);
    await sql(url, /`(.*)`/.exec(logged[0]!)![1]!.replace('<its role>', 'writer'));
    expect((await open(asWriter)).logged).toEqual([]);
  });
});

describe('A server that answers, but grants no locks', () => {
  it.each([
    ['reader', 'revoke update on distributed_lock_fence from reader', 'update on distributed_lock_fence'],
    ['frozen', 'alter role frozen set default_transaction_read_only = on', 'read-only'],
    ['filtered', 'alter table distributed_lock_fence enable row level security', 'row level security'],
    ['limited', 'revoke execute on function pg_try_advisory_lock(bigint) from public', 'pg_try_advisory_lock'],
  ])('is down and named at startup for the role %s', async (role, restriction, cause) => {
    const url = await createDatabase(
      `${schemaSql()}; create role ${role} login; grant all on all tables in schema public to ${role}; ${restriction}`,
    );
    const { store, logged } = await open(url.replace('postgres@', `${role}@`));
    expect(logged).toEqual([expect.stringContaining(cause)]);
    expect(await store.checkHealth()).toMatchObject({
      status: 'down',
      nodes: [{ reason: expect.stringContaining(cause) }],
    });
    await expect(store.acquire('k', 'o', TTL_MS)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
  });
});

describe.each(['session', 'transaction'] as const)('In %s mode', (mode) => {
  it('CockroachDB is refused', async () => {
    const url = await createDatabase(`create function public.version() returns text return 'CockroachDB CCL v25.2.0'`);
    await expect(open(`${url}?options=-csearch_path%3Dpublic,pg_catalog`, { mode })).rejects.toThrow(
      'it is CockroachDB',
    );
  });

  describe.each([
    ['shows its locks', ''],
    [
      'hides new locks, like YugabyteDB',
      'create view public.pg_locks as select * from pg_catalog.pg_locks where false',
    ],
    ['lets the role read no locks', 'revoke select on pg_catalog.pg_locks from public'],
  ])('a server that %s', (_, setup) => {
    async function openAsRole(...statements: string[]): ReturnType<typeof open> {
      const role = `role${databases}`;
      const grants = `create role ${role} login; grant all on schema public to ${role}`;
      const views = `alter default privileges grant select on tables to ${role}`;
      const url = await createDatabase([grants, views, setup, ...statements].join(';'));
      return open(`${url}?user=${role}&options=-csearch_path%3Dpublic,pg_catalog`, { mode });
    }

    it('is refused if its advisory locks do nothing', async () => {
      const stubs = ['pg_try_advisory_lock', 'pg_advisory_unlock'].map(
        (name) => `create function public.${name}(bigint) returns boolean return true`,
      );
      await expect(openAsRole(...stubs)).rejects.toThrow('its advisory locks succeed without locking');
    });

    it('grants locks otherwise', async () => {
      const { locks } = await openAsRole();
      expect(await locks.withLock('k', async () => 'ran')).toBe('ran');
    });
  });

  it('the first lock succeeds after the connections were dropped during a freeze', async () => {
    const proxy = await forTest(TcpProxy.start(server.port));
    const { store, locks } = await open(`postgres://postgres@127.0.0.1:${proxy.port}/postgres`, { mode });
    for (const options of [{}, {}, { once: mode, rememberFor: '1d' }]) {
      // A lock in transaction mode can succeed while the store still reconnects. Resetting that would be an outage.
      await eventually(async () => expect((await store.checkHealth()).status).toBe('up'));
      proxy.reset();
      expect(await locks.withLock('thawed', options, async () => 'ran')).toBe('ran');
    }
  });
});
