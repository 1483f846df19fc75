import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { transformSync } from '@swc/core';
import { compileFunction } from 'node:vm';
import { fencedTransaction, fencingSchemaSql, LockManager, StaleTokenError } from 'nestjs-fenced-lock';
import { connectPostgres } from 'nestjs-fenced-lock/postgres';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { codeBlocks } from '../docs/markdown.js';
import { Snippets } from '../docs/snippets.js';
import { installLibraries } from './application.js';
import { LIBRARIES, openPrisma8 } from './sql-libraries.js';

type Variables = Record<string, unknown>;

const load = await installLibraries();
const { text } = new Snippets('docs/database-libraries.md');
let database: PostgresFixture;

/** Returns the code blocks below a heading of the page, without their types. */
function blocksOf(heading: string): string[] {
  const [section] = text.split(`\n## ${heading}\n`)[1]!.split('\n##');
  const jsc = { parser: { syntax: 'typescript' }, target: 'es2022' } as const;
  return codeBlocks(section!, 'ts').map(({ code }) => transformSync(code, { jsc, swcrc: false }).code);
}

/** Runs a block of the page, and returns its exports. */
function run(code: string, given: Variables = {}): Promise<any> {
  const variables = { fencedTransaction, fencingSchemaSql, ...given };
  const exported = [...code.matchAll(/^export \w+ (\w+)/gm)].map(([, name]) => name);
  const body = `return (async () => { ${code.replace(/^export /gm, '')}; return { ${exported.join()} }; })()`;
  return compileFunction(body, Object.keys(variables))(...Object.values(variables));
}

async function typeOrmOptions(migration: string): Promise<Variables> {
  const columns = { id: { type: 'int', primary: true }, total: { type: 'int' } };
  const entities = [new (load('typeorm').EntitySchema)({ name: 'Invoice', tableName: 'invoices', columns })];
  const migrations = Object.values(await run(migration));
  return { type: 'postgres', url: database.server.url, entities, migrations, migrationsRun: true };
}

/** Each function runs the migration of a recipe, and returns the variables of its write. */
const RECIPES: Record<string, (migration: string, root: any) => Promise<Variables>> = {
  async TypeORM(migration, dataSource) {
    await dataSource.destroy();
    await dataSource.setOptions(await typeOrmOptions(migration)).initialize();
    return { dataSource, Invoice: 'Invoice' };
  },
  async 'Prisma 8'() {
    await database.pool.query(fencingSchemaSql());
    const { root: db, close } = await openPrisma8(load, { url: database.server.url }, ({ field, model, type }) => {
      const fields = { id: field.column(type.Int()).id(), total: field.column(type.Int()) };
      return { Invoice: model('Invoice', { fields }).sql({ table: 'invoices' }) };
    });
    return { db, close };
  },
  async Knex(migration, knex) {
    const steps = await run(migration);
    const migrationSource = { getMigrations: async () => ['1'], getMigrationName: String, getMigration: () => steps };
    await knex.migrate.latest({ migrationSource });
    return { knex };
  },
  async Drizzle(_migration, db) {
    await database.pool.query(fencingSchemaSql());
    const { pgTable, integer } = load('drizzle-orm/pg-core');
    return { db, eq: load('drizzle-orm').eq, invoices: pgTable('invoices', { id: integer(), total: integer() }) };
  },
  async Kysely(migration, db) {
    const { Migrator, sql } = load('kysely');
    const provider = { getMigrations: async () => ({ first: await run(migration, { sql }) }) };
    expect((await new Migrator({ db, provider }).migrateToLatest()).error).toBeUndefined();
    return { db };
  },
  async Sequelize(migration, sequelize) {
    await (await run(migration)).up(sequelize.getQueryInterface());
    return { sequelize, Invoice: sequelize.define('invoice', { total: 'integer' }, { timestamps: false }) };
  },
  async MikroORM(migration, em) {
    await run(migration.replace('this.addSql', 'await addSql'), { addSql: (sql: string) => em.execute(sql) });
    const properties = { id: { type: 'number', primary: true }, total: { type: 'number' } };
    const Invoice = new (load('@mikro-orm/core').EntitySchema)({ name: 'Invoice', tableName: 'invoices', properties });
    const options = { clientUrl: database.server.url, entities: [Invoice] };
    const orm = await load('@mikro-orm/postgresql').MikroORM.init(options);
    return { em: orm.em.fork(), Invoice, close: () => orm.close() };
  },
  'postgres.js': (migration, sql) => run(migration, { sql }).then(() => ({ sql })),
  'pg and other drivers': (migration, pool) => run(migration, { pool }).then(() => ({ pool })),
};

beforeAll(async () => void (database = await PostgresFixture.start()));
afterAll(() => database.stop());
beforeEach(async () => {
  await database.pool.query(`DROP SCHEMA public CASCADE; CREATE SCHEMA public;
    CREATE TABLE invoices (id int PRIMARY KEY, total int NOT NULL); INSERT INTO invoices VALUES (1, 10)`);
});

describe('The recipe in the docs', () => {
  it.each(Object.entries(RECIPES))('for %s creates the table, and refuses a late write', async (name, migrate) => {
    const library = await (LIBRARIES[name] ?? LIBRARIES['driver']!)(load, 'postgres', database.server.url);
    const blocks = blocksOf(name);
    let variables: Variables = {};
    try {
      variables = await migrate(blocks[0]!, library.root);
      const add = (token: number): Promise<unknown> =>
        run(blocks.at(-1)!, { ...variables, id: 1, amount: 5, lock: { resource: 'invoice:1', token } });
      await add(2);
      await expect(add(1)).rejects.toThrow(StaleTokenError);
      expect((await database.pool.query('SELECT total FROM invoices')).rows).toEqual([{ total: 15 }]);
    } finally {
      await Promise.all([library.close(), (variables['close'] as (() => unknown) | undefined)?.()]);
    }
  });

  it('for TypeORM works after each `dropSchema`, with locks in the same database', async () => {
    const log: string[] = [];
    const context = { ttlMs: 30_000, log: (message: string) => void log.push(message) };
    const locks = new LockManager(await connectPostgres({ connection: database.server.url, timeout: '20s' }, context));
    const options = { ...(await typeOrmOptions(blocksOf('TypeORM')[0]!)), dropSchema: true, synchronize: true };
    let lastToken = await locks.withLock('invoice:1', (lock) => lock.fencingToken);
    try {
      for (let start = 0; start < 2; start++) {
        const dataSource = await new (load('typeorm').DataSource)(options).initialize();
        try {
          await locks.withLock('invoice:1', async (lock) => {
            await fencedTransaction(dataSource, lock, (manager: any) => manager.insert('Invoice', { id: 1, total: 0 }));
            expect(lock.fencingToken).toBeGreaterThan(lastToken);
            lastToken = lock.fencingToken;
          });
          expect((await dataSource.driver.createSchemaBuilder().log()).upQueries).toEqual([]);
        } finally {
          await dataSource.destroy();
        }
      }
      expect(log).toContainEqual(expect.stringContaining('were dropped, and are created again'));
    } finally {
      await locks.shutdown();
    }
  });
});
