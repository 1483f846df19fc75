import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { fencingSchemaSql } from '../../../../lib/fencing/index.js';
import { INSTALL_LIMIT_MS } from '../../../../scripts/conda-forge.mjs';
import { PostgresFixture } from '../../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../../support/processes/plain-node.js';
import { allIfThorough } from '../../../support/thorough.mjs';
import { installLatestLibraries, installLibraries } from '../application.js';
import type * as Programs from '../old-snapshots.js';
import { startMysql, type Database } from '../servers.js';

type Kind = Parameters<typeof Programs.open>[3];
type Story = Parameters<typeof Programs.callAfterRead>[0];

const ORMS = ['TypeORM', 'MikroORM', 'Knex', 'Kysely', 'Drizzle', 'Prisma', 'Sequelize'];
const TABLES = 'CREATE TABLE counter (total int); INSERT INTO counter VALUES (0)';

let postgres: PostgresFixture;
let mysql: Database;
let admin: any;

beforeAll(async () => {
  const load = await installLibraries('versions/current');
  [postgres, mysql] = await Promise.all([PostgresFixture.start(), startMysql()]);
  admin = await load('mysql2/promise').createConnection({ uri: mysql.url, multipleStatements: true });
  await Promise.all([admin.query(`${fencingSchemaSql('mysql')} ${TABLES}`), postgres.pool.query(TABLES)]);
}, INSTALL_LIMIT_MS);
afterAll(async () => {
  await admin?.end();
  await Promise.all([mysql?.stop(), postgres?.stop()]);
});

function casesOf(versions: string, server: string): [string, Kind][] {
  const cases = ORMS.flatMap((library): [string, Kind][] => [
    [library, 'argument'],
    [library, 'fencedTransaction'],
  ]);
  cases.push(['the driver', 'fencedTransaction'], ['MikroORM', 'MikroORM']);
  if (server === 'MySQL') cases.unshift(['Prisma', 'argument from a service'], ['Kysely', 'argument from a service']);
  if (server === 'PostgreSQL') {
    cases.push(
      ['the driver', 'argument'],
      ['postgres.js', 'fencedTransaction'],
      ['postgres.js', 'argument'],
      ['Drizzle', 'Drizzle on postgres.js'],
    );
  }
  if (versions === 'versions/previous') return cases;
  if (server === 'PostgreSQL') cases.push(['the driver', '@nestjs-cls/transactional with pg-promise']);
  if (server === 'PostgreSQL') cases.push(['Prisma 8', 'fencedTransaction'], ['Prisma 8', 'argument']);
  cases.push(['TypeORM', '@nestjs-cls/transactional'], ['Prisma', '@nestjs-cls/transactional with Prisma']);
  // CLS stays switched on, so no other test of Sequelize may follow.
  return [...cases, ['Sequelize', 'Sequelize with CLS']];
}

describe.each(allIfThorough(['versions/current', 'versions/previous', 'latest']))(
  'With the libraries of %s',
  (versions) => {
    describe.each(['PostgreSQL', 'MySQL'])('a locked method on %s', (server) => {
      const programs = inPlainNode<typeof Programs>(new URL('../old-snapshots.ts', import.meta.url));
      /** That is the default of MySQL. */
      const snapshot = server === 'MySQL' ? undefined : 'repeatable read';

      describe.each(casesOf(versions, server))('in a transaction of %s (%s)', (library, kind) => {
        const open = async (): Promise<void> => {
          const load = await (versions === 'latest' ? installLatestLibraries() : installLibraries(versions));
          await programs(
            'open',
            load.resolve('./package.json'),
            library,
            (server === 'MySQL' ? mysql : postgres.server).url,
            kind,
          );
        };
        const tell = async (story: Story): Promise<unknown[]> => [
          await programs('callAfterRead', { level: snapshot, ...story }),
          await programs('readCounter'),
        ];
        beforeAll(open);
        afterAll(() => programs('close'));

        // That adapter prepares its savepoints, which MySQL refuses.
        const hasSavepoints = server !== 'MySQL' || kind !== '@nestjs-cls/transactional with Prisma';
        it.each<Story['method']>([
          'increments',
          'catches its errors',
          ...(hasSavepoints ? ['increments in a savepoint' as const] : []),
        ])('is refused if it %s, because its snapshot is old', async (method) =>
          expect(await tell({ method })).toEqual(['refused', 1]),
        );

        if (library === 'Knex' && server === 'MySQL') {
          it('is refused if it reads a stream', async () => {
            expect(await tell({ method: 'reads a stream of Knex' })).toEqual(['refused', 1]);
          });

          it('leaves the error of a stream to Knex, which emits it once', async () => {
            expect(await programs('readErrorsOfStream')).toEqual(['ER_NO_SUCH_TABLE']);
          });
        }

        if (library === 'Drizzle' && server === 'MySQL' && kind === 'argument') {
          it('is refused as the first step only if the transaction has begun with a snapshot', async () => {
            expect(await programs('callFirst', false)).toBeUndefined();
            expect(await programs('callFirst', true)).toBe('LockOptionsError');
          });
        }

        it('sees the last holder under READ COMMITTED', async () => {
          expect(await tell({ method: 'increments', level: 'read committed' })).toEqual(['saved', 2]);
        });

        it('runs with `allowOldSnapshot`', async () => {
          expect(await tell({ method: 'increments', allowsOldSnapshot: true, hasRival: false })).toEqual(['saved', 1]);
        });

        it('runs if it claims, and then fails only after another holder', async () => {
          expect(await tell({ method: 'claims', hasRival: false })).toEqual(['saved', 1]);
          expect(await tell({ method: 'claims' })).toEqual(['failed', 1]);
        });

        it('runs if it leaves that transaction alone', async () => {
          expect(await tell({ method: 'sends no statement' })).toEqual(['saved', 1]);
          if (kind === 'fencedTransaction' || kind === 'Drizzle on postgres.js') return;
          expect(await tell({ method: 'has its own transaction' })).toEqual(['saved', 2]);
        });

        if (server === 'MySQL' && kind !== 'Sequelize with CLS') {
          it('has the level of its options, and otherwise that of its session', async () => {
            await admin.query("SET GLOBAL transaction_isolation = 'READ-COMMITTED'");
            await programs('close').then(open);
            const stories = [
              await tell({ method: 'increments' }),
              await tell({ method: 'increments', level: 'repeatable read' }),
            ];
            await admin.query('SET GLOBAL transaction_isolation = DEFAULT');
            expect(stories).toEqual([
              ['saved', 2],
              ['refused', 1],
            ]);
          });
        }
      });
    });
  },
);
