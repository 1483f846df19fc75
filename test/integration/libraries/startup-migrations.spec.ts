import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { DynamicModule, INestApplicationContext, Provider } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, fencingSchemaSql, LockManager } from 'nestjs-fenced-lock';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { AsyncLocalStorage } from 'node:async_hooks';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { Snippets } from '../docs/snippets.js';
import { installLibraries } from './application.js';

type Migration = (runner: { query(sql: string): Promise<unknown> }) => Promise<unknown>;

const SHORT_TTL_SECONDS = 3;

const { DataSource, MigrationExecutor } = (await installLibraries())('typeorm');
const snippets = new Snippets('docs/startup-migrations.md');
let recipe: Provider;
let database: PostgresFixture;
let redis: RedisServer;
/** The balance that each instance has read in `onModuleInit`. */
let balancesAtStart: number[];

beforeAll(async () => {
  [database, redis] = await Promise.all([PostgresFixture.start(), RedisServer.start(), snippets.write()]);
  jest.unstable_mockModule('typeorm', () => ({ DataSource, MigrationExecutor }), { virtual: true });
  recipe = (await snippets.claim('function migrate').load<{ migrations: Provider }>()).migrations;
});
afterAll(() => Promise.all([database.stop(), redis.stop(), snippets.remove()]));
beforeEach(async () => {
  balancesAtStart = [];
  await database.pool.query('DROP SCHEMA public CASCADE; CREATE SCHEMA public');
});

/** The `END` of the block must not count as the end of the guarded transaction. */
const createTables: Migration = (runner) =>
  runner.query(`${fencingSchemaSql()}; CREATE TABLE accounts (balance int);
    DO $$ BEGIN INSERT INTO accounts VALUES (1); END $$`);
const convertToCents: Migration = (runner) => runner.query('UPDATE accounts SET balance = balance * 100');

function toClass(up: Migration, index: number): unknown {
  return class {
    readonly name = `Migration${1_700_000_000_000 + index}`;
    readonly up = up;
  };
}

class AccountsService {
  async onModuleInit(): Promise<void> {
    balancesAtStart.push((await database.pool.query('SELECT balance FROM accounts')).rows[0].balance);
  }
}

async function start(
  module: DynamicModule,
  factory: 'create' | 'createApplicationContext' = 'create',
): Promise<INestApplicationContext> {
  const app = await NestFactory[factory](module, { logger: false, abortOnError: false });
  onTestFinished(() => app.close());
  return app.init();
}

/** A failed start returns no application that a test could close. */
const closingOfLocks: Provider = {
  provide: 'closing',
  inject: [LockManager],
  useFactory: (locks: LockManager) => onTestFinished(() => locks.shutdown()),
};

describe.each(['Redis', 'PostgreSQL'])('The recipe for migrations at startup, with locks in %s,', (storeName) => {
  async function createInstance(migrations: Migration[], ttl = 30): Promise<DynamicModule> {
    const { url } = database.server;
    const dataSource = new DataSource({ type: 'postgres', url, migrations: migrations.map(toClass) });
    await dataSource.initialize();
    onTestFinished(() => dataSource.destroy());
    const store = storeName === 'Redis' ? { nodes: [redis.url] } : { store: postgres(url) };
    return {
      module: class Application {},
      imports: [DistributedLockModule.forRoot({ ...store, defaults: { ttl } })],
      providers: [AccountsService, recipe, closingOfLocks, { provide: DataSource, useValue: dataSource }],
    };
  }

  async function startThree(migrations: Migration[], ttl?: number): Promise<string[]> {
    const apps = await Promise.all([1, 2, 3].map(() => createInstance(migrations, ttl)));
    return Promise.all(apps.map((app) => start(app).then(() => 'started', String)));
  }

  it('runs the migrations of each release once, before any instance starts', async () => {
    expect(await startThree([createTables])).toEqual(Array(3).fill('started'));
    expect(await startThree([createTables, convertToCents])).toEqual(Array(3).fill('started'));
    expect(balancesAtStart).toEqual([1, 1, 1, 100, 100, 100]);
  });

  it('migrates before the hooks of a worker without a server', async () => {
    await start(await createInstance([createTables]), 'createApplicationContext');
    expect(balancesAtStart).toEqual([1]);
  });

  it('saves nothing and starts no instance if a migration fails', async () => {
    await start(await createInstance([createTables]));
    // TypeORM prints each failed migration.
    const log = jest.spyOn(console, 'log').mockImplementation(() => undefined);
    onTestFinished(() => log.mockRestore());

    const results = await startThree([createTables, convertToCents, (runner) => runner.query('SELECT 1 / 0')]);
    expect(results).toEqual(Array(3).fill(expect.stringContaining('division by zero')));
    expect((await database.pool.query('SELECT balance FROM accounts')).rows).toEqual([{ balance: 1 }]);

    await startThree([createTables, convertToCents]);
    expect(balancesAtStart).toEqual([1, 100, 100, 100]);
  });

  it('lets the others wait for a migration that outlasts the ttl', async () => {
    const slow = jest.fn<Migration>((runner) => runner.query(`SELECT pg_sleep(${SHORT_TTL_SECONDS + 0.5})`));
    await startThree([createTables, slow, convertToCents], SHORT_TTL_SECONDS);
    expect(slow).toHaveBeenCalledTimes(1);
    expect(balancesAtStart).toEqual([100, 100, 100]);
  });

  it('runs a migration once even if its lock is lost', async () => {
    const running = await start(await createInstance([createTables]));
    const second = await createInstance([createTables, convertToCents]);
    const outsideOfLock = AsyncLocalStorage.snapshot();
    let secondStart: Promise<unknown> | undefined;
    const convertAndLoseLock: Migration = async (runner) => {
      await convertToCents(runner);
      expect(await running.get(LockManager).forceRelease('migrations')).toBe(true);
      secondStart = outsideOfLock(() => start(second));
      await database.waiting();
    };

    await start(await createInstance([createTables, convertAndLoseLock]));
    await secondStart;
    expect(balancesAtStart).toEqual([1, 100, 100]);
  });
});
