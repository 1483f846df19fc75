import { LockOptionsError } from '../common/errors.js';
import { checkChoice } from '../common/options.js';
import { findScopeOfRun } from '../locks/units/lock-scope.js';
import { currentUnits } from '../locks/units/unit.js';
import { toClaim, type FenceOptions, type FencingLock, type ResourceAndToken } from './fence.js';
import type { MysqlPool } from './libraries/mysql2.js';
import type { SqlPool } from './libraries/pg.js';
import type { SqliteDatabase, SqlTransaction } from './sql-session.js';
import type { Request } from './transactions/guarded-transaction.js';
import { joinOrRun } from './transactions/nesting.js';

/** Options of `fencedTransaction`. All but `schema` and `join` go to the database library, for this transaction. */
export interface FencedTransactionOptions extends FenceOptions {
  /**
   * With false, a call inside the work of another call gets its own transaction, as an event listener needs.
   * Default: it joins the outer transaction.
   */
  readonly join?: boolean | undefined;
  /** In the spelling of the library, such as `'SERIALIZABLE'` for TypeORM and `'Serializable'` for Prisma. */
  readonly isolationLevel?: string | undefined;
  /** Another option of the library, such as `timeout` of Prisma. */
  readonly [libraryOption: string]: any;
}

/** A pool, the main object of a database library, or the transaction that an outer `fencedTransaction` has provided. */
export type TransactionalDatabase =
  | SqlPool
  | MysqlPool
  | SqlTransaction
  | { readonly transaction: unknown }
  | { readonly $transaction: unknown }
  | { readonly transactional: unknown }
  | { readonly em: { readonly transactional: unknown } }
  | { readonly begin: unknown }
  | { readonly inTransaction: unknown }
  | { readonly connection: { readonly startSession: unknown } };

/** The type of the transaction that the library of `Db` passes to a callback. */
export type TransactionOf<Db> =
  Db extends SqlPool<infer Client>
    ? Client
    : Db extends MysqlPool<infer Connection>
      ? Connection
      : Db extends SqliteDatabase | { $client: SqliteDatabase } // Also Drizzle on better-sqlite3
        ? Db
        : Db extends { $transaction(callback: (tx: infer Prisma) => any): any }
          ? Prisma
          : Db extends { createQueryRunner: unknown; manager: infer TypeOrm }
            ? TypeOrm
            : Db extends { getRepository: unknown } // An entity manager of TypeORM or MikroORM
              ? Db
              : Db extends { em: infer MikroOrm }
                ? MikroOrm
                : Db extends { startSession(): Promise<infer Mongoose> }
                  ? Mongoose
                  : Db extends { unsafe: unknown; begin(mode: string, callback: (tx: infer PostgresJs) => any): any }
                    ? PostgresJs
                    : Db extends { getDialect: unknown; transaction(): Promise<infer Sequelize> }
                      ? Sequelize
                      : Db extends {
                            selectFrom: unknown;
                            transaction(): { execute(callback: (tx: infer Kysely) => any): any };
                          }
                        ? Kysely
                        : Db extends { transaction(callback: (tx: infer Other) => any): any }
                          ? Other
                          : Db; // The transaction that the work of an outer call has got

/**
 * Runs `callback` in a database transaction, unless a later holder of the lock has already claimed its keys in that
 * database. It claims the keys before `callback`, and succeeds only if the transaction with that claim commits. If there
 * is an error, it rolls back and throws the error.
 *
 * ```ts
 * await fencedTransaction(pool, lock, async (tx) => {
 *   await tx.query('UPDATE invoice SET paid = true WHERE id = $1', [id]);
 * });
 * ```
 *
 * Send all queries through `tx`, and await them in `callback`. Other queries have no protection, and `tx` refuses
 * queries after `callback` has ended. If a job needs several transactions, call this function for each of them. A call
 * inside of `callback` joins the transaction, unless it has `join: false` or a lock with `once` that `callback` has taken.
 * On SQLite, all statements on `db` belong to the transaction until it ends. MongoDB repeats `callback` after a conflict.
 * @param lock the lock, or `{ resource, token }` if the data has another name than the key
 * @throws StaleTokenError if a later holder has claimed the resource. `callback` has not run.
 * @throws FencedTransactionError if the transaction has ended or failed, and `callback` has continued.
 * @throws LockOptionsError for invalid arguments, and if the table of `fencingSchemaSql()` is missing.
 */
export async function fencedTransaction<Db extends TransactionalDatabase, Result>(
  db: Db,
  lock: FencingLock | ResourceAndToken | undefined,
  callback: (tx: TransactionOf<Db>) => PromiseLike<Result> | Result,
  options?: FencedTransactionOptions,
): Promise<Result> {
  if (options !== undefined && typeof options !== 'object') {
    throw new LockOptionsError('options', options, "give an object, such as `{ isolationLevel: 'SERIALIZABLE' }`.");
  }
  const { schema, join, ...libraryOptions } = options ?? {};
  const claim = toClaim(lock, { schema });
  if (typeof callback !== 'function') {
    throw new LockOptionsError('work', callback, 'give a function that takes the transaction.');
  }
  const request: Request = {
    claim,
    callback,
    join: checkChoice('join', join, [true, false]) ?? true,
    libraryOptions,
    units: currentUnits(),
  };
  const endStep = findScopeOfRun()?.lock.innerWork!.beginStep();
  try {
    return (await joinOrRun(db, request)) as Result;
  } finally {
    endStep?.();
  }
}
