import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { installLatestLibraries, installLibraries } from './application.js';
import type * as Programs from './open-transactions.js';

/** These libraries say whether a transaction has ended. */
const WITH_STATE = ['the driver', 'TypeORM', 'MikroORM', 'Knex', 'Sequelize'];
/** More than a pool has connections. */
const PARALLEL_CALLS = 12;

let database: PostgresFixture;

beforeAll(async () => {
  database = await PostgresFixture.start();
  await database.pool.query('CREATE TABLE counter AS SELECT 0 AS total');
});
afterAll(() => database.stop());

const programs = inPlainNode<typeof Programs>(new URL('./open-transactions.ts', import.meta.url));

function testLibrary(versions: string, library: string, kind: Parameters<typeof Programs.open>[3]): void {
  const passesArgument = kind === 'argument';

  beforeAll(async () => {
    const load = await (versions === 'latest' ? installLatestLibraries() : installLibraries(versions));
    await programs('open', load.resolve('./package.json'), library, database.server.url, kind);
  });
  afterAll(() => programs('close'));

  it('causes a warning, which a claim prevents only without `once`', async () => {
    expect(await programs('callInTransaction', passesArgument)).toEqual({
      plain: 1,
      claim: 0,
      once: 1,
      onceWithClaim: 1,
    });
  });

  it('causes none, and loses no update, if it begins under the lock', async () => {
    await database.pool.query('UPDATE counter SET total = 0');
    expect(await programs('lockFirst', PARALLEL_CALLS)).toBe(0);
    expect((await database.pool.query('SELECT total FROM counter')).rows).toEqual([{ total: PARALLEL_CALLS }]);
  });

  if (WITH_STATE.includes(library)) {
    it('causes none if it commits before the method ends', async () => {
      expect(await programs('outliveTransaction', passesArgument)).toBe(0);
    });
  }
}

describe.each(allIfThorough(['versions/current', 'versions/previous', 'latest']))(
  'With the libraries of %s',
  (versions) => {
    const isPrevious = versions === 'versions/previous';

    describe.each([...WITH_STATE, 'Kysely', 'Drizzle', 'Prisma'])('a transaction of %s in an argument', (library) => {
      testLibrary(versions, library, 'argument');

      it('causes the same warnings if fencedTransaction has begun it', async () => {
        expect(await programs('callInGuardedTransaction')).toEqual({ plain: 1, joined: 0, onceJoined: 1 });
      });

      if (library === 'TypeORM') {
        it('causes a warning through its repository', async () => expect(await programs('passRepository')).toBe(1));
      }

      if (library === 'TypeORM' || (library === 'Knex' && !isPrevious)) {
        it('causes a warning if a method with `once` claims in its savepoint', async () => {
          expect(await programs('claimInSavepoint')).toBe(1);
        });
      }
    });

    describe('the current transaction of MikroORM', () => testLibrary(versions, 'MikroORM', 'MikroORM'));

    if (!isPrevious) {
      describe('the current transaction of @nestjs-cls/transactional', () =>
        testLibrary(versions, 'TypeORM', '@nestjs-cls/transactional'));
    }
  },
);

describe('The current transaction of typeorm-transactional', () =>
  testLibrary('application', 'TypeORM', 'typeorm-transactional'));
