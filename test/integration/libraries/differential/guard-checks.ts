import { deepStrictEqual, equal, match, rejects } from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import { inspect } from 'node:util';
import { claimFence, fencedTransaction } from '../../../../lib/fencing/index.js';
import { eventually } from '../../../support/eventually.js';
import { deferred } from '../../nest/deferred.js';
import type { Database } from './databases.js';
import type { MikroOrmClient } from './mikro-orm.js';
import { FAILURE, rowsOf, type Client, type Work } from './subject.js';

/** Asserts what only the guard promises, so that the library's own transaction is no control. */
type Check<C = Client> = (client: C, database: Database) => Promise<void>;

const set = (balance: number, id = 1): string => `UPDATE account SET balance = ${balance} WHERE id = ${id}`;
const balanceIn = async (database: Database, id = 1): Promise<number> =>
  (await database.run(`SELECT balance FROM account WHERE id = ${id}`))[0].balance;
const guarded = (db: unknown, token: number, work: Work, resource = 'account:1'): Promise<any> =>
  fencedTransaction(db as any, { resource, token }, work);

const SQL_CHECKS: Record<string, Check> = {
  async 'refuses a stale token'({ root, query }, database) {
    await guarded(root, 2, () => undefined);
    await rejects(
      guarded(root, 1, (tx) => query(tx, set(0))),
      { name: 'StaleTokenError' },
    );
    equal(await balanceIn(database), 100);
  },

  async 'refuses the other branch of a failed call'({ root, query }, database) {
    const laterHolder = deferred();
    let branches: Promise<unknown>[] = [];
    const call = guarded(root, 1, (tx) => {
      branches = [setImmediate(), laterHolder.promise].map((moment) => moment.then(() => query(tx, set(0))));
      return Promise.all([...branches, Promise.reject(FAILURE)]);
    });
    await rejects(call, FAILURE);
    await guarded(root, 2, async (tx) => void (await query(tx, set(7))));
    laterHolder.resolve();
    for (const branch of branches) await rejects(branch);
    equal(await balanceIn(database), 7);
  },

  async 'saves nothing after a ROLLBACK of the work'({ root, query }, database) {
    const call = guarded(root, 1, async (tx) => {
      await Promise.resolve(query(tx, 'ROLLBACK')).catch(() => undefined);
      await query(tx, set(0));
    });
    await rejects(call, { name: 'FencedTransactionError', reason: 'ended' });
    equal(await balanceIn(database), 100);
  },

  async 'repeats claims that conflict at a higher isolation level'({ root, query, serializable }, database) {
    const increment: Work = async (tx) =>
      void (await query(tx, 'UPDATE account SET balance = balance + 1 WHERE id = 1'));
    const options = { isolationLevel: serializable };
    await Promise.all([1, 2, 3, 4].map(() => fencedTransaction(root, { resource: 'a', token: 1 }, increment, options)));
    equal(await balanceIn(database), 104);
  },

  async 'survives if the server ends the connection during the work'({ root, query }, database) {
    const isPostgres = database.url.startsWith('postgres');
    const call = guarded(root, 1, async (tx) => {
      await query(tx, set(0));
      const [row] = rowsOf(await query(tx, `SELECT ${isPostgres ? 'pg_backend_pid()' : 'CONNECTION_ID()'} AS id`));
      await database.run(isPostgres ? `SELECT pg_terminate_backend(${row.id})` : `KILL ${row.id}`);
      const sessions = isPostgres ? 'pg_stat_activity WHERE pid' : 'performance_schema.processlist WHERE id';
      await eventually(async () => deepStrictEqual(await database.run(`SELECT 1 FROM ${sessions} = ${row.id}`), []));
    });
    // Nothing is saved, so the error must not say that something may be.
    await rejects(call, (error: any) => error.reason !== 'ended');
    await guarded(root, 1, async (tx) => void (await query(tx, set(7, 2))));
    deepStrictEqual([await balanceIn(database), await balanceIn(database, 2)], [100, 7]);
  },

  async 'saves no parallel statement after a deadlock (mysql)'({ root, query }, database) {
    let rival!: Promise<unknown>;
    const call = guarded(root, 1, async (tx) => {
      await query(tx, set(0));
      // The larger transaction survives a deadlock.
      const items = Array.from({ length: 30 }, (_, index) => `(${index + 10}, 1, 1, false)`).join();
      rival = database.run(`BEGIN; INSERT INTO item VALUES ${items}; ${set(0, 2)}; ${set(0)}; ROLLBACK`);
      const waits = 'SELECT 1 FROM performance_schema.data_lock_waits';
      await eventually(async () => equal((await database.run(waits)).length, 1));
      const results = await Promise.allSettled([query(tx, set(0, 2)), query(tx, set(0, 3))]);
      match(inspect(results[0], { depth: 6 }), /deadlock/i);
    });
    await rejects(call, { reason: 'rolled-back' });
    await rival;
    deepStrictEqual([await balanceIn(database), await balanceIn(database, 3)], [100, 300]);
  },
};

const PRISMA_CHECKS: Record<string, Check> = {
  async 'refuses an extension that moves queries out of the transaction (postgres)'({ root }, database) {
    const asTenant = async ({ args, query }: any): Promise<unknown> =>
      (await root.$transaction([root.$executeRaw`SELECT set_config('app.tenant', 'a', true)`, query(args)]))[1];
    const tenant = root.$extends({ query: { $allModels: { $allOperations: asTenant } } });
    await rejects(
      guarded(tenant, 1, (tx) => tx.account.updateMany({ data: { balance: 0 } })),
      /call `set_config` at the start/,
    );
    equal(await balanceIn(database), 100);
  },
};

const PRISMA_8_CHECKS: Record<string, Check> = {
  async 'refuses a query of a model after a ROLLBACK of the work'({ root, query }, database) {
    const call = guarded(root, 1, async (tx) => {
      await query(tx, 'ROLLBACK').catch(() => undefined);
      await rejects(
        tx.orm.public.Account.where({ id: 1 }).updateFirst({ balance: 0 }),
        /Only fencedTransaction may end/,
      );
      await rejects(tx.orm.public.Account.first(), /Only fencedTransaction may end/);
      throw FAILURE;
    });
    await rejects(call, FAILURE);
    equal(await balanceIn(database), 100);
  },

  async 'has the error of a model that the work has caught as its cause'({ root }) {
    const duplicate = { id: 1, account_id: 1, price: 1, deleted: false };
    const call = guarded(root, 1, (tx) => tx.orm.public.Item.create(duplicate).catch(() => undefined));
    await rejects(call, ({ reason, cause }: any) => reason === 'rolled-back' && cause.sqlState === '23505');
  },

  async 'says what to give instead of an object that builds no statements'({ root }) {
    const fence = { resource: 'a', token: 1 };
    await rejects(fencedTransaction(root.runtime(), fence, String), /Give the client that `postgres\(\)`/);
    const connection = await root.runtime().connection();
    const transaction = await connection.transaction();
    await rejects(claimFence(transaction, fence), /Give the `tx` that `db\.transaction\(\)`/);
    await transaction.rollback();
    await connection.release();
    await root.transaction((tx: any) => claimFence(tx, fence));
  },
};

const prices = (account: any): number[] => account.items.getItems().map(({ price }: any) => price);

const warnings: string[] = [];
process.on('warning', ({ message }) => warnings.push(message));

const MIKRO_ORM_CHECKS: Record<string, Check<MikroOrmClient>> = {
  async 'gives the work what an earlier holder has changed, with the filters'({ root, Account }, database) {
    const em = root.fork();
    const account = await em.findOneOrFail(Account, 1, { populate: ['items'] });
    account.name = 'unsaved';
    await database.run(`UPDATE account SET balance = 7, details = '{"a": 1}' WHERE id = 1;
      UPDATE item SET deleted = true WHERE id = 1; UPDATE item SET price = 21 WHERE id = 3;
      INSERT INTO item VALUES (4, 1, 40, false), (5, 1, 50, true)`);
    await guarded(em, 1, () => {
      deepStrictEqual(
        [account.name, account.balance, { ...account.details }, prices(account)],
        ['unsaved', 7, { a: 1 }, [21, 40]],
      );
      account.balance++;
    });
    const [{ name, balance }] = await database.run('SELECT name, balance FROM account WHERE id = 1');
    deepStrictEqual([name, balance, (await database.run('SELECT id FROM item')).length], ['unsaved', 8, 5]);
  },

  async 'follows an item that an earlier holder has moved, and deletes no orphan'({ root, Account, Item }, database) {
    const em = root.fork();
    const account = await em.findOneOrFail(Account, 1, { populate: ['items'] });
    const item = await em.findOneOrFail(Item, 1);
    await database.run('UPDATE item SET account_id = 2 WHERE id = 1');
    await guarded(em, 1, () => deepStrictEqual([prices(account), item.account.name], [[20], 'two']));
    deepStrictEqual(await database.run('SELECT account_id FROM item WHERE id = 1'), [{ account_id: 2 }]);
  },

  async 'gives the work the items that an earlier holder has added'({ root, Account, Item }, database) {
    for (const strategy of ['joined', 'select-in']) {
      await database.reset();
      const em = root.fork();
      const account = await em.findOneOrFail(Account, 1, { populate: ['items'], strategy });
      await database.run('INSERT INTO item VALUES (4, 1, 40, false), (5, 1, 50, true)');
      account.items.add(em.create(Item, { id: 9, price: 90, deleted: false }));
      // A call that doesn't use the collection must not make it count as current.
      await guarded(em, 1, () => undefined);
      deepStrictEqual(prices(account), [10, 20, 90]);
      deepStrictEqual(await guarded(em, 1, () => prices(account)), [10, 20, 40, 90]);
      equal((await database.run('SELECT id FROM item WHERE account_id = 1')).length, 6);
    }
  },

  async 'warns once if it adds rows that a condition may have left out (postgres)'({ root, Account }) {
    const options = { populate: ['items'], strategy: 'joined', populateWhere: { items: { price: 10 } } };
    const em = root.fork();
    const account = await em.findOneOrFail(Account, 1, options);
    deepStrictEqual(await guarded(em, 1, () => prices(account)), [10, 20]);
    await setImmediate();
    equal(warnings.filter((text) => /Account\.items.*repeat the query with that condition/.test(text)).length, 1);
    deepStrictEqual(await guarded(em, 1, (tx) => tx.findOne(Account, 1, options).then(prices)), [10]);
  },

  async 'asks the work to load a collection with a known condition again'({ root, Account }) {
    const em = root.fork();
    const options = { populate: ['items'], strategy: 'select-in', populateWhere: { items: { price: 10 } } };
    const account = await em.findOneOrFail(Account, 1, options);
    await guarded(em, 1, () => undefined);
    await rejects(
      guarded(em, 1, () => prices(account)),
      /Account\.items.*await collection\.load\(\)/,
    );
    deepStrictEqual(prices(account), [10]);
    deepStrictEqual(await guarded(em, 1, () => account.items.load().then(() => prices(account))), [10, 20]);
  },

  async 'loses no update of an earlier call under the same lock'({ root, Account }, database) {
    const add =
      (amount: number): Work =>
      async (tx) =>
        void ((await tx.findOneOrFail(Account, 1)).balance += amount);
    const addNatively = async (tx: any): Promise<unknown> =>
      tx.nativeUpdate(Account, 1, { balance: (await tx.findOneOrFail(Account, 1)).balance + 100 });
    const em = root.fork();
    await guarded(em, 1, addNatively);
    await guarded(em, 1, add(1));
    await guarded(em.fork(), 1, add(1000));
    await guarded(em, 1, add(1));
    await guarded(em, 1, (tx) => addNatively(tx).then(() => guarded(tx, 1, add(1))));
    equal(await balanceIn(database), 1303);
  },

  async 'updates an entity under the same lock, however the work queries it'({ root, Account, Item }, database) {
    const queries: Record<string, (tx: any, account: any, item: any) => Promise<unknown>> = {
      findOne: (tx) => tx.findOne(Account, 1),
      find: (tx) => tx.find(Account, { id: 1 }),
      'the injected repository': () => root.getRepository(Account).findOne(1),
      'a query builder': () => root.createQueryBuilder(Account).where({ id: 1 }).getResultList(),
      'a savepoint': (tx) => tx.transactional((nested: any) => nested.findOne(Account, 1)),
      'a relation': (tx) => tx.findOne(Item, 1, { populate: ['account'] }),
      populate: (tx, _account, item) => tx.populate(item, ['account']),
      'a reference': (_tx, account) => account.__helper.toReference().load(),
      'parallel queries': (tx) => Promise.race([tx.findOne(Account, 1), tx.findOne(Account, 1)]),
    };
    for (const [name, query] of Object.entries(queries)) {
      await database.run(`UPDATE account SET name = 'one', balance = 100, details = '[]' WHERE id = 1`);
      const em = root.fork();
      const item = await guarded(em, 1, (tx) => tx.findOneOrFail(Item, 1, { populate: ['account'] }));
      const { account } = item;
      account.__helper.toReference();
      // The query builder of MikroORM overwrites unsaved changes.
      if (name === 'a query builder') await database.run(`UPDATE account SET name = 'unsaved' WHERE id = 1`);
      else account.name = 'unsaved';
      await database.run('UPDATE account SET balance = 7, details = NULL WHERE id = 1');
      await guarded(em, 1, async (tx) => {
        await query(tx, account, item);
        deepStrictEqual([name, account.name, account.balance++, account.details], [name, 'unsaved', 7, null]);
      });
      const [saved] = await database.run('SELECT name, balance FROM account WHERE id = 1');
      deepStrictEqual([name, saved.name, saved.balance], [name, 'unsaved', 8]);
    }
  },

  async 'updates a collection under the same lock, however the work queries it'({ root, Account }, database) {
    const queries: Record<string, (tx: any, account: any) => Promise<unknown>> = {
      findOne: (tx) => tx.findOne(Account, 1, { populate: ['items'] }),
      joined: (tx) => tx.find(Account, {}, { populate: ['items'], strategy: 'joined' }),
      'select-in': (tx) => tx.find(Account, {}, { populate: ['items'], strategy: 'select-in' }),
      populate: (tx, account) => tx.populate(account, ['*']),
      loadItems: (_tx, account) => account.items.loadItems(),
    };
    for (const [name, query] of Object.entries(queries)) {
      await database.reset();
      const em = root.fork();
      const account = await guarded(em, 1, (tx) => tx.findOneOrFail(Account, 1, { populate: ['items'] }));
      await database.run(`UPDATE item SET account_id = 2 WHERE id = 1; UPDATE item SET price = 21 WHERE id = 3;
        INSERT INTO item VALUES (4, 1, 40, false), (5, 1, 50, false)`);
      const before = await database.rows();
      await guarded(em, 1, async (tx) => {
        equal(await account.items.loadCount(), 3);
        await query(tx, account);
        deepStrictEqual([name, prices(account)], [name, [21, 40, 50]]);
      });
      deepStrictEqual([name, await database.rows()], [name, before]);
    }
  },

  async 'finds no entity that was deleted under the same lock'({ root, Account, Item }, database) {
    const em = root.fork();
    const item = await guarded(em, 1, (tx) => tx.findOneOrFail(Item, 1, { populate: ['account'] }));
    await database.run('UPDATE item SET account_id = 2; DELETE FROM account WHERE id = 1');
    const before = await database.rows();
    await guarded(em, 1, (tx) =>
      tx.transactional(async (nested: any) => equal(await nested.findOne(Account, 1), null)),
    );
    deepStrictEqual([item.account.id, await database.rows()], [2, before]);
  },

  async 'reads only the entities that each call of a long job queries (postgres)'({ root, Item }, database) {
    await database.run('INSERT INTO item SELECT generate_series(11, 40), 2, 0, false');
    const em = root.fork();
    const items = await guarded(em, 1, (tx) => tx.find(Item, { account: 2 }));
    const before = await database.rowsRead();
    for (const { id } of items) await guarded(em, 1, (tx) => tx.findOneOrFail(Item, id));
    equal((await database.rowsRead()) - before, items.length);
  },

  async 'reloads again for another lock'({ root, Account }, database) {
    const em = root.fork();
    const account = await guarded(em, 1, (tx) => tx.findOneOrFail(Account, 1));
    await database.run(set(7));
    equal(await guarded(em, 3, () => account.balance), 7);
  },

  async 'lets no later flush save the work of a failed call'({ root, Account, Item }, database) {
    await database.run(`UPDATE account SET details = '{"tags": ["a"]}' WHERE id = 1`);
    const before = await database.rows();
    for (const flushes of [false, true]) {
      const em = root.fork();
      const account = await em.findOneOrFail(Account, 1, { populate: ['items'] });
      const other = await em.findOneOrFail(Account, 2);
      const call = guarded(em, 1, async (tx) => {
        account.balance = 0;
        account.details.tags.push('b');
        account.items.remove(account.items[0]);
        await other.items.load();
        other.items.add(tx.create(Item, { id: 9, price: 1, deleted: false }));
        if (flushes) await tx.flush();
        throw FAILURE;
      });
      await rejects(call, FAILURE);
      await em.flush();
      await guarded(em, 1, () => undefined, 'account:2');
      deepStrictEqual(await database.rows(), before);
      deepStrictEqual([account.balance, prices(account)], [100, [10, 20]]);
    }
  },

  async 'saves the work if the same entities repeat a failed call'({ root, Account }, database) {
    const em = root.fork();
    const account = await em.findOneOrFail(Account, 1, { populate: ['items'] });
    const work = async (tx: any): Promise<void> => {
      account.balance += 5;
      account.items.remove(account.items[0]);
      await tx.flush();
    };
    await rejects(
      guarded(em, 1, (tx) => work(tx).then(() => Promise.reject(FAILURE))),
      FAILURE,
    );
    await guarded(em, 1, work);
    deepStrictEqual(
      [await balanceIn(database), await database.run('SELECT id FROM item ORDER BY id')],
      [105, [{ id: 2 }, { id: 3 }]],
    );
  },

  async 'refuses to overwrite a later holder with a change from before a failed call'(
    { root, Account, query },
    database,
  ) {
    const em = root.fork();
    const account = await em.findOneOrFail(Account, 1);
    account.balance = 0;
    await guarded(root, 2, (tx) => query(tx, set(7)));
    await rejects(
      guarded(em, 1, () => undefined),
      { name: 'StaleTokenError' },
    );
    await rejects(
      guarded(em, 1, () => undefined, 'account:2'),
      /em\.refresh\(entity\)/,
    );
    await em.refresh(account);
    await guarded(em, 1, () => undefined, 'account:2');
    equal(await balanceIn(database), 7);
  },

  async 'keeps parallel calls from saving or undoing the changes of each other'({ root, Account }, database) {
    const em = root.fork();
    const [one, two] = await em.find(Account, [1, 2], { orderBy: { id: 'asc' } });
    const start = AsyncResource.bind((account: any, work: Work) => {
      const change: Work = (tx) => {
        account.balance = 0;
        return work(tx);
      };
      return guarded(em, 1, change, `account:${account.id}`);
    });
    const failing = start(one, (tx) => tx.execute('SELECT 1').then(() => Promise.reject(FAILURE)));
    await Promise.all([rejects(failing, FAILURE), start(two, () => undefined)]);
    deepStrictEqual([await balanceIn(database), await balanceIn(database, 2)], [100, 0]);
  },
};

export function checksOf(library: string): Record<string, Check<any>> {
  if (library === 'Mongoose') return {};
  const ownChecks = { Prisma: PRISMA_CHECKS, 'Prisma 8': PRISMA_8_CHECKS, MikroORM: MIKRO_ORM_CHECKS }[library];
  return { ...SQL_CHECKS, ...ownChecks };
}
