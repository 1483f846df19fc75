import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import type { LockUnavailableError } from '../../../lib/common/errors.js';
import { FenceCleanup } from '../../../lib/stores/postgres/fence-cleanup.js';
import { schemaSql } from '../../../lib/stores/postgres/index.js';
import type { TransactionStore } from '../../../lib/stores/postgres/transaction.store.js';
import { clientFactory } from '../../../lib/stores/postgres/session/pg-client.js';
import { CREATE_TABLES_LOCK } from '../../../lib/stores/postgres/sql/schema.js';
import { Session } from '../../../lib/stores/postgres/session/session.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;
const DAY_MS = 86_400_000;

describe('Completed work on Postgres', () => {
  let lab: PostgresLab;
  beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  async function openByTransaction(): Promise<TransactionStore> {
    const store = await connectPostgres({ connection: lab.server.url, mode: 'transaction', timeout: '20s' });
    lab.onEnd(() => store.close());
    return store;
  }

  /** Creates a database as an earlier version left it, and returns its URL and a function for queries to it. */
  async function earlierDatabase(name: string): Promise<[url: string, query: (sql: string) => Promise<unknown[]>]> {
    await lab.rows(`create database ${name}`);
    const url = lab.server.url.replace(/postgres$/, name);
    const { Client } = (await import('pg')).default;
    const client = new Client(url);
    await client.connect();
    lab.onEnd(() => client.end());
    await client.query(`${schemaSql()}; drop table distributed_lock_done, distributed_lock_log`);
    return [url, async (sql) => (await client.query(sql)).rows];
  }

  async function cleanUp(): Promise<void> {
    const settings = { heartbeatMs: 20_000, timeoutMs: 20_000 };
    const session = new Session((await clientFactory({ connectionString: lab.server.url }))(), settings);
    lab.onEnd(() => session.close(new Error('done'), 1000));
    await session.connect();
    await new FenceCleanup(session).run();
  }

  it('distinguishes names that a text column can not store from their escaped form', async () => {
    const store = await lab.open();
    await store.acquire('names', 'o', TTL_MS);
    expect(await store.markDone('names', 'o', 'a\u0000', DAY_MS)).toBe(true);
    expect(await store.isDone('names', 'a\u0000')).toBe(true);
    expect(await store.isDone('names', 'a\\u0000')).toBe(false);
    expect((await store.inspect('names')).lastDone).toBe('a\u0000');
  });

  it('returns the work that was marked last, also if it was marked before and is forgotten first', async () => {
    const store = await lab.open();
    await store.acquire('last', 'o', TTL_MS);
    for (const work of ['first', 'second']) await store.markDone('last', 'o', work, DAY_MS);
    await store.markDone('last', 'o', 'first', DAY_MS / 2);
    expect((await store.inspect('last')).lastDone).toBe('first');
  });

  it.each(['session', 'transaction'])(
    'does not mark work while its lock is released by force, with the mode %s',
    async (mode) => {
      const store = mode === 'session' ? await lab.open() : await openByTransaction();
      const key = `forced in ${mode}`;
      await store.acquire(key, 'o', TTL_MS);
      const admin = await lab.admin.connect();
      await admin.query('begin');
      // Like a release by force that is not committed yet.
      await admin.query('update distributed_lock_fence set kept_until = clock_timestamp() where key = $1', [key]);
      const marked = store.markDone(key, 'o', 'work', DAY_MS);
      await eventually(async () =>
        expect(await lab.rows(`select from pg_stat_activity where wait_event_type = 'Lock'`)).toHaveLength(1),
      );
      await admin.query('commit');
      admin.release();
      expect(await marked).toBe(false);
      expect(await store.isDone(key, 'work')).toBe(false);
    },
  );

  it('deletes expired logs', async () => {
    const store = await lab.open();
    await store.appendToLog('expired', 'entry', 1);
    await store.appendToLog('kept', 'entry', DAY_MS);
    await cleanUp();
    expect(await lab.rows('select name from distributed_lock_log')).toEqual([{ name: 'kept' }]);
  });

  it('deletes forgotten work, and no other', async () => {
    await lab.open();
    await lab.rows(`
      insert into distributed_lock_done (id, work, done_at, forgotten_at)
      select n % 2, n::text::bytea, clock_timestamp(), clock_timestamp() + case when n % 700 = 0 then 1 else -1 end * interval '1 hour'
      from generate_series(1, 2100) as n`);
    await cleanUp();
    const left = await lab.rows(
      `select convert_from(work, 'UTF8') as work from distributed_lock_done where id in (0, 1)`,
    );
    expect(left.map(({ work }) => work).sort()).toEqual(['1400', '2100', '700']);
  });

  it('creates its table in the database of an earlier version, next to the other tables', async () => {
    const [url, query] = await earlierDatabase('earlier');
    await query('create schema preferred');
    const searchPath = { connectionString: url, options: '-c search_path=preferred,public' };
    const store = await connectPostgres({ connection: searchPath });
    lab.onEnd(() => store.close());
    await store.acquire('k', 'o', TTL_MS);
    expect(await store.markDone('k', 'o', 'work', DAY_MS)).toBe(true);
    const tables = `select schemaname from pg_tables where tablename like 'distributed_lock_%'`;
    expect(await query(tables)).toEqual(Array(5).fill({ schemaname: 'public' }));
  });

  it('locks as before while another session keeps it from creating its table', async () => {
    const [url, query] = await earlierDatabase('blocked');
    await query(`select pg_advisory_lock(${CREATE_TABLES_LOCK})`);
    const store = await lab.open({}, url);
    expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('locks as before if its table can not be created, and says how to create it', async () => {
    const [url, query] = await earlierDatabase('unchanged');
    await query('create role clerk login');
    await query('revoke create on schema public from public'); // the default since PostgreSQL 15
    await query('grant select, insert, update, delete on all tables in schema public to clerk');
    for (const createTables of [true, false]) {
      const store = await lab.open({ createTables }, url.replace('postgres@', 'clerk@'));
      expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true });
      expect(await store.inspect('k')).toMatchObject({ locked: true, owner: 'o' });
      const calls = [() => store.markDone('k', 'o', 'work', DAY_MS), () => store.isDone('k', 'work')];
      for (const call of calls) {
        const error = await call().catch((reason: unknown) => reason as LockUnavailableError);
        expect(error).toMatchObject({
          causes: [{ permanent: true, reason: expect.stringContaining('`schemaSql()`') }],
        });
      }
      const append = () => store.appendToLog('log', 'entry', DAY_MS);
      await expect(append()).rejects.toThrow(/The history of scheduled jobs needs this table\. Run the SQL/);
      await query(schemaSql());
      await expect(store.isDone('k', 'work')).rejects.toThrow(/`grant .* on distributed_lock_done`/);
      await query('grant select, insert, update, delete on distributed_lock_done to clerk');
      expect(await store.markDone('k', 'o', 'work', DAY_MS)).toBe(true);
      expect(await store.inspect('k')).toMatchObject({ locked: true, lastDone: 'work' });
      await store.release('k', 'o');
      await query('grant select, insert, update on distributed_lock_log to clerk');
      await append();
      expect((await store.readLogs()).get('log')).toEqual(['entry']);
      await query('drop table distributed_lock_done, distributed_lock_log');
    }
  });
});
