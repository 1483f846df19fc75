import { hasMethods } from '../../common/has-methods.js';
import { requireTransaction, type SqliteDatabase, type SqlSession } from '../sql-session.js';
import { openCalls } from '../transactions/guarded-transaction.js';
import { createHandle, forMethods, type Interceptor } from '../transactions/interceptors.js';
import { statusOfConnection } from '../transactions/server-status.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { allowOnly, sqlLibrary, type Library, type SqlDatabase } from './library.js';

/** better-sqlite3, and each database with the same methods, such as that of `bun:sqlite`. */
export const sqlite: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, 'prepare', 'exec'),
  sessionOf,
  open: (db) => openSqlite(db, db, (handle) => handle),
});

/**
 * @param main the object that the application uses: `db`, or one of a library that sends its statements to `db`
 * @param toTransaction returns what the work gets, which must send its statements to `handle`
 */
export function openSqlite(
  db: SqliteDatabase,
  main: object,
  toTransaction: (handle: SqliteDatabase) => object,
): SqlDatabase {
  return {
    handle: main,
    pool: db,
    exclusive: db,
    async transaction(run, options) {
      allowOnly(options);
      db.exec('BEGIN IMMEDIATE');
      try {
        await run(db, (_db, gate) => toTransaction(handleOf(db, gate)));
        db.exec('COMMIT');
      } catch (error) {
        // After some errors, SQLite has already rolled back.
        await Promise.try(() => db.exec('ROLLBACK')).catch(() => undefined);
        throw error;
      }
    },
    sessionOf,
  };
}

function sessionOf(db: any): SqlSession {
  requireTransaction(db.inTransaction ?? db.isTransaction ?? true, 'fencedTransaction()');
  return { dialect: 'sqlite', run: (sql, params, reads) => db.prepare(sql)[reads ? 'all' : 'run'](...params) };
}

function handleOf(db: SqliteDatabase, gate: StatementGate): SqliteDatabase {
  gate.watch(db);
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
