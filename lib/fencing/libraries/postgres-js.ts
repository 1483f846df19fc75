import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import { dialectOf, forDriver, requireTransaction, type SqlDialect, type SqlSession } from '../sql-session.js';
import type { Failure, Guard, LibraryOptions } from '../transactions/database.js';
import { createHandle, forMethods, intercept, type Interceptor } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { allowOnly, isolationClause, sqlClaim, type Library } from './library.js';

/** postgres.js, and `Bun.SQL`, which has the same methods. */
export const postgresJs: Library = {
  recognizes: (db) => hasMethods(db, 'unsafe', 'json'),
  claim: sqlClaim(sessionOf),
  open: (sql) => ({
    handle: sql,
    exclusive: dialectOfClient(sql) === 'sqlite' ? sql : undefined,
    // A reserved connection can't begin a transaction either.
    isInTransaction: () => hasMethods(sql, 'savepoint') || !hasMethods(sql, 'begin'),
    transaction: (run, options) => transaction(sql, run, options),
  }),
};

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
async function transaction(sql: any, run: (guard: Guard) => Promise<void>, options: LibraryOptions): Promise<void> {
  let guard: PostgresJsGuard | undefined;
  let hasRejected = false;
  const callback = (tx: object): Promise<void> =>
    run((guard = new PostgresJsGuard(sql, tx))).finally(() => hasRejected && new Promise(() => undefined));
  try {
    await sql.begin(beginMode(sql, options), callback);
  } catch (error) {
    hasRejected = true;
    guard?.abandon(error);
    throw error;
  }
}

function beginMode(sql: object, options: LibraryOptions): string {
  if (dialectOfClient(sql) === 'postgres') return isolationClause(options) ?? '';
  allowOnly(options);
  return 'IMMEDIATE';
}

class PostgresJsGuard extends SqlGuard {
  #isAbandoned = false;

  constructor(sql: object, tx: object) {
    const isBun = hasMethods(sql, 'beginDistributed');
    const isReal = (isBun || hasMethods(sql, 'largeObject')) && hasMethods(tx, 'file');
    const patches = new PatchCheck(isBun ? 'Bun' : 'postgres', isReal);
    super({
      session: sessionOf(tx),
      handle: sql,
      patches,
      sessionOfWork: sessionOf,
      connect: (gate) => handleOf(tx, gate, patches),
      isEndedByWork: (error) => hasCode(error, 'TRANSACTION_ROLLED_BACK'),
    });
  }

  /** Makes each further statement fail with this error. */
  abandon(cause: unknown): void {
    this.#isAbandoned = true;
    this.gate.failure = { reason: 'rolled-back', cause };
  }

  override async verify(mayCommit: boolean): Promise<Failure | undefined> {
    if (this.#isAbandoned) throw this.gate.failure?.cause;
    return super.verify(mayCommit);
  }

  /** A query starts when it is awaited, and postgres.js awaits an array that the callback returns. */
  toAwaited(result: unknown): unknown {
    return Array.isArray(result) ? Promise.all(result) : result;
  }
}

function handleOf(tx: any, gate: StatementGate, patches: PatchCheck): object {
  const nest: Interceptor = (call, args) => {
    const withHandle =
      (work: any): unknown =>
      (nested: unknown) =>
        work(handleOf(nested, gate, patches));
    return gate.runSavepoint(() => call(args.map((each) => (typeof each === 'function' ? withHandle(each) : each))));
  };
  const methods = createHandle(tx, {
    unsafe(call, args) {
      const query: unknown = call(args);
      patches.requireMethods(query, ['reject']);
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
  intercept(query, {
    handler(call, args) {
      try {
        gate.check(query.strings);
      } catch (error) {
        return query.reject(error);
      }
      return call(args);
    },
  });
  return query;
}

/** Bun hides the handler of a query, so the gate sees the methods that start it. Bun doesn't send a rejected query. */
function checkBunQuery(query: any, statement: unknown, gate: StatementGate): unknown {
  const start: Interceptor = (call, args) => {
    restore();
    try {
      gate.check(statement);
    } catch (error) {
      query.reject(error);
    }
    return call(args);
  };
  const restore = intercept(query, forMethods(['then', 'catch', 'finally', 'execute', 'run'], start));
  return query;
}
