import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { fencedTransaction } from 'nestjs-fenced-lock';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { Snippets } from '../docs/snippets.js';
import { installLibraries } from './application.js';

const load = await installLibraries('versions/current');
let database: PostgresFixture;

beforeAll(async () => void (database = await PostgresFixture.start()));
afterAll(() => database.stop());

describe('The recipe for @nestjs-cls/transactional', () => {
  const application = inPlainNode<typeof import('./cls-transactional.js')>(
    new URL('./cls-transactional.ts', import.meta.url),
  );

  it('loses no update of a later holder, and refuses a stale token', async () => {
    const { blocks } = new Snippets('docs/database-libraries.md');
    const { code } = blocks.find((block) => block.code.includes('txHost'))!;
    await database.pool.query('CREATE TABLE invoices AS SELECT 1 AS id, 0 AS total');
    const result = await application('overtake', load.resolve('./package.json'), database.server.url, code);
    expect(result).toEqual([6, 'StaleTokenError']);
  });
});

describe('A database of pg-promise', () => {
  it('is refused, and gets its connection back', async () => {
    const db = load('pg-promise')()({ connectionString: database.server.url, max: 1 });
    await expect(fencedTransaction(db, { resource: 'a', token: 1 }, () => 1)).rejects.toThrow('call `claimFence`');
    expect([db.$pool.totalCount, db.$pool.idleCount]).toEqual([1, 1]);
    await db.$pool.end();
  });
});

describe('Work with `once` in a transaction of Drizzle on PGlite', () => {
  const programs = inPlainNode<typeof import('./open-transactions.js')>(
    new URL('./open-transactions.ts', import.meta.url),
  );
  beforeAll(() => programs('openDrizzleOnPglite', load.resolve('./package.json')));
  afterAll(() => programs('close'));

  it.each(['SELECT 1 / 0', 'SELECT 1'])('is saved once if `%s` follows, and errors are caught', async (statement) => {
    await programs('deliverAfterFailedCommit', statement);
    expect(await programs('readCounter')).toBe(1);
  });
});
