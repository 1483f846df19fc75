import { expect, it } from '@jest/globals';
import { fencedTransaction, fencingSchemaSql, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { onTestFinished } from '../../support/on-test-finished.js';
import { installLibraries } from './application.js';

const load = await installLibraries();
const { DataSource } = load('typeorm');

// With SQLite, only the query runner shows a savepoint. A connection of pg would show it too.
it('Work with `once` runs again after a guarded transaction of TypeORM has rolled back its savepoint', async () => {
  const source = await new DataSource({ type: 'better-sqlite3', database: ':memory:' }).initialize();
  onTestFinished(() => source.destroy());
  await source.query(fencingSchemaSql('sqlite'));
  await source.query('CREATE TABLE deposits (amount int)');
  const locks = new LockManager(new MemoryStore());
  const deposit = (tx: any) =>
    locks.withLock('wallet', { once: 'deposit', rememberFor: '1d' }, () => tx.query('INSERT INTO deposits VALUES (5)'));
  const fence = { resource: 'order', token: 1 };

  await fencedTransaction(source, fence, async (tx: any) => {
    const undone = tx.transaction((inner: unknown) => deposit(inner).then(() => Promise.reject(new RangeError())));
    await expect(undone).rejects.toThrow(RangeError);
  });
  await fencedTransaction(source, fence, deposit);
  expect(await source.query('SELECT amount FROM deposits')).toEqual([{ amount: 5 }]);
});

it('A guarded call with another lock joins its outer transaction in a savepoint of Knex', async () => {
  const knex = load('knex')({ client: 'better-sqlite3', connection: { filename: ':memory:' }, useNullAsDefault: true });
  onTestFinished(() => knex.destroy());
  await knex.raw(fencingSchemaSql('sqlite'));
  await knex.raw('CREATE TABLE items (id int)');
  const locks = new LockManager(new MemoryStore());
  const guarded = (key: string, work: (trx: any) => Promise<unknown>) =>
    locks.withLock(key, (lock) => fencedTransaction(knex, lock, work));

  await guarded('import', async (trx) => {
    await trx.transaction(async () => void (await guarded('item', (inner) => inner('items').insert({ id: 1 }))));
  });
  expect(await knex('items')).toEqual([{ id: 1 }]);
});
