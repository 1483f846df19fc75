import { claimFence } from './claim-fence.js';
import type { Fence } from './fence.js';

/** A connection from a pool of `mysql2/promise`. */
export interface MysqlConnection {
  query(sql: string, params?: any[]): Promise<any>;
  release(): void;
  destroy(): void;
}

/** A pool of `mysql2/promise`. */
export interface MysqlPool<Connection extends MysqlConnection = MysqlConnection> {
  getConnection(): Promise<Connection>;
}

const ER_LOCK_DEADLOCK = 1213;
const ER_SP_DOES_NOT_EXIST = 1305;
const CLAIM_ATTEMPTS = 5;

export async function mysqlTransaction(
  pool: MysqlPool,
  fence: Fence,
  work: (tx: MysqlConnection) => unknown,
): Promise<unknown> {
  const connection = await pool.getConnection();
  let isReusable = true;
  try {
    await beginWithClaim(connection, fence);
    await connection.query('SAVEPOINT fence_claimed');
    const result = await work(connection);
    await commit(connection);
    return result;
  } catch (error) {
    await connection.query('ROLLBACK').catch(() => (isReusable = false));
    throw error;
  } finally {
    if (isReusable) connection.release();
    else connection.destroy();
  }
}

/** If the first claim of a resource is rolled back, the claims that wait for it deadlock. */
async function beginWithClaim(connection: MysqlConnection, fence: Fence): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    await connection.query('START TRANSACTION');
    try {
      return await claimFence({ dialect: 'mysql', query: (sql, params) => connection.query(sql, params) }, fence);
    } catch (error) {
      if ((error as { errno?: number }).errno !== ER_LOCK_DEADLOCK || attempt === CLAIM_ATTEMPTS) throw error;
    }
  }
}

/** `COMMIT` also succeeds if the server has already ended the transaction, but the savepoint is gone then. */
async function commit(connection: MysqlConnection): Promise<void> {
  await connection.query('RELEASE SAVEPOINT fence_claimed').catch((cause: Error & { errno?: number }) => {
    if (cause.errno !== ER_SP_DOES_NOT_EXIST) throw cause;
    const message =
      'The guarded transaction ended before its work did, so later statements ran without the guard. ' +
      "Don't catch a deadlock in it, and don't run statements that commit, such as CREATE TABLE or TRUNCATE.";
    throw new Error(message, { cause });
  });
  await connection.query('COMMIT');
}
