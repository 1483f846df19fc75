import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import { requireTransaction, type SqlSession } from '../sql-session.js';
import type { Database, Guard } from '../transactions/database.js';
import { intercept, type Interceptor } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { ifAny, sqlClaim, type Library } from './library.js';

/** Version 8 shares no method with earlier versions of Prisma. */
export const prisma8: Library = {
  // The methods come first, because a transaction of Prisma 7 throws if its symbols are listed.
  recognizes: (db) =>
    hasMethods(db?.raw, 'sql') ||
    (hasMethods(db, 'query', 'execute') && findSymbol(db, 'activitySource') !== undefined),
  claim: sqlClaim(sessionOf),
  open(db): Database {
    checkSupport(db, 'the client that `postgres()` of Prisma returns');
    return {
      handle: db,
      isInTransaction: () => isTransaction(db),
      isTimeout: (error) => hasCode(error, 'RUNTIME.TRANSACTION_TIMEOUT'),
      transaction: (run, options) => db.transaction((tx: object) => run(createGuard(db, tx)), ifAny(options)),
    };
  },
};

function isTransaction(db: object): boolean {
  return 'invalidated' in db;
}

/** The runtime, its connections and their transactions can run a statement, but can't build one. */
function checkSupport(db: any, expected: string): void {
  if (!hasMethods(db.raw, 'sql') || !hasMethods(db, 'query', 'execute', 'transaction')) {
    throw new LockOptionsError('db', db, `it can't build and run the statement of a claim. Give ${expected}.`);
  }
  const { target } = db.raw.sql`SELECT 1`.affectedCount().build().meta;
  if (target === 'postgres') return;
  const remedy =
    'guarded writes support Prisma 8 only on PostgreSQL. ' +
    'In a transaction, give `claimFence` an object with `dialect` and `query(sql, params)`.';
  throw new LockOptionsError('database', target, remedy);
}

function sessionOf(tx: any): SqlSession {
  checkSupport(tx, 'the `tx` that `db.transaction()` of Prisma passes to its callback');
  requireTransaction(isTransaction(tx), 'db.transaction()');
  // The statements of the guard must not pass the gate, which replaces these methods.
  const [query, execute] = [tx.query.bind(tx), tx.execute.bind(tx)];
  const run = (sql: string, params: unknown[], reads: boolean): unknown => {
    const statement = tx.raw.sql(sql.split('?'), ...params);
    if (!reads) return execute(statement.affectedCount().build());
    return query(statement.returnsRow(columnsOf(sql)).build());
  };
  return { dialect: 'postgres', run };
}

/** Prisma needs the type of each column. The guard reads a claim, a setting, or the text of an expression. */
function columnsOf(sql: string): object {
  const text = { codecId: 'pg/text@1', nullable: true };
  if (sql.startsWith('SHOW')) return { transaction_isolation: text };
  if (!sql.startsWith('INSERT')) return { value: text };
  return { token: 'pg/int8@1', ...(sql.endsWith('AS timeout') && { timeout: text }) };
}

function createGuard(db: object, tx: object): Guard {
  const patches = new PatchCheck('@prisma/orm-postgres', hasMethods(tx, 'toSql'));
  return new SqlGuard({
    session: sessionOf(tx),
    handle: db,
    patches,
    sessionOfWork: sessionOf,
    connect(gate) {
      // `tx` inherits from an object of this transaction alone, which also runs the statements of `tx.orm`.
      const scope = Object.getPrototypeOf(tx);
      const prepared = ['preparedStatementExecute', 'preparedStatementQuery'].map((name) => keyOf(scope, name));
      patches.requireMethods(scope, ['execute', 'query', 'transaction', ...prepared]);
      patches.requireMethods(scope[keyOf(scope, 'activitySource')], ['startActivity']);
      route(scope, gate);
      return tx;
    },
  });
}

/** Routes the statements of a transaction through the gate, with those of its savepoints and of each call of the ORM. */
function route(scope: any, gate: StatementGate): object {
  const execute: Interceptor = (call, args) => gate.send(textOf(args[0]), () => call(args));
  const query: Interceptor = (call, args) => {
    const rows = call(args);
    return new rows.constructor(readRows(rows, textOf(args[0]), gate));
  };
  const startActivity: Interceptor = async (call, args) => route(await call(args), gate);
  const transaction: Interceptor = (call, [work, ...rest]) =>
    gate.runSavepoint(() => call([(nested: object) => work(route(nested, gate)), ...rest]));
  intercept(scope, {
    execute,
    query,
    startActivity,
    transaction,
    [keyOf(scope, 'preparedStatementExecute')]: execute,
    [keyOf(scope, 'preparedStatementQuery')]: query,
  });
  intercept(scope[keyOf(scope, 'activitySource')], { startActivity });
  return scope;
}

/** Prisma sends a query when its first row is requested. */
async function* readRows(rows: AsyncIterable<unknown>, text: unknown, gate: StatementGate): AsyncGenerator {
  gate.check(text);
  try {
    yield* rows;
  } catch (error) {
    gate.noteError(error);
    throw error;
  }
}

/** A prepared statement has its text, and a raw one has the parts of its template. */
function textOf(plan: any): unknown {
  return plan?.sql ?? plan?.ast?.parts;
}

function keyOf(scope: object, name: string): PropertyKey {
  return findSymbol(scope, name) ?? name;
}

/** Prisma doesn't register its symbols, so only their descriptions identify them. */
function findSymbol(object: object, description: string): symbol | undefined {
  return Object.getOwnPropertySymbols(object).find((symbol) => symbol.description === description);
}
