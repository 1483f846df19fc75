import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import { dialectOf, forDriver, requireTransaction, type SqlDialect, type SqlSession } from '../sql-session.js';
import type { LibraryOptions } from '../transactions/database.js';
import { before, createHandle, forMethods, intercept } from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { allowOnly, isolationClause, sqlLibrary, type Library, type RunGuarded } from './library.js';
import { createSources } from './postgres-js-watch.js';

/** postgres.js, and `Bun.SQL`, which has the same methods. */
export const postgresJs: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, 'unsafe', 'json'),
  sessionOf,
  open: (sql) => ({
    handle: sql,
    exclusive: dialectOfClient(sql) === 'sqlite' ? sql : undefined,
    // A reserved connection can't begin a transaction either.
    isInTransaction: () => hasMethods(sql, 'savepoint') || !hasMethods(sql, 'begin'),
    transaction: (run, options) => transaction(sql, run, options),
    // A query starts when it is awaited, and postgres.js awaits an array that the callback returns.
    toAwaited: (result) => (Array.isArray(result) ? Promise.all(result) : result),
    patched: {
      packageName: hasMethods(sql, 'beginDistributed') ? 'Bun' : 'postgres',
      isReal: (tx) => (hasMethods(sql, 'beginDistributed') || hasMethods(sql, 'largeObject')) && hasMethods(tx, 'file'),
    },
    isEndedByWork: (_tx, error) => hasCode(error, 'TRANSACTION_ROLLED_BACK'),
  }),
  sources: createSources(sessionOf),
});

/** Only `Bun.SQL` has adapters. */
function dialectOfClient(sql: any): SqlDialect {
  const adapter: unknown = sql.options?.adapter ?? 'postgres';
  const dialect = dialectOf(adapter);
  if (dialect !== 'mysql') return dialect;
  // After a deadlock, MySQL would commit the queries that the client has queued, and the gate can't hold them back.
  const remedy = 'guarded writes support `Bun.SQL` only on PostgreSQL and SQLite. Give a pool of mysql2 instead.';
  throw new LockOptionsError('adapter', adapter, remedy);
}

function sessionOf(sql: any): SqlSession {
  const dialect = dialectOfClient(sql);
  requireTransaction(hasMethods(sql, 'savepoint') || hasMethods(sql, 'release'), 'sql.begin()');
  return {
    dialect,
    // A reserved connection has no `savepoint()`.
    mayLackTransaction: !hasMethods(sql, 'savepoint'),
    // `values()` returns arrays, so that a transformation of column names has no effect.
    run: (text, params) => sql.unsafe(forDriver(dialect, text), params).values(),
  };
}

/**
 * If the connection closes, `begin` rejects at once. Version 3 still sends the later statements and its own `ROLLBACK`
 * to that connection, which ends the process with an uncaught exception. So the callback never ends for it.
 */
async function transaction(sql: any, run: RunGuarded, options: LibraryOptions): Promise<void> {
  let gate: StatementGate | undefined;
  let hasRejected = false;
  const route = (tx: object, given: StatementGate): object => handleOf(tx, (gate = given));
  const callback = (tx: object): Promise<void> =>
    run(tx, route).finally(() => hasRejected && new Promise(() => undefined));
  try {
    await sql.begin(beginMode(sql, options), callback);
  } catch (error) {
    hasRejected = true;
    if (gate) gate.failure = { reason: 'disconnected', cause: error };
    throw error;
  }
}

function beginMode(sql: object, options: LibraryOptions): string {
  if (dialectOfClient(sql) === 'postgres') return isolationClause(options) ?? '';
  allowOnly(options);
  return 'IMMEDIATE';
}

function handleOf(tx: any, gate: StatementGate): object {
  const nest = gate.savepoint((nested) => handleOf(nested, gate));
  const methods = createHandle(tx, {
    unsafe(call, args) {
      const query: unknown = call(args);
      gate.patches.requireMethods(query, ['reject']);
      return checkAtStart(query, args[0], gate);
    },
    // The argument is a path, which can begin like a statement.
    file: (call, args) => checkAtStart(call(args), undefined, gate),
    ...forMethods(['savepoint', 'begin'], nest),
    // After `prepare()`, the transaction would be prepared instead of committed.
    prepare: () => gate.check('COMMIT'),
  });
  return new Proxy(methods, { apply: (_methods, _self, args) => checkAtStart(tx(...args), args[0], gate) });
}

/** A query can also be a fragment of another one. So the gate sees it only if it starts, which calls its handler. */
function checkAtStart(query: any, statement: unknown, gate: StatementGate): unknown {
  if (!hasMethods(query, 'handler') && hasMethods(query, 'reject')) return checkBunQuery(query, statement, gate);
  intercept(query, { handler: (call, args) => admitOrReject(query, query.strings, gate) && call(args) });
  return query;
}

/** Bun hides the handler of a query, so the gate sees the methods that start it. Bun doesn't send a rejected query. */
function checkBunQuery(query: any, statement: unknown, gate: StatementGate): unknown {
  const start = before(() => {
    restore();
    admitOrReject(query, statement, gate);
  });
  const restore = intercept(query, forMethods(['then', 'catch', 'finally', 'execute', 'run'], start));
  return query;
}

function admitOrReject(query: any, statement: unknown, gate: StatementGate): boolean {
  try {
    gate.check(statement);
    return true;
  } catch (error) {
    query.reject(error);
    return false;
  }
}
