import { expect, it } from '@jest/globals';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { typeErrors } from '../../docs/compiler.js';
import { applyChanges, diffWith } from '../../docs/page-diffs.js';
import { README_STEPS } from '../../docs/readme-steps.js';
import { Snippets } from '../../docs/snippets.js';
import { installLibraries } from '../application.js';
import { recipePrograms } from '../recipe-programs.js';

const load = await installLibraries();

/** The type of each main object, and the type that the work must get. */
const TYPES: readonly [db: string, tx: string][] = [
  ['typeorm.DataSource', 'typeorm.EntityManager'],
  ['typeorm.EntityManager', 'typeorm.EntityManager'],
  ['PrismaClient', "Omit<PrismaClient, '$connect'>"],
  ['PostgresClient<Contract>', 'PostgresTransactionContext<Contract>'],
  ['Knex', 'Knex.Transaction'],
  ['NodePgDatabase', 'TransactionOfDrizzle<NodePgDatabase>'],
  ['MySql2Database', 'TransactionOfDrizzle<MySql2Database>'],
  ['LibSQLDatabase', 'TransactionOfDrizzle<LibSQLDatabase>'],
  ['kysely.Kysely<{ a: { b: 1 } }>', 'kysely.Transaction<{ a: { b: 1 } }>'],
  ['sequelize.Sequelize', 'sequelize.Transaction'],
  ['mikro.EntityManager', 'mikro.EntityManager'],
  ['mikro.MikroORM', "mikro.MikroORM['em']"],
  ['postgres.Sql', 'postgres.TransactionSql'],
  ['mongoose.Connection', 'mongoose.ClientSession'],
  ['typeof mongoose', 'mongoose.ClientSession'],
  ['mysql.Pool', 'mysql.PoolConnection'],
  ['mysql.PoolConnection', 'mysql.PoolConnection'],
  ['sequelize.Transaction', 'sequelize.Transaction'],
  ['postgres.TransactionSql', 'postgres.TransactionSql'],
  ['mongoose.ClientSession', 'mongoose.ClientSession'],
  ['pg.Pool', 'pg.PoolClient'],
  ['pg.PoolClient', 'pg.PoolClient'],
  ['DatabaseSync', 'DatabaseSync'],
];

const PROGRAM = `
import type * as mikro from '@mikro-orm/postgresql';
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import type { PostgresClient, PostgresTransactionContext } from '@prisma/orm-postgres/runtime';
import type { LibSQLDatabase } from 'drizzle-orm/libsql';
import type { MySql2Database } from 'drizzle-orm/mysql2';
import type { NodePgDatabase } from 'drizzle-orm/node-postgres';
import type { Knex } from 'knex';
import type * as kysely from 'kysely';
import type mongoose from 'mongoose';
import type * as mysql from 'mysql2/promise';
import { claimFence, fencedTransaction, type Lock } from 'nestjs-fenced-lock';
import type { DatabaseSync } from 'node:sqlite';
import type pg from 'pg';
import type postgres from 'postgres';
import type * as sequelize from 'sequelize';
import type * as typeorm from 'typeorm';

// The signatures that \`prisma generate\` writes.
interface PrismaClient {
  $connect(): Promise<void>;
  $transaction<P extends Promise<unknown>[]>(queries: [...P], options?: object): Promise<P>;
  $transaction<R>(work: (prisma: Omit<PrismaClient, '$connect'>) => Promise<R>, options?: object): Promise<R>;
}
const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] }, () => ({ models: {} }));
type Contract = typeof contract;
type TransactionOfDrizzle<Db extends { transaction: (work: any) => any }> = Parameters<Parameters<Db['transaction']>[0]>[0];
type Same<A, B> = 0 extends 1 & A ? false : [A, B] extends [B, A] ? true : false;

export const claim = (db: typeorm.DataSource, sql: postgres.TransactionSql, tx: PostgresTransactionContext<Contract>, lock: Lock) =>
  [db, db.manager, db.createQueryRunner(), sql, tx].map((each) => claimFence(each, lock));
${TYPES.map(
  ([db, tx], index) =>
    `export const call${index} = (db: ${db}, lock?: Lock): Promise<true> => fencedTransaction(db, lock, async (tx) => tx as unknown as Same<typeof tx, ${tx}>);`,
).join('\n')}
`;

const MISTAKES = `
import type * as mysql from 'mysql2/promise';
import { fencedTransaction, type Lock } from 'nestjs-fenced-lock';
import type pg from 'pg';

export const bareToken = (pool: pg.Pool, token?: number) => fencedTransaction(pool, token, (tx) => tx.query(''));
export const onMysql = (pool: mysql.Pool, token: number) => fencedTransaction(pool, token, () => 1);
export const wrongCallback = (pool: pg.Pool, lock: Lock) => fencedTransaction(pool, lock, (tx: string) => tx);
`;

it('The work of fencedTransaction gets the transaction type of each library, also in the examples of the docs, and the compiler blames the wrong argument', async () => {
  // Beside the libraries, so that the imports find them.
  const folder = await mkdtemp(join(dirname(load.resolve('./package.json')), 'types-'));
  try {
    const files = [join(folder, 'libraries.ts'), join(folder, 'mistakes.ts')];
    await writeFile(files[0]!, PROGRAM);
    await writeFile(files[1]!, MISTAKES);
    for (const page of ['README.md', 'docs/guarded-writes.md', 'docs/startup-migrations.md']) {
      const file = join(folder, `${page.replace('/', '-')}.ts`);
      await writeFile(file, new Snippets(page).claim("from 'typeorm'").code);
      files.push(file);
    }
    const guardedJob = join(folder, 'guarded-job.ts');
    await writeFile(guardedJob, README_STEPS.guardedJob);
    files.push(guardedJob);
    const checkout = join(folder, 'checkout.ts');
    const { code } = new Snippets('docs/guarded-writes.md').claim('class WalletsService');
    await writeFile(
      checkout,
      applyChanges(code, diffWith(new Snippets('docs/guarded-transactions.md').text, 'checkout')),
    );
    files.push(checkout);
    for (const { line, program } of recipePrograms()) {
      const file = join(folder, `recipe-in-line-${line}.ts`);
      await writeFile(file, program);
      files.push(file);
    }
    expect(typeErrors(files)).toEqual([
      expect.stringMatching(/mistakes.ts:6: .*Argument of type 'number \| undefined'.*ResourceAndToken/),
      expect.stringMatching(/mistakes.ts:7: .*Argument of type 'number'.*ResourceAndToken/),
      expect.stringMatching(/mistakes.ts:8: .*Argument of type '\(tx: string\)/),
    ]);
  } finally {
    await rm(folder, { recursive: true });
  }
});
