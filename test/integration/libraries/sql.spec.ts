import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { AsyncResource } from 'node:async_hooks';
import { inspect } from 'node:util';
import { claimFence, fencedTransaction, fencingSchemaSql, StaleTokenError, type SqlDialect } from 'nestjs-fenced-lock';
import { LIBRARIES as KNOWN_LIBRARIES } from '../../../lib/fencing/libraries/index.js';
import { PHRASES } from '../../support/phrases.js';
import { INSTALL_LIMIT_MS } from '../../../scripts/conda-forge.mjs';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { addedRoundTrips } from '../docs/round-trips.js';
import { installLibraries, type Load } from './application.js';
import { testGuardedTransaction } from './guarded-transaction.js';
import { testPausedHolder } from './paused-holder.js';
import { createSqlite, startMariaDb, startMysql, type Database } from './servers.js';
import { LIBRARIES, LIBRARY_ENDINGS, type Family, type Library } from './sql-libraries.js';
import { eventually } from '../../support/eventually.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';

const OLD = 1_795_974_096_827_585;
const NEW = OLD + 1;
const resource = 'counter';
/** Statements that the guard knows before they are sent, although they don't look like the end of a transaction. */
const HIDDEN_ENDINGS: Record<Family, string[]> = {
  postgres: [';COMMIT', 'SELECT 1; ROLLBACK; UPDATE counter SET total = 98', "PREPARE TRANSACTION 'a'"],
  mysql: [
    '/*! COMMIT */',
    ...['ANALYZE', 'OPTIMIZE', 'CHECK'].map((verb) => `${verb} TABLE counter`),
    'FLUSH STATUS',
    'GRANT SELECT ON counter TO reader',
    '# a comment\nTRUNCATE fencing_tokens',
  ],
  sqlite: ['SELECT 1; COMMIT'],
};
/** Statements of which only the server knows that they have ended a transaction. */
const UNRECOGNIZED_ENDINGS: Record<SqlDialect, string[]> = {
  postgres: [],
  mysql: ['CALL commits()', 'CALL commits_with_rows()', 'CALL commits_and_fails()'],
  // This server has no system tables for procedures. Prisma prepares each statement, which `EXECUTE IMMEDIATE` doesn't allow.
  mariadb: ['BEGIN NOT ATOMIC COMMIT; END', 'BEGIN NOT ATOMIC ANALYZE TABLE counter; END'],
  sqlite: ['INSERT OR ROLLBACK INTO fencing_tokens SELECT * FROM fencing_tokens'],
};
const PROCEDURES = {
  commits: 'COMMIT',
  commits_with_rows: 'COMMIT; SELECT 1',
  commits_and_fails: 'COMMIT; DELETE FROM missing',
  selects: 'SELECT 1',
};
let load: Load;

beforeAll(async () => {
  load = await installLibraries();
}, INSTALL_LIMIT_MS);

const emitWarning = jest.spyOn(process, 'emitWarning');
afterEach(() => {
  expect(JSON.stringify(emitWarning.mock.calls.splice(0))).not.toContain(PHRASES.unsupportedVersion);
});

async function read(library: Library, tx: unknown): Promise<number> {
  const result = await library.query(tx, 'SELECT total FROM counter');
  return Number((result.rows ?? result).flat()[0].total);
}

async function increment(library: Library, tx: unknown): Promise<void> {
  await library.query(tx, `UPDATE counter SET total = ${(await read(library, tx)) + 1}`);
}

describe.each<[SqlDialect, Family, () => Promise<Database>]>([
  ['postgres', 'postgres', () => PostgresServer.start()],
  ['mysql', 'mysql', startMysql],
  ['mariadb', 'mysql', startMariaDb],
  ['sqlite', 'sqlite', createSqlite],
])('Guarded writes on %s', (dialect, family, start) => {
  let database: Database;
  let driver: Library;
  const run = (sql: string) => driver.query(driver.root, sql);
  const total = () => read(driver, driver.root);

  beforeAll(async () => {
    database = await start();
    driver = await LIBRARIES['driver']!(load, family, database.url);
    await run('CREATE TABLE counter (total int)');
    await run('INSERT INTO counter VALUES (0)');
    if (dialect !== 'mysql') return;
    for (const [name, body] of Object.entries(PROCEDURES)) await run(`CREATE PROCEDURE ${name}() BEGIN ${body}; END`);
  }, INSTALL_LIMIT_MS);
  afterAll(async () => {
    await driver?.close();
    await database?.stop();
  });
  beforeEach(async () => {
    for (const sql of [fencingSchemaSql(dialect), 'DELETE FROM fencing_tokens', 'UPDATE counter SET total = 0'])
      await run(sql);
  });

  // The SQLite driver of Sequelize needs a compiler, or a download from outside the registry.
  const libraries = Object.entries(LIBRARIES).filter(([name]) =>
    ['postgres.js', 'Prisma 8'].includes(name) ? family === 'postgres' : name !== 'Sequelize' || family !== 'sqlite',
  );

  // The libraries treat MariaDB as they treat MySQL.
  describe.each(libraries.filter(([name]) => IS_THOROUGH || dialect !== 'mariadb' || name === 'driver'))(
    'with %s',
    (name, open) => {
      let library: Library;
      beforeAll(async () => {
        library = await open(load, family, database.url);
      });
      afterAll(async () => void (await library?.close()));

      const guarded = (token?: number, work?: (tx: unknown) => unknown, names: string | string[] = resource) =>
        library.transaction(async (tx) => {
          if (token) await claimFence(tx, { resource: names, token });
          return await work?.(tx);
        });

      testPausedHolder(async () => ({
        read: (token) => guarded(token, (tx) => read(library, tx)),
        write: (value, token) => guarded(token, (tx) => library.query(tx, `UPDATE counter SET total = ${value}`)),
      }));

      const statements =
        (...sql: string[]) =>
        async (tx: unknown) => {
          for (const each of sql) await library.query(tx, each);
        };
      testGuardedTransaction({
        root: () => library.root,
        read: (tx) => read(library, tx),
        write: async (tx, value) => library.query(tx, `UPDATE counter SET total = ${value}`),
        total,
        unguarded: (work) => library.transaction(work),
        endings: {
          COMMIT: statements('COMMIT'),
          ROLLBACK: statements('ROLLBACK'),
          'ROLLBACK and a new transaction':
            family === 'sqlite' ? statements('ROLLBACK', 'BEGIN') : statements('ROLLBACK AND CHAIN'),
          ...(family === 'mysql' && { BEGIN: statements('BEGIN'), TRUNCATE: statements('TRUNCATE fencing_tokens') }),
          ...LIBRARY_ENDINGS[name],
        },
        fail: statements('UPDATE missing SET total = 0'),
        survivesErrors: family !== 'postgres',
      });

      const attempt = (tx: unknown, sql: string): Promise<unknown> => statements(sql)(tx).catch(() => undefined);

      it.each(HIDDEN_ENDINGS[family])('fencedTransaction refuses %j, and saves nothing', async (sql) => {
        const call = fencedTransaction(library.root, { resource, token: OLD }, async (tx) => {
          for (const each of ['UPDATE counter SET total = 1', sql, 'UPDATE counter SET total = 99'])
            await attempt(tx, each);
        });
        await expect(call).rejects.toMatchObject({ reason: 'ended' });
        expect(await total()).toBe(0);
      });

      for (const sql of UNRECOGNIZED_ENDINGS[dialect]) {
        it(`fencedTransaction runs no statement after ${sql}, also none that is already waiting`, async () => {
          const call = fencedTransaction(library.root, { resource, token: OLD }, async (tx) => {
            await Promise.all([attempt(tx, sql), attempt(tx, 'UPDATE counter SET total = 98')]);
            await attempt(tx, 'UPDATE counter SET total = 99');
          });
          // Some libraries refuse the statements themselves.
          await expect(call).rejects.toThrow(/ended before its work|was aborted|Failed query|Raw query failed/);
          expect(await total()).toBe(0);
          await fencedTransaction(library.root, { resource, token: NEW }, (tx) => increment(library, tx));
          expect(await total()).toBe(1);
        });
      }

      if (family !== 'postgres') {
        it('fencedTransaction continues after statements that could have ended it, but have not', async () => {
          await fencedTransaction(library.root, { resource, token: OLD }, async (tx) => {
            for (const sql of ['DELETE FROM missing', dialect === 'mysql' ? 'CALL selects()' : 'EXPLAIN SELECT 1']) {
              await attempt(tx, sql);
              await increment(library, tx);
            }
          });
          expect(await total()).toBe(2);
        });
      }

      if (family === 'postgres' && name !== 'postgres.js') {
        it('fencedTransaction has the error that the work has caught as its cause', async () => {
          const call = fencedTransaction(library.root, { resource, token: OLD }, async (tx) => {
            const failing = ['INSERT INTO fencing_tokens SELECT * FROM fencing_tokens', 'SELECT 1'];
            for (const sql of failing) await statements(sql)(tx).catch(() => undefined);
          });
          await expect(call).rejects.toMatchObject({ reason: 'rolled-back' });
          expect(inspect(await call.catch(({ cause }: Error) => cause))).toContain('23505');
        });
      }

      if (name !== 'driver' && name !== 'Sequelize') {
        it('fencedTransaction refuses a transaction of the application', async () => {
          const call = library.transaction((tx) => fencedTransaction(tx, { resource, token: OLD }, () => undefined));
          await expect(call).rejects.toThrow(/in a transaction.*call `claimFence`/);
        });
      }

      if (name === 'TypeORM') {
        it('fencedTransaction refuses a repository, and names what to give', async () => {
          const repository = new (load('typeorm').Repository)('Invoice', library.root.manager);
          const fence = { resource, token: OLD };
          await expect(fencedTransaction(repository, fence, () => 1)).rejects.toThrow('give the `DataSource`');
          expect(await fencedTransaction(repository.manager, fence, () => 1)).toBe(1);
        });

        it('refuses a query runner without a transaction, but not one whose transaction was begun with SQL', async () => {
          const runner = library.root.createQueryRunner();
          for (const db of [runner, runner.manager]) {
            await expect(claimFence(db, { resource, token: NEW })).rejects.toThrow(PHRASES.noTransaction);
          }
          await runner.query('BEGIN');
          await claimFence(runner, { resource, token: OLD });
          await runner.query('COMMIT');
          await runner.release();
        });
      }

      it('recognizes its objects as those of one library at most', async () => {
        const owners = (db: unknown) => KNOWN_LIBRARIES.filter((each) => each.recognizes(db)).length;
        const expected = name === 'driver' && family === 'postgres' ? 0 : 1;
        expect([owners(library.root), await library.transaction(async (tx) => owners(tx))]).toEqual([
          expected,
          expected,
        ]);
      });

      it('claims inside of the transaction, so that a rollback undoes the claim', async () => {
        await expect(guarded(NEW, () => Promise.reject(new Error('undo')))).rejects.toThrow('undo');
        await guarded(OLD);
      });

      it('keeps similar names apart, and compares tokens exactly', async () => {
        for (const [index, each] of ['a', 'A', 'á', 'a ', `'"\\ ? $1 :a`, '😀', '😁'].entries()) {
          const token = Number.MAX_SAFE_INTEGER - index;
          await guarded(token, undefined, each);
          await expect(guarded(token - 1, undefined, each)).rejects.toThrow(StaleTokenError);
        }
      });

      it('says how to create a missing table', async () => {
        await run('DROP TABLE fencing_tokens');
        await expect(guarded(OLD)).rejects.toThrow(`fencingSchemaSql(${family === 'postgres' ? '' : `'${family}')`}`);
      });

      it('refuses a client that is no transaction', async () => {
        await expect(claimFence(library.root, { resource, token: OLD })).rejects.toThrow(PHRASES.noTransaction);
      });

      if (name === 'driver' && family === 'mysql') {
        it('refuses a connection without a transaction, and raises no token', async () => {
          const connection = await library.root.getConnection();
          await expect(claimFence(connection, { resource, token: NEW })).rejects.toThrow(PHRASES.noTransaction);
          await connection.query('SET autocommit = 0');
          await claimFence(connection, { resource, token: OLD });
          await connection.query('SET autocommit = 1');
          connection.release();
        });
      }

      // A connection that waits for SQLite blocks the process.
      if (family === 'sqlite') return;

      it('runs concurrent transactions one after another', async () => {
        const names = [['a', 'z'], ['z', 'b'], ['z'], ['z', 'a'], ['c', 'z']];
        await Promise.all(names.map((each) => guarded(OLD, (tx) => increment(library, tx), each)));
        expect(await total()).toBe(names.length);
      });

      if (name !== 'driver') {
        it('fencedTransaction refuses a nested call that reaches the same database through another object', async () => {
          const fence = { resource, token: OLD };
          const call = fencedTransaction(driver.root, fence, () => fencedTransaction(library.root, fence, () => 1));
          await expect(call).rejects.toThrow(PHRASES.otherDatabaseObject);
        });
      }

      if (family !== 'mysql') return;

      it('fencedTransaction fails if the work catches a deadlock, and writes after a later holder', async () => {
        await run('CREATE TABLE IF NOT EXISTS slots (id int PRIMARY KEY, uses int)');
        await run(`REPLACE INTO slots VALUES ${Array.from({ length: 30 }, (_, id) => `(${id}, 0)`).join()}`);
        const use = (ids: string): string => `UPDATE slots SET uses = uses + 1 WHERE id ${ids}`;
        const rival = await driver.root.getConnection();
        const later = AsyncResource.bind(() =>
          fencedTransaction(driver.root, { resource, token: NEW }, (tx) => tx.query('UPDATE counter SET total = 1')),
        );
        let caught: unknown;
        const call = fencedTransaction(library.root, { resource, token: OLD }, async (tx) => {
          await library.query(tx, use('= 0'));
          // The larger transaction survives a deadlock.
          for (const sql of ['BEGIN', use('> 0')]) await rival.query(sql);
          const ended = rival.query(use('= 0')).then(() => rival.query('ROLLBACK'));
          caught = await library.query(tx, use('= 1')).catch((error: unknown) => error);
          await ended;
          await later();
          await library.query(tx, 'UPDATE counter SET total = 99');
        });
        const error = await call.finally(() => rival.release()).catch((each: unknown) => each);
        expect(inspect(error)).toMatch(/rollback has been called|deadlock/i);
        expect(inspect(caught)).toMatch(/deadlock/i);
        expect(await total()).toBe(1);
      });
    },
  );

  describe('fencedTransaction', () => {
    const fenced = (token: number, work = (tx: any): Promise<unknown> => increment(driver, tx)) =>
      fencedTransaction(driver.root, { resource, token }, work);

    if (family === 'sqlite') {
      it('refuses a prepared statement after its work, except in a later guarded transaction', async () => {
        let statement: any;
        await fenced(OLD, async (tx) => void (statement = tx.prepare('UPDATE counter SET total = total + 1')));
        expect(() => statement.run()).toThrow('after the end of its work');
        await fenced(OLD, async () => statement.run());
        expect(await total()).toBe(1);
      });

      it('refuses such a statement in each transaction that has no claim in its database', async () => {
        let statement: any;
        await fenced(OLD, async (tx) => void (statement = tx.prepare('UPDATE counter SET total = total + 1')));
        const expectRefusal = async () => expect(() => statement.run()).toThrow('after the end of its work');
        await driver.transaction(expectRefusal);

        const other = new (load('better-sqlite3'))(':memory:');
        other.exec(fencingSchemaSql('sqlite'));
        await driver.transaction(() => fencedTransaction(other, { resource, token: OLD }, expectRefusal));
        other.close();

        const rolledBack = fenced(OLD, () => (run('ROLLBACK'), expectRefusal()));
        await expect(rolledBack).rejects.toMatchObject({ reason: 'ended' });
        expect(await total()).toBe(0);
      });

      it('lets a nested call with its own transaction wait for the only connection, but not forever', async () => {
        const nested = () =>
          fencedTransaction(driver.root, { resource: 'b', token: OLD }, (tx) => increment(driver, tx), { join: false });
        let listener!: Promise<unknown>;
        await fenced(OLD, async () => void (listener = nested()));
        await listener;
        await expect(fenced(OLD, nested)).rejects.toThrow('has waited 5 s for an outer');
        expect(await total()).toBe(1);
      });

      it('replaces the synchronous transaction of Drizzle', async () => {
        const db = load('drizzle-orm/better-sqlite3').drizzle({ client: driver.root });
        await expect(claimFence(db, { resource, token: OLD })).rejects.toThrow('fencedTransaction(db,');
        await fencedTransaction(db.$client, { resource, token: OLD }, () => db.run('UPDATE counter SET total = 7'));
        const failed = fencedTransaction(db, { resource, token: OLD }, async (tx) => {
          await Promise.resolve();
          tx.run('UPDATE counter SET total = 8');
          throw new Error('undo');
        });
        await expect(failed).rejects.toThrow('undo');
        expect(await total()).toBe(7);
      });
    }
    if (family !== 'mysql') return;

    it('repeats claims that deadlock because the first claim is rolled back', async () => {
      const waiters: Promise<unknown>[] = [];
      const waiting = async () => (await run("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'"))[0][0].Value;
      const fence = { resource: 'never claimed', token: OLD };
      const startWaiter = AsyncResource.bind(() =>
        fencedTransaction(driver.root, fence, (tx) => increment(driver, tx)),
      );
      const first = fencedTransaction(driver.root, fence, async () => {
        const before = Number(await waiting());
        while (waiters.length < 2) waiters.push(startWaiter());
        await eventually(async () => expect(await waiting()).toBe(String(before + 2)), { timeoutMs: 30_000 });
        throw new Error('undo');
      });
      await expect(first).rejects.toThrow('undo');
      await Promise.all(waiters);
      expect(await total()).toBe(2);
    });

    it("takes no value for a statement in Drizzle's iterator", async () => {
      const { mysqlTable, int } = load('drizzle-orm/mysql-core');
      const { sql } = load('drizzle-orm');
      const counter = mysqlTable('counter', { total: int('total') });
      const library = await LIBRARIES['Drizzle']!(load, family, database.url);
      const rows: unknown[] = [];
      await fencedTransaction(library.root, { resource, token: OLD }, async (tx: any) => {
        const query = tx
          .select()
          .from(counter)
          .where(sql`${sql.placeholder('text')} <> ''`);
        for await (const row of query.prepare().iterator({ text: 'End of day' })) rows.push(row);
      }).finally(() => library.close());
      expect(rows).toEqual([{ total: 0 }]);
    });

    it('fails if the server has ended the transaction early', async () => {
      await expect(fenced(OLD, (tx) => tx.query('CREATE TABLE other (id int)'))).rejects.toThrow('ended before');
    });

    it('adds the documented number of statements', async () => {
      const pool = load('mysql2/promise').createPool({ uri: database.url, connectionLimit: 1 });
      const count = async () => Number((await pool.query("SHOW SESSION STATUS LIKE 'Questions'"))[0][0].Value);
      const before = await count();
      await fencedTransaction(pool, { resource, token: OLD }, () => undefined);
      // The start of the transaction, its commit, and the second count.
      expect((await count()) - before - 3).toBe(addedRoundTrips('MySQL'));
      await pool.end();
    });

    it('refuses a name that the server could cut', async () => {
      const claim = (name: string) => fencedTransaction(driver.root, { resource: name, token: OLD }, () => undefined);
      await claim('é'.repeat(1536));
      await expect(claim('é'.repeat(1537))).rejects.toThrow('at most 3072 bytes');
    });

    it.each([0, 1])('makes a claim after an outdated read fail (%i earlier claims)', async (claims) => {
      if (claims > 0) await fenced(OLD);
      const late = driver.transaction(async (tx) => {
        await read(driver, tx);
        await fenced(OLD);
        await claimFence(tx, { resource, token: NEW });
      });
      // Newer versions of MariaDB detect this themselves.
      await expect(late).rejects.toThrow(/outdated snapshot|Record has changed/);
    });
  });
});
