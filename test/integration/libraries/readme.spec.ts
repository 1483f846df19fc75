import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { compileFunction } from 'node:vm';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { ChildProcess } from '../../support/processes/child-process.js';
import { lockName } from '../../support/servers/redis-fixture.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { README_STEPS } from '../docs/readme-steps.js';
import { Snippets } from '../docs/snippets.js';
import { installLibraries } from './application.js';

const load = await installLibraries();
const snippets = new Snippets('README.md');
let database: PostgresFixture;
let redis: RedisServer;

beforeAll(async () => {
  [database, redis] = await Promise.all([PostgresFixture.start(), RedisServer.start(), snippets.write()]);
});
afterAll(() => Promise.all([database.stop(), redis.stop(), snippets.remove()]));
beforeEach(() => database.pool.query(`DROP SCHEMA public CASCADE; CREATE SCHEMA public; ${README_STEPS.tables}`));

describe('The guarded job of the README', () => {
  async function writeApplication(lockOption: string): Promise<string> {
    const path = join(dirname(snippets.paths[0]!), 'application.ts');
    const lines = [
      README_STEPS.postgresImport,
      README_STEPS.guardedJob.replace("'typeorm'", `'${pathToFileURL(load.resolve('typeorm')).href}'`),
      'export { DataSource };',
      `export const lockOptions = { ${lockOption.replace('redis://localhost:6379', redis.url)} };`,
      `export const typeOrmOptions = ${README_STEPS.typeOrmOptions};`,
    ];
    await writeFile(path, lines.join('\n'));
    return path;
  }

  async function startInstance(example: string, ...args: string[]): Promise<ChildProcess> {
    const options = { example, args, needsLoader: true, env: { DATABASE_URL: database.server.url } };
    const instance = await ChildProcess.start(new URL('readme-instance.ts', import.meta.url), options);
    onTestFinished(() => instance.kill());
    return instance;
  }

  // The lock of a frozen instance would end by itself, but only after half a minute.
  it.each([
    {
      store: 'Redis',
      option: README_STEPS.redisOption,
      endLock: () => on(redis, (client) => client.del(lockName('job:billing'))),
    },
    {
      store: 'PostgreSQL',
      option: README_STEPS.postgresOption,
      endLock: () => database.pool.query("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'"),
    },
  ])('saves nothing for a frozen holder, with locks in $store', async ({ option, endLock }) => {
    const example = await writeApplication(option);
    const frozen = await startInstance(example, '--freeze');
    expect(await frozen.next()).toBe('freezing');
    await endLock();
    const next = await startInstance(example);
    expect(await next.next()).toBe('completed');

    frozen.thaw();

    expect(await frozen.next()).toBe('StaleTokenError');
    expect((await database.pool.query('SELECT amount FROM invoices')).rows).toEqual([{ amount: '100' }]);
  });
});

describe('The README', () => {
  const { DataSource } = load('typeorm');

  async function connect(): Promise<any> {
    const readOptions = compileFunction(`return ${README_STEPS.typeOrmOptions}`, ['process']);
    const dataSource = await new DataSource(readOptions({ env: { DATABASE_URL: database.server.url } })).initialize();
    onTestFinished(() => dataSource.destroy());
    return dataSource;
  }

  async function startInstance(store: MemoryStore): Promise<() => Promise<Response>> {
    jest.unstable_mockModule('typeorm', () => ({ DataSource }), { virtual: true });
    const { TicketsController } = await snippets.claim('class TicketsController').load<{ TicketsController: Type }>();
    const module = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot({ store })],
      controllers: [TicketsController],
      providers: [{ provide: DataSource, useValue: await connect() }],
    }).compile();
    const app = module.createNestApplication({ logger: false });
    onTestFinished(() => app.close());
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    return () => fetch(`${url}/shows/7/seats`, { method: 'POST' });
  }

  it('gives parallel reservations on two instances different seats', async () => {
    const store = new MemoryStore();
    const instances = [await startInstance(store), await startInstance(store)];

    const responses = await Promise.all([...instances, ...instances].map((reserve) => reserve()));

    const bodies = await Promise.all(responses.map((response) => response.text()));
    expect(bodies.toSorted()).toEqual([1, 2, 3, 4].map((seat) => JSON.stringify([{ seat }])));
  });

  it('reserves no seat if the show stays locked', async () => {
    const store = new MemoryStore();
    const reserve = await startInstance(store);

    expect((await new LockManager(store).withLock('show:7', reserve)).status).toBe(409);
    expect((await database.pool.query('SELECT FROM seats')).rowCount).toBe(0);
  });
});
