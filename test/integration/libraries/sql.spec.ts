import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { claimFence, fencedTransaction, fencingSchemaSql, StaleTokenError, type SqlDialect } from 'nestjs-fenced-lock';
import { INSTALL_LIMIT_MS } from '../../../scripts/conda-forge.mjs';
import { PostgresServer } from '../../support/postgres-server.js';
import { installLibraries, type Load } from './application.js';
import { testPausedHolder } from './paused-holder.js';
import { createSqlite, startMariaDb, startMysql, type Database } from './servers.js';
import { LIBRARIES, type Family, type Library } from './sql-libraries.js';
import { eventually } from '../../support/eventually.js';

const OLD = 1_795_974_096_827_585;
const NEW = OLD + 1;
const resource = 'counter';
let load: Load;

beforeAll(async () => {
  load = await installLibraries();
}, INSTALL_LIMIT_MS);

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
  const libraries = Object.entries(LIBRARIES).filter(([name]) => name !== 'Sequelize' || family !== 'sqlite');

  describe.each(libraries)('with %s', (name, open) => {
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
      await expect(guarded(OLD)).rejects.toThrow(`fencingSchemaSql(${family === 'postgres' ? '' : `'${family}'`})`);
    });

    if (family !== 'postgres' || (name !== 'TypeORM' && name !== 'driver')) {
      it('refuses a client that is no transaction', async () => {
        await expect(claimFence(library.root, { resource, token: OLD })).rejects.toThrow('without a transaction');
      });
    }

    // A connection that waits for SQLite blocks the process.
    if (family === 'sqlite') return;

    it('runs concurrent transactions one after another', async () => {
      const names = [['a', 'z'], ['z', 'b'], ['z'], ['z', 'a'], ['c', 'z']];
      await Promise.all(names.map((each) => guarded(OLD, (tx) => increment(library, tx), each)));
      expect(await total()).toBe(names.length);
    });
  });

  describe('fencedTransaction', () => {
    const fenced = (token: number, work = (tx: any): Promise<unknown> => increment(driver, tx)) =>
      fencedTransaction(driver.root, { resource, token }, work);

    it('commits concurrent work, rolls back failed work, and refuses an earlier holder', async () => {
      await Promise.all([fenced(NEW), fenced(NEW), fenced(NEW)]);
      await expect(
        fenced(NEW, (tx) => increment(driver, tx).then(() => Promise.reject(new Error('undo')))),
      ).rejects.toThrow('undo');
      await expect(fenced(OLD)).rejects.toThrow(StaleTokenError);
      expect(await total()).toBe(3);
    });

    if (family === 'sqlite') {
      it('refuses a nested call instead of waiting forever', async () => {
        await expect(fenced(OLD, () => fenced(OLD))).rejects.toThrow("can't nest");
      });

      it('replaces the synchronous transaction of Drizzle', async () => {
        const db = load('drizzle-orm/better-sqlite3').drizzle({ client: driver.root });
        await expect(claimFence(db, { resource, token: OLD })).rejects.toThrow('fencedTransaction(db.$client');
        await fencedTransaction(db.$client, { resource, token: OLD }, () => db.run('UPDATE counter SET total = 7'));
        expect(await total()).toBe(7);
      });
    }
    if (family !== 'mysql') return;

    it('repeats claims that deadlock because the first claim is rolled back', async () => {
      const waiters: Promise<unknown>[] = [];
      const waiting = async () => (await run("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'"))[0][0].Value;
      const fence = { resource: 'never claimed', token: OLD };
      const first = fencedTransaction(driver.root, fence, async () => {
        const before = Number(await waiting());
        while (waiters.length < 2) waiters.push(fencedTransaction(driver.root, fence, (tx) => increment(driver, tx)));
        await eventually(async () => expect(await waiting()).toBe(String(before + 2)), { timeoutMs: 30_000 });
        throw new Error('undo');
      });
      await expect(first).rejects.toThrow('undo');
      await Promise.all(waiters);
      expect(await total()).toBe(2);
    });

    it('fails if the server has ended the transaction early', async () => {
      await expect(fenced(OLD, (tx) => tx.query('CREATE TABLE other (id int)'))).rejects.toThrow('ended before');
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
