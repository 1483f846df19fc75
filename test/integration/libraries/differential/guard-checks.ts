import { deepStrictEqual, equal, match, rejects } from 'node:assert/strict';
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

const MIKRO_ORM_CHECKS: Record<string, Check<MikroOrmClient>> = {
  async 'refuses a manager that has entities, and accepts its fork'({ root, Account }, database) {
    const em = root.fork();
    const options = { populate: ['items'], populateWhere: { items: { price: 10 } } };
    const charge = (account: any): void => {
      for (const { price } of account.items) account.balance += price;
    };
    const earlier = await em.findOneOrFail(Account, 1, options);
    await rejects(
      guarded(em, 1, () => charge(earlier)),
      { name: 'LockOptionsError', message: /`em\.fork\(\)`/ },
    );
    deepStrictEqual([earlier.balance, await balanceIn(database)], [100, 100]);
    await guarded(em.fork(), 1, (tx) => tx.findOneOrFail(Account, 1, options).then(charge));
    equal(await balanceIn(database), 110);
  },

  async 'lets a nested call join although the transaction has entities'({ root, Account }, database) {
    await guarded(root.fork(), 1, async (tx) => {
      const account = await tx.findOneOrFail(Account, 1);
      for (const db of [tx, root]) await guarded(db, 1, () => account.balance++);
    });
    equal(await balanceIn(database), 102);
  },

  async 'gives a repeated claim no entity of a parallel call'({ root, Account, query, serializable }, database) {
    const em = root.fork();
    const add: Work = async (tx) => query(tx, set((await tx.findOneOrFail(Account, 1)).balance + 1));
    const options = { isolationLevel: serializable };
    await Promise.all([1, 2, 3].map(() => fencedTransaction(em, { resource: 'a', token: 1 }, add, options)));
    equal(await balanceIn(database), 103);
  },
};

export function checksOf(library: string): Record<string, Check<any>> {
  if (library === 'Mongoose') return {};
  const ownChecks = { Prisma: PRISMA_CHECKS, 'Prisma 8': PRISMA_8_CHECKS, MikroORM: MIKRO_ORM_CHECKS }[library];
  return { ...SQL_CHECKS, ...ownChecks };
}
