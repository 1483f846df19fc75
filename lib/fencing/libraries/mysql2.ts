import { hasMethods } from '../../common/has-methods.js';
import { requireTransaction, type SqlSession } from '../sql-session.js';
import type { LibraryOptions } from '../transactions/database.js';
import { before, createHandle, forMethods } from '../transactions/interceptors.js';
import { statusOfResult } from '../transactions/server-status.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { isolationClause, sqlLibrary, unsupportedDatabase, type Library, type RunGuarded } from './library.js';
import { TransactionWatch } from '../transactions/transaction-watch.js';
import { interceptUntilEnd, watchOnce } from '../transactions/watching.js';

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

export const mysql2: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, 'escapeId'),
  sessionOf: sessionOfGivenConnection,
  open(pool) {
    if (!hasMethods(pool, 'getConnection')) throw unsupportedDatabase(pool);
    return {
      handle: pool.pool ?? pool,
      transaction: (run, options) => transaction(withPromises(pool), run, options),
      sessionOf,
    };
  },
});

function withPromises(db: any): any {
  return hasMethods(db, 'promise') ? db.promise() : db;
}

function sessionOf(connection: MysqlConnection): SqlSession {
  return { dialect: 'mysql', run: (sql, params) => connection.query(sql, params) };
}

/** The answer to the first write of a claim shows whether a transaction is open. That write raises no token. */
function sessionOfGivenConnection(connection: object): SqlSession {
  requireTransaction(!hasMethods(connection, 'getConnection'), 'fencedTransaction()');
  return {
    dialect: 'mysql',
    async run(sql, params) {
      const result: unknown = await withPromises(connection).query(sql, params);
      requireTransaction(statusOfResult(result) ?? true, 'connection.beginTransaction()');
      return result;
    },
  };
}

function route(connection: MysqlConnection, gate: StatementGate): MysqlConnection {
  return createHandle(connection, {
    ...forMethods(['query', 'execute'], gate.asynchronous),
    ...forMethods(['beginTransaction', 'commit', 'rollback'], gate.ending),
    async prepare(call, args) {
      const statement = (await gate.asynchronous(call, args)) as object;
      return createHandle(statement, { execute: (execute, values) => gate.send(args[0], () => execute(values)) });
    },
  });
}

async function transaction(pool: MysqlPool, run: RunGuarded, options: LibraryOptions): Promise<void> {
  const isolation = isolationClause(options);
  const connection = await pool.getConnection();
  let isReusable = true;
  try {
    if (isolation) await connection.query(`SET TRANSACTION ${isolation}`);
    await connection.query('START TRANSACTION');
    await run(connection, route);
    await connection.query('COMMIT');
  } catch (error) {
    await connection.query('ROLLBACK').catch(() => (isReusable = false));
    throw error;
  } finally {
    if (isReusable) connection.release();
    else connection.destroy();
  }
}

/** For a connection that returns promises, and is known to be in a transaction. */
export function watchMysql(connection: MysqlConnection, level: unknown): TransactionWatch {
  return watchOnce(connection, () => {
    const watch = new TransactionWatch(() => sessionOf(connection), level);
    const statements = forMethods(['query', 'execute'], watch.readStatements());
    return interceptUntilEnd(connection, watch, { ...statements, release: before(() => watch.end(false)) });
  });
}
