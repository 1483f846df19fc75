import { toClaim, type Fence, type FenceOptions, type FencingLock } from './fence.js';
import type { SqliteDatabase } from './sql-session.js';
import type { MysqlConnection, MysqlPool, PooledClient, SqlPool } from './transactions/drivers.js';
import { runGuarded } from './transactions/guarded-transaction.js';

/** The main object of TypeORM, Prisma, Knex, Drizzle, Kysely, Sequelize, MikroORM, postgres.js, PGlite or Mongoose. */
export type TransactionalDatabase =
  | { readonly transaction: unknown }
  | { readonly $transaction: unknown }
  | { readonly transactional: unknown }
  | { readonly em: { readonly transactional: unknown } }
  | { readonly begin: unknown }
  | { readonly connection: { readonly startSession: unknown } };

/** The type of the transaction that the library of `Db` passes to a callback. */
export type TransactionOf<Db> = Db extends { $transaction(callback: (tx: infer Prisma) => any): any }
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
              : Db extends { selectFrom: unknown; transaction(): { execute(callback: (tx: infer Kysely) => any): any } }
                ? Kysely
                : Db extends { $client: SqliteDatabase } // Drizzle on better-sqlite3
                  ? Db
                  : Db extends { transaction(callback: (tx: infer Other) => any): any }
                    ? Other
                    : never;

/**
 * Runs `callback` in a database transaction that only the latest holder of a lock can commit. It claims the keys of the
 * lock before `callback`, and succeeds only if the transaction with that claim commits. If there is an error, it rolls back
 * and throws the error.
 *
 * ```ts
 * await fencedTransaction(pool, lock, async (tx) => {
 *   await tx.query('UPDATE invoice SET paid = true WHERE id = $1', [id]);
 * });
 * ```
 *
 * Send all queries through `tx`, and await them in `callback`. Other queries have no protection. If a job needs several
 * transactions, call this function for each of them. A call inside of `callback` joins the transaction.
 * @param lock the lock, or `{ resource, token }` if the data has another name than the key
 * @throws StaleTokenError if a later holder has claimed the resource. `callback` has not run.
 * @throws FencedTransactionError if the transaction has ended or failed, and `callback` has continued.
 * @throws LockOptionsError for invalid arguments, and if the table of `fencingSchemaSql()` is missing.
 */
export function fencedTransaction<Client extends PooledClient, Result>(
  pool: SqlPool<Client>,
  lock: FencingLock | Fence | undefined,
  callback: (tx: Client) => PromiseLike<Result> | Result,
  options?: FenceOptions,
): Promise<Result>;
/** Runs `callback` in a guarded transaction of MySQL or MariaDB. */
export function fencedTransaction<Connection extends MysqlConnection, Result>(
  pool: MysqlPool<Connection>,
  lock: FencingLock | Fence | undefined,
  callback: (tx: Connection) => PromiseLike<Result> | Result,
  options?: FenceOptions,
): Promise<Result>;
/** Runs `callback` in a guarded transaction of SQLite. All statements on `db` belong to it until it ends. */
export function fencedTransaction<Database extends SqliteDatabase, Result>(
  db: Database,
  lock: FencingLock | Fence | undefined,
  callback: (tx: Database) => PromiseLike<Result> | Result,
  options?: FenceOptions,
): Promise<Result>;
/** Runs `callback` in a guarded transaction of an ORM or a query builder. MongoDB repeats `callback` after a conflict. */
export function fencedTransaction<Db extends TransactionalDatabase, Result>(
  db: Db,
  lock: FencingLock | Fence | undefined,
  callback: (tx: TransactionOf<Db>) => PromiseLike<Result> | Result,
  options?: FenceOptions,
): Promise<Result>;
export async function fencedTransaction(
  db: unknown,
  lock: FencingLock | Fence | undefined,
  callback: (tx: any) => unknown,
  options?: FenceOptions,
): Promise<unknown> {
  return runGuarded(db, toClaim(lock, options), callback);
}
