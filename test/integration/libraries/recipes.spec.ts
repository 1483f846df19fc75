import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { ConflictException, Logger } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { transformSync } from '@swc/core';
import { writeFile } from 'node:fs/promises';
import { compileFunction } from 'node:vm';
import {
  DistributedLockModule,
  fencedTransaction,
  fencingSchemaSql,
  LockManager,
  LockOptionsError,
  MemoryStore,
  StaleTokenError,
} from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { codeBlocks } from '../docs/markdown.js';
import { applyChanges, diffWith } from '../docs/page-diffs.js';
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
  const columns = { id: { type: 'int', primary: true }, total: { type: 'numeric' } };
  const entities = [new (load('typeorm').EntitySchema)({ name: 'Invoice', tableName: 'invoices', columns })];
  const migrations = Object.values(await run(migration));
  return { type: 'postgres', url: database.server.url, entities, migrations, migrationsRun: true };
}

/** Each function returns the variables of a recipe's write. Only the recipe for TypeORM has a migration. */
const RECIPES: Record<string, (migration: string, root: any) => Promise<Variables>> = {
  async TypeORM(migration, dataSource) {
    await dataSource.destroy();
    await dataSource.setOptions(await typeOrmOptions(migration)).initialize();
    return { dataSource, Invoice: 'Invoice' };
  },
  async 'Prisma 8'() {
    const { root: db, close } = await openPrisma8(load, { url: database.server.url }, ({ field, model, type }) => {
      const fields = { id: field.column(type.Int()).id(), total: field.column(type.Decimal()) };
      return { Invoice: model('Invoice', { fields }).sql({ table: 'invoices' }) };
    });
    return { db, close };
  },
  Knex: async (_migration, knex) => ({ knex }),
  async Drizzle(_migration, db) {
    const { pgTable, integer, numeric } = load('drizzle-orm/pg-core');
    const { eq, sql } = load('drizzle-orm');
    return { db, eq, sql, invoices: pgTable('invoices', { id: integer(), total: numeric() }) };
  },
  Kysely: async (_migration, db) => ({ db, sql: load('kysely').sql }),
  async Sequelize(_migration, sequelize) {
    return { sequelize, Invoice: sequelize.define('invoice', { total: 'numeric' }, { timestamps: false }) };
  },
  async MikroORM() {
    const properties = { id: { type: 'number', primary: true }, total: { type: 'decimal' } };
    const Invoice = new (load('@mikro-orm/core').EntitySchema)({ name: 'Invoice', tableName: 'invoices', properties });
    const options = { clientUrl: database.server.url, entities: [Invoice] };
    const orm = await load('@mikro-orm/postgresql').MikroORM.init(options);
    return { em: orm.em.fork(), Invoice, raw: load('@mikro-orm/core').raw, close: () => orm.close() };
  },
  'postgres.js': async (_migration, sql) => ({ sql }),
  'pg and other drivers': async (_migration, pool) => ({ pool }),
};

beforeAll(async () => void (database = await PostgresFixture.start()));
afterAll(() => database.stop());
beforeEach(async () => {
  await database.pool.query(`DROP SCHEMA public CASCADE; CREATE SCHEMA public;
    CREATE TABLE invoices (id int PRIMARY KEY, total numeric(12, 2) NOT NULL); INSERT INTO invoices VALUES (1, 100)`);
});

describe('The recipe in the docs', () => {
  it.each(Object.entries(RECIPES))('for %s adds money, and refuses a late write', async (name, prepare) => {
    const library = await (LIBRARIES[name] ?? LIBRARIES['driver']!)(load, 'postgres', database.server.url);
    const blocks = blocksOf(name);
    let variables: Variables = {};
    try {
      if (name !== 'TypeORM') await database.pool.query(fencingSchemaSql());
      variables = await prepare(blocks[0]!, library.root);
      const add = (token: number): Promise<unknown> =>
        run(blocks.at(-1)!, { ...variables, id: 1, amount: 4.99, lock: { resource: 'invoice:1', token } });
      await add(2);
      await expect(add(1)).rejects.toThrow(StaleTokenError);
      expect((await database.pool.query('SELECT total FROM invoices')).rows).toEqual([{ total: '104.99' }]);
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

describe('The wallet of docs/guarded-writes.md', () => {
  const snippets = new Snippets('docs/guarded-writes.md');
  let dataSource: any;
  let WalletsService: any;

  beforeAll(async () => {
    await snippets.write();
    const { DataSource } = load('typeorm');
    jest.unstable_mockModule('typeorm', () => ({ DataSource }), { virtual: true });
    ({ WalletsService } = await snippets.claim("from 'typeorm'").load<any>());
    dataSource = await new DataSource({ type: 'postgres', url: database.server.url }).initialize();
  });
  afterAll(() => Promise.all([dataSource.destroy(), snippets.remove()]));

  const createTables = (id: string, money: string) =>
    database.pool.query(`${fencingSchemaSql()}; CREATE TABLE entries (wallet ${id}, amount ${money})`);
  const balance = async () => (await database.pool.query('SELECT sum(amount) FROM entries')).rows[0].sum;

  it.each([
    ['int', 'int', 1, [100, 5, -80], '25'],
    ['bigint', 'bigint', '9007199254740993', ['100', 5, '-80'], '25'],
    ['int', 'numeric(12, 2)', '7', [100, 0.1, '0.20', -80], '20.30'],
  ])('is right with an id of type %s, and money of type %s', async (idType, moneyType, id, amounts, expected) => {
    await createTables(idType, moneyType);
    const wallets = withLocks(new WalletsService(dataSource));
    await expect(wallets.add(id, -1)).rejects.toThrow(ConflictException);
    for (const amount of amounts) await wallets.add(id, amount);
    await expect(wallets.add(id, -80)).rejects.toThrow(ConflictException);
    expect(await balance()).toBe(expected);
  });

  it.each(['07', '0B5E6C1E-5D3A-4C57-9A53-0F4B8F6F1C2D'])(
    'refuses the id %s, which has several spellings',
    async (id) => {
      await expect(withLocks(new WalletsService(dataSource)).add(id, 1)).rejects.toThrow(LockOptionsError);
    },
  );

  it('pays out once if every withdrawal believes that it has the lock', async () => {
    await createTables('int', 'numeric(12, 2)');
    await withLocks(new WalletsService(dataSource)).add(1, 100);
    // Each service has its own locks in memory, as if the lock store had lost its data.
    const withdrawals = Array.from({ length: 8 }, () => withLocks(new WalletsService(dataSource)).add(1, -80));
    const results = await Promise.allSettled(withdrawals);
    expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
    expect(await balance()).toBe('20.00');
  });
});

describe('The checkout of docs/guarded-transactions.md', () => {
  const guide = new Snippets('docs/guarded-writes.md');
  let dataSource: any;
  let app: TestingModule;
  let wallets: {
    add(id: number, amount: number): Promise<void>;
    checkout(order: number, wallet: number, price: number): Promise<void>;
  };

  beforeAll(async () => {
    await guide.write();
    const example = guide.claim('class WalletsService');
    const change = diffWith(new Snippets('docs/guarded-transactions.md').text, 'checkout');
    await writeFile(example.path, applyChanges(example.code, change));
    const { DataSource } = load('typeorm');
    jest.unstable_mockModule('typeorm', () => ({ DataSource }), { virtual: true });
    const { WalletsService } = await example.load<any>();
    // With one connection, a call that waits in its transaction, or needs a second one, stops all others.
    dataSource = await new DataSource({ type: 'postgres', url: database.server.url, poolSize: 1 }).initialize();
    app = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
      providers: [WalletsService, { provide: DataSource, useValue: dataSource }],
    }).compile();
    await app.init();
    wallets = app.get(WalletsService);
  });
  afterAll(() => Promise.all([app.close(), dataSource.destroy(), guide.remove()]));
  beforeEach(async () => {
    await database.pool.query(fencingSchemaSql());
    await database.pool.query('CREATE TABLE entries (wallet int, amount numeric(12, 2))');
    await database.pool.query('CREATE TABLE paid_orders (id int PRIMARY KEY)');
    await wallets.add(1, 100);
  });

  async function saved(): Promise<unknown> {
    const sql = 'SELECT sum(amount) AS balance, (SELECT count(*)::int FROM paid_orders) AS orders FROM entries';
    return (await database.pool.query(sql)).rows[0];
  }

  it('pays as many parallel orders as the wallet covers, beside a deposit and without a warning', async () => {
    using warn = jest.spyOn(Logger.prototype, 'warn');
    const checkouts = Array.from({ length: 12 }, (_, order) => wallets.checkout(order, 1, 10));
    const results = await Promise.allSettled([...checkouts, wallets.add(1, 5)]);

    const errors = results.filter((result) => result.status === 'rejected').map(({ reason }) => reason);
    expect(errors).toEqual([expect.any(ConflictException), expect.any(ConflictException)]);
    expect(await saved()).toEqual({ balance: '5.00', orders: 10 });
    expect(warn).not.toHaveBeenCalled();
  });

  it('runs again after a rollback, and skips a repeat after the commit', async () => {
    await database.pool.query('ALTER TABLE paid_orders ADD CONSTRAINT broken CHECK (false)');
    await expect(wallets.checkout(50, 1, 10)).rejects.toThrow('broken');
    expect(await saved()).toEqual({ balance: '100.00', orders: 0 });

    await database.pool.query('ALTER TABLE paid_orders DROP CONSTRAINT broken');
    await wallets.checkout(50, 1, 10);
    await wallets.checkout(50, 1, 10);
    expect(await saved()).toEqual({ balance: '90.00', orders: 1 });
  });
});
