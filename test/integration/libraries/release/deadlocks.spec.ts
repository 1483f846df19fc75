import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { fencingSchemaSql } from '../../../../lib/fencing/index.js';
import { INSTALL_LIMIT_MS } from '../../../../scripts/conda-forge.mjs';
import { inPlainNode } from '../../../support/processes/plain-node.js';
import { allIfThorough } from '../../../support/thorough.mjs';
import { installLibraries } from '../application.js';
import type * as Programs from '../open-transactions.js';
import { startMysql, type Database } from '../servers.js';

type Kind = Parameters<typeof Programs.open>[3];

const IN_ARGUMENTS = ['TypeORM', 'MikroORM', 'Knex', 'Kysely', 'Drizzle', 'Prisma'];
const SEATS = Array.from({ length: 50 }, (_, id) => `(${id})`).join(', ');

let server: Database;
let admin: any;

beforeAll(async () => {
  const load = await installLibraries('versions/current');
  server = await startMysql();
  admin = await load('mysql2/promise').createConnection({ uri: server.url, multipleStatements: true });
  await admin.query(`${fencingSchemaSql('mysql')}
    CREATE TABLE counter (total int); INSERT INTO counter VALUES (0);
    CREATE TABLE seats (id int); INSERT INTO seats VALUES ${SEATS};
    CREATE PROCEDURE give_up() ROLLBACK;
    SET GLOBAL transaction_isolation = 'READ-COMMITTED'`);
}, INSTALL_LIMIT_MS);
afterAll(async () => {
  await admin?.end();
  await server?.stop();
});

describe.each(allIfThorough(['current', 'previous']))(
  'With the %s libraries, a caught deadlock of MySQL',
  (version) => {
    const programs = inPlainNode<typeof Programs>(new URL('../open-transactions.ts', import.meta.url));
    const cases: [string, Kind][] = [
      ...IN_ARGUMENTS.map((library): [string, Kind] => [library, 'argument']),
      ['Drizzle', 'argument without a provider'],
      ['Drizzle', 'fencedTransaction'],
      ['TypeORM', 'fencedTransaction'],
      ['MikroORM', 'MikroORM'],
    ];
    if (version === 'current') {
      // After a deadlock, Sequelize 5 never returns the connection to its pool, also without a lock.
      cases.push(['Sequelize', 'argument']);
      cases.push(['TypeORM', '@nestjs-cls/transactional'], ['Prisma', '@nestjs-cls/transactional with Prisma']);
    }

    it.each(cases)('loses no work with `once`, and repeats none, in %s (%s)', async (library, kind) => {
      const load = await installLibraries(`versions/${version}`);
      await programs('open', load.resolve('./package.json'), library, server.url, kind);
      await programs('deliverAroundDeadlock', server.url).finally(() => programs('close'));
      const [rows] = await admin.query('SELECT total FROM counter');
      expect(rows[0].total).toBe(11);
    });

    it.each(cases)('is noticed like a rollback in a procedure, in %s (%s)', async (library, kind) => {
      const load = await installLibraries(`versions/${version}`);
      await programs('open', load.resolve('./package.json'), library, server.url, kind);
      await programs('deliverAfterFailedCommit', 'CALL give_up()').finally(() => programs('close'));
      const [rows] = await admin.query('SELECT total FROM counter');
      expect(rows[0].total).toBe(1);
    });
  },
);
