import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { PostgresFixture } from '../../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../../support/processes/plain-node.js';
import { allIfThorough } from '../../../support/thorough.mjs';
import { installLatestLibraries, installLibraries } from '../application.js';
import type * as Programs from '../open-transactions.js';

const LIBRARIES = ['the driver', 'TypeORM', 'MikroORM', 'Knex', 'Sequelize', 'Kysely', 'Drizzle', 'Prisma'];
/** Twice as many as a pool has connections. */
const PARALLEL_CALLS = 20;

let database: PostgresFixture;

beforeAll(async () => {
  database = await PostgresFixture.start();
  await database.pool.query('CREATE TABLE counter AS SELECT 0 AS total');
  await database.pool.query('CREATE TABLE seats (id int UNIQUE DEFERRABLE INITIALLY DEFERRED)');
});
afterAll(() => database.stop());

const programs = inPlainNode<typeof Programs>(new URL('../open-transactions.ts', import.meta.url));

function testLibrary(versions: string, library: string, kind: Parameters<typeof Programs.open>[3]): void {
  beforeAll(async () => {
    const load = await (versions === 'latest' ? installLatestLibraries() : installLibraries(versions));
    await programs('open', load.resolve('./package.json'), library, database.server.url, kind);
  });
  afterAll(() => programs('close'));

  it('keeps the key until the commit', async () => {
    expect(await programs('readKey')).toEqual([true, false]);
  });

  it('loses no update with more calls than connections', async () => {
    await programs('addInTransactions', PARALLEL_CALLS);
    expect(await readCounter()).toBe(2 * PARALLEL_CALLS);
  });

  it.each([false, true])('saves work with `once` after a rollback, and only once (claim: %s)', async (claims) => {
    await programs('deliver', claims);
    expect(await readCounter()).toBe(1);
  });

  it('keeps the key of a method that claims, so that a second call is no deadlock', async () => {
    await programs('claimTwice', 4);
    expect(await readCounter()).toBe(8);
  });

  it('repeats such work after a rollback that the application sends itself', async () => {
    await programs('deliverInRawSavepoint');
    expect(await readCounter()).toBe(1);
    await programs('deliverAfterFailedCommit', 'ROLLBACK');
    expect(await readCounter()).toBe(1);
  });

  if (kind === 'argument' && library !== 'the driver' && library !== 'MikroORM') {
    it('counts its kept keys for the code of its callback, also if a helper has taken them', async () => {
      expect(await programs('ownsKeptKey')).toEqual({ inside: true, outside: false });
    });
  }

  // A savepoint of Knex 2 doesn't lead to its transaction, and Prisma 6 has only those of raw statements.
  if (versions !== 'versions/previous' || !['Knex', 'Prisma'].includes(library)) {
    it('saves such work once after the rollback of a savepoint', async () => {
      await programs('deliverInSavepoints');
      expect(await readCounter()).toBe(1);
    });

    it('does not repeat such work after the rollback of a later savepoint', async () => {
      await programs('deliverBeforeSavepoint');
      expect(await readCounter()).toBe(1);
    });

    it('does not repeat such work after an error in a later savepoint', async () => {
      await programs('deliverBeforeFailedSavepoint');
      expect(await readCounter()).toBe(1);
    });

    it('repeats such work of a savepoint after a caught error outside of it', async () => {
      await programs('deliverInSavepointBeforeError');
      expect(await readCounter()).toBe(1);
    });
  }

  it('repeats such work if a caught error turns the commit into a rollback', async () => {
    await programs('deliverAfterFailedCommit', 'SELECT 1 / 0');
    expect(await readCounter()).toBe(1);
  });

  // After a failed commit, Prisma 6 can't close its pool, also without a lock.
  if (versions !== 'versions/previous' || library !== 'Prisma') {
    it('repeats such work if the commit fails', async () => {
      await programs('deliverAfterFailedCommit', 'INSERT INTO seats VALUES (1), (1)');
      expect(await readCounter()).toBe(1);
    });
  }

  it('frees the key of a method that ends or begins after the commit', async () => {
    expect(await programs('outliveTransaction')).toBe(false);
  });

  it('loses no update if it begins under the lock', async () => {
    await programs('lockFirst', PARALLEL_CALLS);
    expect(await readCounter()).toBe(PARALLEL_CALLS);
  });

  if (library === 'Kysely') {
    it('keeps the key of a call from the reader of a stream', async () => {
      expect(await programs('readKeyInStream')).toEqual([true, false]);
    });
  }

  // That package makes the data source stand for the current transaction, in which `fencedTransaction` is refused.
  if (kind !== 'typeorm-transactional') {
    it('repeats work without a committed claim whose write a worker of its caller has sent', async () => {
      await programs('deliverThroughWorker');
      expect(await readCounter()).toBe(1);
    });

    it('saves the marker of a committed claim although the caller writes in parallel', async () => {
      expect(await programs('commitBesideCaller')).toEqual([true, []]);
    });

    it('counts the commit of a locked helper for the method, but not in a listener of `emit`', async () => {
      expect(await programs('commitInside', 'a claim of another lock')).toBe(true);
      expect(await programs('commitInside', 'a claim of another lock', 'emit')).toBe(false);
    });

    it('counts a claim of its own lock for the method, also in a listener of `emit`', async () => {
      expect(await programs('commitInside', 'a claim of its lock', 'emit')).toBe(true);
    });
  }

  // Only a provider shows the commit of a further transaction.
  if (
    library !== 'the driver' &&
    !['fencedTransaction', 'argument without a provider', 'Drizzle on postgres.js'].includes(kind)
  ) {
    it('saves the marker of a method that commits a new transaction', async () => {
      await programs('deliverInNewTransaction');
      expect(await readCounter()).toBe(1);
    });

    it('counts such a commit of a listener only if the method can await it', async () => {
      expect(await programs('commitInside', 'a transaction', 'emitAsync')).toBe(true);
      expect(await programs('commitInside', 'a transaction', 'emit')).toBe(false);
    });

    it('saves no marker if that method also writes in the transaction that is rolled back', async () => {
      expect(await programs('deliverBesideNewTransaction')).toEqual([
        expect.stringContaining('`await lock.complete()`'),
      ]);
      expect(await readCounter()).toBe(1);
    });
  }
}

async function readCounter(): Promise<number> {
  return (await database.pool.query('SELECT total FROM counter')).rows[0].total;
}

describe.each(allIfThorough(['versions/current', 'versions/previous', 'latest']))(
  'With the libraries of %s',
  (versions) => {
    const further = versions === 'versions/previous' ? ['postgres.js'] : ['postgres.js', 'Prisma 8'];
    describe.each([...LIBRARIES, ...further])('a transaction of %s in an argument', (library) => {
      testLibrary(versions, library, 'argument');

      if (library === 'TypeORM') {
        it('keeps the key through its repository', async () => expect(await programs('passRepository')).toBe(true));
      }
    });

    describe.each([...LIBRARIES, ...further])('a guarded transaction of %s', (library) =>
      testLibrary(versions, library, 'fencedTransaction'),
    );

    describe('a transaction of Drizzle without a provider', () =>
      testLibrary(versions, 'Drizzle', 'argument without a provider'));

    describe('a transaction of Drizzle on postgres.js', () =>
      testLibrary(versions, 'Drizzle', 'Drizzle on postgres.js'));

    describe('the current transaction of MikroORM', () => testLibrary(versions, 'MikroORM', 'MikroORM'));

    // CLS stays switched on, so no other test of Sequelize may follow.
    describe('the current transaction of Sequelize', () => testLibrary(versions, 'Sequelize', 'Sequelize with CLS'));

    if (versions !== 'versions/previous') {
      describe('the current transaction of @nestjs-cls/transactional', () =>
        testLibrary(versions, 'TypeORM', '@nestjs-cls/transactional'));

      describe('the current transaction of @nestjs-cls/transactional with Prisma', () =>
        testLibrary(versions, 'Prisma', '@nestjs-cls/transactional with Prisma'));

      describe('the current transaction of @nestjs-cls/transactional with pg-promise', () =>
        testLibrary(versions, 'the driver', '@nestjs-cls/transactional with pg-promise'));
    }
  },
);

describe('The current transaction of typeorm-transactional', () =>
  testLibrary('application', 'TypeORM', 'typeorm-transactional'));
