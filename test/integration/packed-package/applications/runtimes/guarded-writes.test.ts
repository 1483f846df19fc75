/** Guarded writes with the database clients of Bun, for `bun test`. */
import { SQL } from 'bun';
import { Database } from 'bun:sqlite';
import { beforeEach, describe, expect, it } from 'bun:test';
import { claimFence, fencedTransaction, fencingSchemaSql, LockManager, MemoryStore } from 'nestjs-fenced-lock';

const EARLIER = { resource: 'wallet:1', token: 1_798_509_600_004_000 };
const LATER = { resource: 'wallet:1', token: EARLIER.token + 1 };
const INSERT = 'INSERT INTO entries VALUES (1)';

type Send = (tx: any, text: string) => unknown;

const template: Send = (tx, text) => tx(Object.defineProperty([text], 'raw', { value: [text] }));
const unsafe: Send = (tx, text) => tx.unsafe(text);
const executed: Send = (tx, text) => tx.unsafe(text).execute();

const { DATABASE_URL } = process.env;
const onPostgres = new SQL(DATABASE_URL!);
const onSqlite = new SQL('sqlite://:memory:');
const sqlite = new Database(':memory:');

/** The last value is the ways in which a client sends a statement. */
const CLIENTS: [name: string, db: any, Record<string, Send>][] = [
  ['Bun.SQL on PostgreSQL', onPostgres, { unsafe, template, executed }],
  ['Bun.SQL on SQLite', onSqlite, { unsafe, template, executed }],
  [
    'bun:sqlite',
    sqlite,
    {
      query: (tx, text) => tx.query(text).all(),
      values: (tx, text) => tx.prepare(text).values(),
      run: (tx, text) => tx.run(text),
    },
  ],
];

describe.each(CLIENTS)('%s', (_name, db, ways) => {
  const send = async (tx: unknown, text: string): Promise<any> => Object.values(ways)[0]!(tx, text);
  const countEntries = async (): Promise<number> => (await send(db, 'SELECT * FROM entries')).length;

  beforeEach(async () => {
    for (const table of ['entries', 'fencing_tokens']) await send(db, `DROP TABLE IF EXISTS ${table}`);
    await send(db, 'CREATE TABLE entries (amount int)');
    await send(db, fencingSchemaSql());
  });

  it('saves the write of the latest holder, and refuses an earlier one', async () => {
    await fencedTransaction(db, LATER, (tx) => send(tx, INSERT));
    const late = fencedTransaction(db, EARLIER, (tx) => send(tx, INSERT));
    await expect(late).rejects.toMatchObject({ code: 'STALE_TOKEN' });
    expect(await countEntries()).toBe(1);
  });

  it('rolls back if the callback throws', async () => {
    const failing = fencedTransaction(db, LATER, (tx) => send(tx, INSERT).then(() => Promise.reject(new Error('No'))));
    await expect(failing).rejects.toThrow('No');
    expect(await countEntries()).toBe(0);
  });

  it('lets parallel writes take turns, and nested ones join', async () => {
    const addIfEmpty = (): Promise<void> =>
      fencedTransaction(db, LATER, async (tx) => {
        const entries = await send(tx, 'SELECT * FROM entries');
        if (entries.length === 0) await fencedTransaction(db, LATER, (inner) => send(inner, INSERT));
      });
    await Promise.all(Array.from({ length: 8 }, addIfEmpty));
    expect(await countEntries()).toBe(1);
  });

  it('lets an awaited call with another lock join', async () => {
    const debit = (): Promise<unknown> =>
      fencedTransaction(db, { ...EARLIER, resource: 'b' }, (tx) => send(tx, INSERT));
    await fencedTransaction(db, LATER, async () => void (await debit()));
    expect(await countEntries()).toBe(1);
  });

  it('names a missing table', async () => {
    await send(db, 'DROP TABLE fencing_tokens');
    await expect(fencedTransaction(db, LATER, () => undefined)).rejects.toThrow('fencingSchemaSql');
  });

  describe.each(Object.entries(ways))('with %s', (_way, way) => {
    const attempt = async (tx: unknown, text: string): Promise<unknown> => way(tx, text);

    it('saves nothing if the callback ends the transaction and continues', async () => {
      const call = fencedTransaction(db, LATER, async (tx) => {
        for (const text of [INSERT, 'ROLLBACK', INSERT]) await attempt(tx, text).catch(() => undefined);
      });
      await expect(call).rejects.toMatchObject({ code: 'FENCED_TRANSACTION', reason: 'ended' });
      expect(await countEntries()).toBe(0);
    });

    it('refuses a statement after the callback has ended', async () => {
      const { tx } = await fencedTransaction(db, LATER, (given) => ({ tx: given }));
      await expect(attempt(tx, INSERT)).rejects.toThrow('after the end of its work');
      expect(await countEntries()).toBe(0);
    });
  });
});

describe.each(CLIENTS.slice(0, 2))('%s', (_name, sql: SQL) => {
  it('claims in a transaction of the application, and only there', async () => {
    await sql.begin((tx) => claimFence(tx, LATER));
    await expect(sql.begin((tx) => claimFence(tx, EARLIER))).rejects.toMatchObject({ code: 'STALE_TOKEN' });
    await expect(claimFence(sql, LATER)).rejects.toThrow('without a transaction');
  });

  it('keeps fragments, savepoints and arrays of queries', async () => {
    const [rows] = await fencedTransaction(sql, LATER, async (tx) => {
      await tx.savepoint((nested) => nested`SELECT missing`).catch(() => undefined);
      return fencedTransaction(tx, LATER, () => [tx`SELECT CASE WHEN true THEN 7 ${tx`END`} AS ${tx('value')}`]);
    });
    expect([...rows]).toEqual([{ value: 7 }]);
  });
});

describe('Bun.SQL on PostgreSQL', () => {
  it('reports a caught error as a rollback', async () => {
    const call = fencedTransaction(onPostgres, LATER, (tx) => tx`SELECT missing`.catch(() => undefined));
    await expect(call).rejects.toMatchObject({ code: 'FENCED_TRANSACTION', reason: 'rolled-back' });
  });

  it('ends the transaction of a holder that stands still', async () => {
    const sql = new SQL(DATABASE_URL!);
    const [isIdle, hasNextCommitted] = [Promise.withResolvers<unknown>(), Promise.withResolvers<void>()];
    const stalled = fencedTransaction(sql, { ...EARLIER, resource: 'wallet:2' }, async (tx) => {
      const [[limit]] = await tx`SHOW idle_in_transaction_session_timeout`.values();
      // The test doesn't wait for the real limit.
      await tx`SET LOCAL idle_in_transaction_session_timeout = 1`;
      isIdle.resolve(limit);
      await hasNextCommitted.promise;
    });
    expect(await isIdle.promise).toBe('30s');
    await fencedTransaction(onPostgres, { ...LATER, resource: 'wallet:2' }, () => undefined);
    hasNextCommitted.resolve();
    await expect(stalled).rejects.toThrow();
  });
});

it('fails one of two nested calls that wait for each other', async () => {
  const locks = new LockManager(new MemoryStore());
  const nest = (outer: string, inner: string): Promise<void> =>
    locks.withLock(outer, async () => {
      await Bun.sleep(10);
      await locks.withLock(inner, { wait: '1m' }, () => undefined);
    });
  const outcomes = await Promise.allSettled([nest('a', 'b'), nest('b', 'a')]);
  expect(outcomes.filter(({ status }) => status === 'rejected')).toMatchObject([
    { reason: { deadlock: { length: 2 } } },
  ]);
});

it('refuses Bun.SQL on MySQL before it connects', async () => {
  const sql = new SQL({ adapter: 'mysql', path: '/nonexistent/mysql.sock' });
  await expect(fencedTransaction(sql, LATER, () => undefined)).rejects.toThrow('mysql2');
});
