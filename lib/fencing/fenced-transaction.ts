import { quote } from '../common/redact.js';
import { LockOptionsError } from '../common/errors.js';
import { claimFence } from './claim-fence.js';
import { checkToken, hasMethods, toResources, type Fence } from './fence.js';
import { mysqlTransaction, type MysqlConnection, type MysqlPool } from './mysql-transaction.js';
import type { SqlClient, SqliteDatabase } from './sql-session.js';
import { sqliteTransaction } from './sqlite-transaction.js';

/** A connection from a pool of pg. */
export interface PooledClient extends SqlClient {
  query(sql: string, params?: any[]): Promise<any>;
  /** Returns the connection to the pool, or closes it if `destroy` is true. */
  release(destroy?: boolean): void;
  on?(event: 'error', listener: (error: Error) => void): unknown;
  off?(event: 'error', listener: (error: Error) => void): unknown;
}

/** A pool of pg, or another pool with the same `connect()`. */
export type SqlPool<Client extends PooledClient = PooledClient> =
  { connect: { (): Promise<Client>; (callback: any): any } } | { connect(): Promise<Client> };

/**
 * Runs `work` in a database transaction that only the latest holder of a lock can commit. It claims the resource with
 * `claimFence` before `work`. If there is an error, it rolls back and throws the error.
 *
 * ```ts
 * await fencedTransaction(pool, { resource: `invoice:${id}`, token }, async (tx) => {
 *   await tx.query('UPDATE invoice SET paid = true WHERE id = $1', [id]);
 * });
 * ```
 *
 * Await all queries in `work`. A query that is sent later runs outside of the transaction, without protection. If a job
 * needs several transactions, call this function for each of them, with the same token.
 * @throws StaleTokenError if a later holder has claimed the resource. `work` has not run.
 * @throws LockOptionsError for invalid arguments, and if the table of `fencingSchemaSql()` is missing.
 */
export function fencedTransaction<Client extends PooledClient, Result>(
  pool: SqlPool<Client>,
  fence: Fence,
  work: (tx: Client) => PromiseLike<Result> | Result,
): Promise<Result>;
/** Runs `work` in a guarded transaction of MySQL or MariaDB. */
export function fencedTransaction<Connection extends MysqlConnection, Result>(
  pool: MysqlPool<Connection>,
  fence: Fence,
  work: (tx: Connection) => PromiseLike<Result> | Result,
): Promise<Result>;
/** Runs `work` in a guarded transaction of SQLite. All statements on `db` belong to it until it ends. */
export function fencedTransaction<Database extends SqliteDatabase, Result>(
  db: Database,
  fence: Fence,
  work: (tx: Database) => PromiseLike<Result> | Result,
): Promise<Result>;
export async function fencedTransaction(pool: any, fence: Fence, work: (tx: any) => unknown): Promise<unknown> {
  toResources(fence.resource);
  checkToken(fence.token);
  if (hasMethods(pool, 'getConnection', 'escapeId')) {
    return mysqlTransaction(hasMethods(pool, 'promise') ? pool.promise() : pool, fence, work);
  }
  if (hasMethods(pool, 'prepare', 'exec')) return sqliteTransaction(pool, fence, work);
  return postgresTransaction(pool, fence, work);
}

async function postgresTransaction(pool: SqlPool, fence: Fence, work: (tx: PooledClient) => unknown): Promise<unknown> {
  const client = await checkOut(pool);
  // If the connection fails between two queries, pg emits an error event, which would end the process without a
  // listener. The next query rejects.
  client.on?.('error', ignore);
  let isReusable = false;
  try {
    await client.query('BEGIN');
    await claimFence(client, fence);
    const result = await work(client);
    await commit(client, fence);
    isReusable = true;
    return result;
  } catch (error) {
    isReusable = await rollBack(client);
    throw error;
  } finally {
    client.off?.('error', ignore);
    client.release(!isReusable);
  }
}

const ignore = (): void => undefined;

async function checkOut<Client extends PooledClient>(pool: SqlPool<Client>): Promise<Client> {
  const remedy =
    'give a pool of pg or mysql2, or a database of better-sqlite3. With other libraries, call `claimFence` at the start of their transaction.';
  const { connect } = (pool ?? {}) as { connect?: () => Promise<Client> };
  if (typeof connect !== 'function') throw new LockOptionsError('pool', pool, remedy);
  const client = await connect.call(pool);
  if (typeof (client as Client | undefined)?.release === 'function') return client;
  throw new LockOptionsError('pool', pool, `its connections have no \`release()\`: ${remedy}`);
}

/** @throws Error if `work` has caught the error of a statement: PostgreSQL then rolls back silently. */
async function commit(client: PooledClient, { resource, token }: Fence): Promise<void> {
  const result = (await client.query('COMMIT')) as { command?: unknown } | undefined;
  if (result?.command !== 'ROLLBACK') return;
  throw new Error(
    `The transaction on ${quote(String(resource))} with fencing token ${token} was rolled back instead of committed, because a statement in it had failed. ` +
      "Don't catch the error of that statement, or put the statement in a savepoint.",
  );
}

/** Returns whether the connection can be used again. */
async function rollBack(client: PooledClient): Promise<boolean> {
  return client.query('ROLLBACK').then(
    () => true,
    () => false,
  );
}
