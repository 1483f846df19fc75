import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { compileFunction } from 'node:vm';
import { claimFence, fencedTransaction, fencingSchemaSql, StaleTokenError } from 'nestjs-fenced-lock';
import { schemaSql } from 'nestjs-fenced-lock/postgres';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { Snippets } from '../docs/snippets.js';
import { runCommand } from '../packed-package/run-command.js';
import { installLibraries } from './application.js';
import { LIBRARIES } from './sql-libraries.js';

const load = await installLibraries();
const libraries = dirname(load.resolve('./package.json'));
// In its own process, because a panic of the engine would let the test hang.
const prisma = inPlainNode<typeof import('./prisma-schema-engine.js')>(
  new URL('./prisma-schema-engine.ts', import.meta.url),
);
let database: PostgresFixture;

beforeAll(async () => {
  database = await PostgresFixture.start();
});
afterAll(() => database.stop());
beforeEach(async () => {
  await database.pool.query('DROP SCHEMA IF EXISTS public, "App" CASCADE; CREATE SCHEMA public; CREATE SCHEMA "App"');
});

describe('The table of the tokens in the schema of the application', () => {
  const fence = { resource: 'a', token: 2 };
  const tokens = async (schema: string): Promise<unknown[]> =>
    (await database.pool.query(`SELECT token::int FROM "${schema}".fencing_tokens`)).rows;

  it.each(['TypeORM', 'Prisma', 'Kysely', 'Sequelize', 'MikroORM'])(
    'is found by %s, unless earlier releases have used one on the search path',
    async (name) => {
      const { root, transaction, close } = await LIBRARIES[name]!(load, 'postgres', database.server.url, 'App');
      try {
        const advice = "fencingSchemaSql('postgres', { schema: 'App' })";
        await expect(fencedTransaction(root, fence, () => 1)).rejects.toThrow(advice);
        await database.pool.query(fencingSchemaSql('postgres', { schema: 'App' }));
        await fencedTransaction(root, fence, () => 1);
        await expect(transaction((tx) => claimFence(tx, { ...fence, token: 1 }))).rejects.toThrow(StaleTokenError);

        await database.pool.query(fencingSchemaSql());
        await fencedTransaction(root, { ...fence, token: 3 }, () => 1);
        expect([await tokens('App'), await tokens('public')]).toEqual([[{ token: 2 }], [{ token: 3 }]]);
      } finally {
        await close();
      }
    },
  );

  it('is found with the option `schema`, which the error advises', async () => {
    await database.pool.query(fencingSchemaSql('postgres', { schema: 'App' }));
    await expect(fencedTransaction(database.pool, fence, () => 1)).rejects.toThrow('give the option `schema`');
    await fencedTransaction(database.pool, fence, () => 1, { schema: 'App' });
    expect(await tokens('App')).toEqual([{ token: 2 }]);
  });
});

describe('A schema tool without models', () => {
  /** Returns the configuration in the docs that contains this option. */
  function documented(option: string): any {
    const { blocks } = new Snippets('docs/database-libraries.md');
    const { code } = blocks.find((block) => block.code.includes(option))!;
    return compileFunction(code.replace('export default', 'return'))();
  }

  const countTables = async (): Promise<number | null> =>
    (await database.pool.query("SELECT FROM pg_tables WHERE schemaname = 'public'")).rowCount;

  beforeEach(async () => {
    await database.pool.query(fencingSchemaSql() + schemaSql());
  });

  it('MikroORM plans nothing with the documented configuration', async () => {
    await database.pool.query(`DROP SCHEMA "App"; ${schemaSql({ namespace: 'shop' })}`);
    const plan = async (config: object): Promise<string> => {
      const options = { clientUrl: database.server.url, discovery: { warnWhenNoEntities: false }, ...config };
      const orm = await load('@mikro-orm/postgresql').MikroORM.init(options);
      return orm.schema.getUpdateSchemaSQL({ wrap: false }).finally(() => orm.close());
    };
    expect(await plan({})).toMatch(/drop table .*fencing_tokens/);
    expect(await plan(documented('skipTables'))).toBe('');
  });

  it('drizzle-kit push plans nothing with the documented configuration', async () => {
    await database.pool.query(schemaSql({ namespace: 'shop' }));
    const folder = await mkdtemp(join(libraries, 'drizzle-'));
    const push = async (config: object): Promise<unknown> => {
      const common = { dialect: 'postgresql', schema: './schema.ts', dbCredentials: { url: database.server.url } };
      await writeFile(join(folder, 'drizzle.config.json'), JSON.stringify({ ...common, ...config }));
      const program = join(libraries, 'node_modules/drizzle-kit/bin.cjs');
      return runCommand(process.execPath, [program, 'push', '--force', '--config=drizzle.config.json'], folder);
    };
    try {
      await writeFile(join(folder, 'schema.ts'), 'export {};');
      expect(await push(documented('tablesFilter'))).toContain('No changes detected');
      expect(await countTables()).toBe(11);
      await push({});
      expect(await countTables()).toBe(0);
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  it('the schema engine of Prisma plans nothing with the documented configuration', async () => {
    expect(await prisma('pushWithPrisma', database.server.url, documented('externalTables').tables.external)).toBe(0);
    expect(await prisma('pushWithPrisma', database.server.url, [])).toBe(6);
  });

  it('TypeORM and Sequelize leave the tables alone', async () => {
    const typeOrm = await LIBRARIES['TypeORM']!(load, 'postgres', database.server.url);
    const sequelize = await LIBRARIES['Sequelize']!(load, 'postgres', database.server.url);
    expect((await typeOrm.root.driver.createSchemaBuilder().log()).upQueries).toEqual([]);
    await typeOrm.root.synchronize();
    await sequelize.root.sync({ alter: true });
    await Promise.all([typeOrm.close(), sequelize.close()]);
    expect(await countTables()).toBe(6);
  });
});
