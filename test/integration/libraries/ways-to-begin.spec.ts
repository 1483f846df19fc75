import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { INSTALL_LIMIT_MS } from '../../../scripts/conda-forge.mjs';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { allIfThorough, IS_THOROUGH } from '../../support/thorough.mjs';
import { installLatestLibraries, installLibraries } from './application.js';
import { startMongoReplicaSet, startMysql, type Database } from './servers.js';
import type * as Programs from './ways-to-begin.js';
import { BEGINNINGS, WITH_CONTEXT } from './ways-to-begin.table.js';

const PARALLEL = 4;
const COUNTER = 'CREATE TABLE counter (total int); INSERT INTO counter VALUES (0)';

let postgres: PostgresFixture;
let mongo: Database;
let mysql: Database | undefined;

beforeAll(async () => {
  const load = await installLibraries('versions/current');
  [postgres, mongo] = await Promise.all([
    PostgresFixture.start(),
    startMongoReplicaSet(load, '--setParameter=enableTestCommands=1'),
  ]);
  await postgres.pool.query(`${COUNTER};
    CREATE TABLE account AS SELECT 1 AS id, 'a' AS name, 0 AS balance, 'a' AS tenant, null::json AS details;
    CREATE TABLE item AS SELECT 1 AS id, 1 AS price, false AS deleted, 1 AS account_id`);
  await postgres.pool.query('CREATE DATABASE snapshots');
  await postgres.pool.query("ALTER DATABASE snapshots SET default_transaction_isolation = 'repeatable read'");
  const admin = new (load('pg').Client)(snapshotsUrl());
  await admin.connect();
  await admin.query(COUNTER).finally(() => admin.end());
  if (!IS_THOROUGH) return;
  mysql = await startMysql();
  const connection = await load('mysql2/promise').createConnection({ uri: mysql.url, multipleStatements: true });
  await connection.query(COUNTER).finally(() => connection.end());
}, INSTALL_LIMIT_MS);
afterAll(() => Promise.all([postgres?.stop(), mongo?.stop(), mysql?.stop()]));

function snapshotsUrl(): string {
  return Object.assign(new URL(postgres.server.url), { pathname: '/snapshots' }).href;
}

describe.each(allIfThorough(['versions/current', 'versions/previous', 'latest']))(
  'With the libraries of %s',
  (versions) => {
    const programs = inPlainNode<typeof Programs>(new URL('ways-to-begin.ts', import.meta.url));
    const isPrevious = versions === 'versions/previous';
    const libraries = Object.keys(BEGINNINGS).filter((library) => !isPrevious || library !== 'Prisma 8');

    function connect(library: string, urlOf: () => string): void {
      beforeAll(async () => {
        const load = await (versions === 'latest' ? installLatestLibraries() : installLibraries(versions));
        await programs('open', load.resolve('./package.json'), library, library === 'Mongoose' ? mongo.url : urlOf());
      }, INSTALL_LIMIT_MS);
      afterAll(() => programs('close'));
    }

    describe.each(libraries)('a transaction that a provider of %s begins', (library) => {
      const forms = Object.keys(BEGINNINGS[library]!);
      connect(library, () => postgres.server.url);

      describe.each(forms)('with %s', (form) => {
        const hasContext = WITH_CONTEXT.includes(form);
        const ways: Programs.Way[] = ['argument', 'usual field', 'other field', 'variable'];

        describe.each<Programs.Way>(hasContext ? [...ways, 'async context'] : ways)(
          'and the work gets as: %s',
          (way) => {
            it('saves work with `once` after a rollback, and only once', async () => {
              expect(await programs('deliver', form, way)).toBe(1);
            });

            it('loses no update', async () => {
              expect(await programs('addInParallel', form, way, PARALLEL)).toBe(2 * PARALLEL);
            });
          },
        );

        it('keeps the key of a callback after a write, and after a read only in its async context', async () => {
          expect(await programs('readKey', form)).toEqual([hasContext, true, false]);
        });

        it.each([false, true])('commits before that of a listener (the event has it: %s)', async (isInEvent) => {
          const cannotWait = isInEvent && library === 'Mongoose' && form === 'startTransaction';
          expect(await programs('addInListener', form, isInEvent)).toBe(cannotWait ? 'LOCK_OPTIONS' : 3);
        });

        // MongoDB and Prisma 6 have no savepoints, and those of Sequelize 5 lose the async context.
        if (library !== 'Mongoose' && !(isPrevious && ['Prisma', 'Sequelize'].includes(library))) {
          it('repeats work after the rollback of its savepoint', async () => {
            expect(await programs('deliverInSavepoint', form)).toBe(1);
          });
        }

        if (library === 'MikroORM') {
          it.each([
            'nothing',
            'a property',
            'a new entity',
            'a new entity that the sender flushes',
            'a relation without an id',
            'a removal',
            'a collection',
          ] as const)('keeps the marker of a listener only if that has changed something: %s', async (change) =>
            expect(await programs('changeInListener', form, change)).toBe(change === 'nothing'),
          );
        }
      });

      // The promises of Sequelize 5 are not those of JavaScript.
      if (!isPrevious || library !== 'Sequelize') {
        it('does not hide a deadlock of its callers', async () => {
          expect(await programs('deadlock', forms[0]!)).toEqual(['deadlock', 'fulfilled']);
        });
      }

      if (library === 'Sequelize') {
        it('keeps the marker of a listener that only adds a hook for its commit', async () => {
          expect(await programs('sendAfterCommit', 'managed')).toBe(1);
        });
      }

      if (library === 'Mongoose') {
        it('counts as committed if the driver repeats its commit', async () => {
          expect(await programs('deliverWithRepeatedCommit', 'withTransaction')).toBe(1);
        });
      }
    });

    const MOCKED = {
      Prisma: '$transaction',
      'Prisma 8': 'transaction',
      Sequelize: 'transaction',
      'postgres.js': 'begin',
    };

    describe.each(Object.entries(MOCKED).filter(([library]) => libraries.includes(library)))(
      'a mock of %s',
      (library, name) => {
        describe.each(['the database', 'an empty object', 'nothing'] as const)('that passes %s', (given) => {
          connect(library, () => postgres.server.url);

          it('still runs its callback', async () => expect(await programs('useMock', name, given)).toBe('ran'));
        });
      },
    );

    describe.each(allIfThorough(['PostgreSQL', 'MySQL']))('under the snapshot of %s', (server) => {
      const supported = libraries.filter((each) => server !== 'MySQL' || !/Prisma 8|postgres|Mongoose/.test(each));

      describe.each(supported)('a callback in a transaction of %s', (library) => {
        const forms = Object.keys(BEGINNINGS[library]!).filter((form) => !WITH_CONTEXT.includes(form));
        connect(library, () => (server === 'MySQL' ? mysql!.url : snapshotsUrl()));

        it.each(forms)('with %s is refused only if it reads and writes after an earlier statement', async (form) => {
          expect([
            await programs('useSnapshot', form, 'reads and writes', true),
            await programs('useSnapshot', form, 'only reads', true),
            await programs('useSnapshot', form, 'only writes', true),
            await programs('useSnapshot', form, 'reads and writes', false),
          ]).toEqual(['refused', 'saved', 'saved', 'saved']);
        });
      });
    });
  },
);
