import { hasMethods } from '../../common/has-methods.js';
import { requireTransaction, type SqliteDatabase, type SqlSession } from '../sql-session.js';
import type { Database, Guard } from '../transactions/database.js';
import { openCalls } from '../transactions/guarded-transaction.js';
import { createHandle, forMethods, type Interceptor } from '../transactions/interceptors.js';
import { statusOfConnection } from '../transactions/server-status.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { allowOnly, sqlClaim, type Library } from './library.js';

/** better-sqlite3, and each database with the same methods, such as that of `bun:sqlite`. */
export const sqlite: Library = {
  recognizes: (db) => hasMethods(db, 'prepare', 'exec'),
  claim: sqlClaim(sessionOf),
  open: (db) => openSqlite(db, db, (handle) => handle),
};

/**
 * @param main the object that the application uses: `db`, or one of a library that sends its statements to `db`
 * @param toTransaction returns what the work gets, which must send its statements to `handle`
 */
export function openSqlite(
  db: SqliteDatabase,
  main: object,
  toTransaction: (handle: SqliteDatabase) => object,
): Database {
  const createGuard = (): Guard =>
    new SqlGuard({
      session: sessionOf(db),
      handle: db,
      connection: db,
      connect: (gate) => toTransaction(handleOf(db, gate)),
    });
  return {
    handle: main,
    pool: db,
    exclusive: db,
    transaction(run, options) {
      allowOnly(options);
      return transaction(db, () => run(createGuard()));
    },
  };
}

function sessionOf(db: any): SqlSession {
  requireTransaction(db.inTransaction ?? db.isTransaction ?? true, 'fencedTransaction()');
  return { dialect: 'sqlite', run: (sql, params, reads) => db.prepare(sql)[reads ? 'all' : 'run'](...params) };
}

function handleOf(db: SqliteDatabase, gate: StatementGate): SqliteDatabase {
  const runPrepared: Interceptor = (call, args) => {
    // An application may keep a prepared statement for its later guarded transactions.
    const isInLaterOne = gate.isClosed && openCalls().some(({ transaction }) => transaction.database.pool === db);
    if (!isInLaterOne || statusOfConnection(db) === false) gate.check();
    return call(args);
  };
  const methods = forMethods(['run', 'get', 'all', 'iterate', 'values'], runPrepared);
  const prepare: Interceptor = (call, args) => {
    const statement = gate.synchronous(call, args);
    // In other drivers, `query` returns the result.
    return hasMethods(statement, 'run') ? createHandle(statement as object, methods) : statement;
  };
  // `run`, `query` and `values` are methods of `bun:sqlite`.
  return createHandle(db, {
    ...forMethods(['exec', 'run'], gate.synchronous),
    ...forMethods(['prepare', 'query'], prepare),
  });
}

async function transaction(db: SqliteDatabase, run: () => Promise<void>): Promise<void> {
  db.exec('BEGIN IMMEDIATE');
  try {
    await run();
    db.exec('COMMIT');
  } catch (error) {
    try {
      db.exec('ROLLBACK');
    } catch {
      // After some errors, SQLite has already rolled back.
    }
    throw error;
  }
}
