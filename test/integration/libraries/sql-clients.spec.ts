import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { PGlite } from '@electric-sql/pglite';
import { claimFence, fencedTransaction, fencingSchemaSql, LockOptionsError, StaleTokenError } from 'nestjs-fenced-lock';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { PHRASES } from '../../support/phrases.js';
import { installLibraries } from './application.js';
import { SQL_CLIENTS, type SqlLibrary } from './sql-clients.js';

const OLD = 1_795_974_096_827_585;
const NEW = OLD + 1;

const load = await installLibraries();
let database: PostgresFixture;
let resource: string;

beforeAll(async () => {
  database = await PostgresFixture.start();
});
afterAll(() => database.stop());
beforeEach(() => {
  resource = database.resource();
});

describe.each(Object.entries(SQL_CLIENTS))('A SqlClient of %s', (name, open) => {
  let library: SqlLibrary;

  beforeAll(async () => {
    library = await open(database.server.url, load);
  });
  afterAll(() => library.close());
  afterEach(async () => {
    await library.direct.query(fencingSchemaSql(), []);
  });

  const claim = (token: number): Promise<void> => library.transaction((db) => claimFence(db, { resource, token }));

  it('claimFence names a missing table in its error, and the migration creates the table', async () => {
    await library.direct.query('DROP TABLE IF EXISTS fencing_tokens', []);
    await expect(claim(OLD)).rejects.toThrow(/^The database has no table fencing_tokens.*`fencingSchemaSql\(\)`/);
    await library.direct.query(fencingSchemaSql(), []);
    await claim(OLD);
  });

  it('claimFence accepts the same and later holders, and rejects earlier ones', async () => {
    for (const token of [OLD, OLD, NEW]) await claim(token);
    await expect(claim(OLD)).rejects.toThrow(StaleTokenError);
    await claim(NEW);
  });

  // An adapter of the application doesn't show its transaction.
  if (/^(pg|PGlite|TypeORM)/.test(name)) {
    it('claimFence refuses a client without a transaction', async () => {
      await expect(claimFence(library.direct, { resource, token: NEW })).rejects.toThrow(PHRASES.noTransaction);
      await claim(OLD);
    });
  }

  it('a rollback of the transaction undoes the claim', async () => {
    const failure = new Error('no');
    const work = library.transaction(async (db) => {
      await claimFence(db, { resource, token: NEW });
      throw failure;
    });
    await expect(work).rejects.toBe(failure);
    await claim(OLD);
  });

  it('claimFence passes on other errors of the server', async () => {
    const tooLong = 'a'.repeat(3000) + Array.from({ length: 9000 }, (_, i) => (i * 7919).toString(36)).join('');
    const refusal = library.transaction((db) => claimFence(db, { resource: tooLong, token: OLD }));
    await expect(refusal).rejects.toThrow(/index row requires|Failed query: INSERT/);
    await expect(refusal).rejects.not.toThrow(LockOptionsError);
  });

  // PGlite has a single session, so it cannot run two transactions at once.
  if (name === 'PGlite') return;

  it('claimFence waits for a concurrent claim, and rejects if that claim has a later token', async () => {
    const other = await database.pool.connect();
    try {
      await other.query('BEGIN');
      await claimFence(other, { resource, token: NEW });
      const stale = claim(OLD).catch((error: unknown) => error);
      await database.waiting();
      await other.query('COMMIT');
      expect(await stale).toBeInstanceOf(StaleTokenError);
    } finally {
      other.release(true);
    }
  });
});

it('fencedTransaction takes a database of PGlite', async () => {
  const { direct, close } = await SQL_CLIENTS['PGlite']!('', load);
  await direct.query(fencingSchemaSql(), []);
  const fenced = (token: number, sql: string): Promise<unknown> =>
    fencedTransaction(direct as PGlite, { resource, token }, (tx) => tx.query(sql));
  await fenced(NEW, 'SELECT 1');
  await expect(fenced(OLD, 'SELECT 1')).rejects.toThrow(StaleTokenError);
  await expect(fenced(NEW, 'ROLLBACK')).rejects.toThrow('ended before its work did');
  await close();
});
