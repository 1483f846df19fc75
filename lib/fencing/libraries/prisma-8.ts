import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import { requireTransaction, type SqlSession } from '../sql-session.js';
import { runInTransaction } from '../transactions/beginning.js';
import { after, hookOnce, intercept, type Interceptor } from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { textOf } from '../transactions/statement-kinds.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { provide, readProvided, watchPromise } from '../transactions/watching.js';
import { ifAny, sqlLibrary, type Library } from './library.js';

/** Version 8 shares no method with earlier versions of Prisma. */
export const prisma8: Library = sqlLibrary({
  // The methods come first, because a transaction of Prisma 7 throws if its symbols are listed.
  recognizes: (db) =>
    hasMethods(db?.raw, 'sql') ||
    (hasMethods(db, 'query', 'execute') && typeof keyOf(db, 'activitySource') === 'symbol'),
  sessionOf,
  open(db) {
    checkSupport(db, 'the client that `postgres()` of Prisma returns');
    return {
      handle: db,
      isInTransaction: () => isTransaction(db),
      isTimeout: (error) => hasCode(error, 'RUNTIME.TRANSACTION_TIMEOUT'),
      transaction: (run, options) => db.transaction((tx: object) => run(tx, routeTransaction), ifAny(options)),
      patched: { packageName: '@prisma/orm-postgres', isReal: (tx) => hasMethods(tx, 'toSql') },
    };
  },
  sources: [
    { methods: ['toSql', 'runtime'], attach: (db) => hookOnce(db, { transaction: begin }) },
    { methods: ['toSql', 'execute'], read: (tx) => (isTransaction(tx) ? readTransaction(tx) : undefined) },
  ],
});

/** What sees the statements of a transaction: the gate of `fencedTransaction`, or only a watch. */
type Gate = Pick<StatementGate, 'send' | 'savepoint' | 'noteError'> & { check(statement: unknown): unknown };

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
  if (sql.startsWith('SHOW')) return { [sql.slice('SHOW '.length)]: text };
  if (!sql.startsWith('INSERT')) return { value: text };
  return { token: 'pg/int8@1', ...(sql.endsWith('AS timeout') && { timeout: text }) };
}

function routeTransaction(tx: any, gate: StatementGate): object {
  const prepared = ['preparedStatementExecute', 'preparedStatementQuery'].map((name) => keyOf(tx, name));
  gate.patches.requireMethods(tx, ['execute', 'query', 'transaction', ...prepared]);
  // `tx.orm` starts each of its calls there, and never uses the methods of `tx`.
  gate.patches.requireMethods(tx[keyOf(tx, 'activitySource')], ['startActivity']);
  return route(tx, gate);
}

/** Routes the statements of a transaction through the gate, with those of its savepoints and of each call of the ORM. */
function route(scope: any, gate: Gate): object {
  const execute: Interceptor = (call, args) => gate.send(statementOf(args[0]), () => call(args));
  const query: Interceptor = (call, args) => {
    const rows = call(args);
    return new rows.constructor(readRows(rows, statementOf(args[0]), gate));
  };
  const startActivity: Interceptor = async (call, args) => route(await call(args), gate);
  intercept(scope, {
    execute,
    query,
    startActivity,
    transaction: gate.savepoint((nested) => route(nested, gate)),
    [keyOf(scope, 'preparedStatementExecute')]: execute,
    [keyOf(scope, 'preparedStatementQuery')]: query,
  });
  intercept(scope[keyOf(scope, 'activitySource')], { startActivity });
  return scope;
}

const begin: Interceptor = (call, [work, ...rest]) =>
  watchPromise(
    (register, check) => {
      const run = (tx: object): unknown => {
        // A test can have replaced the method. And a provider and its Proxy each get a wrapper.
        if (!hasMethods(tx, 'toSql') || !isTransaction(tx) || readProvided(tx)) return work(tx);
        route(tx, toGate(register(tx)));
        return check(runInTransaction(readProvided(tx), () => work(tx)));
      };
      return call([run, ...rest]);
    },
    (tx) => {
      const watch = new TransactionWatch(() => sessionOf(tx), rest[0]?.isolationLevel);
      watch.statementsAreShown();
      return watch;
    },
  );

function toGate(watch: TransactionWatch): Gate {
  const check = (statement: unknown): unknown =>
    watch.noteStatement(textOf(statement)) === 'rollback' && watch.rolledBackTo(undefined);
  return {
    check,
    noteError: (error) => void watch.noteError(error),
    async send(statement, run) {
      check(statement);
      return await run();
    },
    savepoint:
      (routeNested) =>
      (call, [work, ...rest]) => {
        const undo = watch.savepointBegun();
        const run = (nested: object): unknown => work(provide(routeNested(nested), watch));
        return after(call([run, ...rest]), (hasSucceeded) => hasSucceeded || undo());
      },
  };
}

function readTransaction(tx: any): ObservedTransaction {
  return readProvided(tx) ?? { isOpen: () => !tx.invalidated };
}

/** Prisma sends a query when its first row is requested. */
async function* readRows(rows: AsyncIterable<unknown>, text: unknown, gate: Gate): AsyncGenerator {
  gate.check(text);
  try {
    yield* rows;
  } catch (error) {
    gate.noteError(error);
    throw error;
  }
}

/** A prepared statement has its text, and a raw one has the parts of its template. Any other has only its verb. */
function statementOf(plan: any): unknown {
  return (
    plan?.sql ?? plan?.ast?.parts?.filter((part: unknown) => typeof part === 'string').join('?') ?? plan?.ast?.kind
  );
}

/** Prisma doesn't register its symbols, so only their descriptions identify them. Without one, it returns the name. */
function keyOf(scope: object, name: string): PropertyKey {
  // Version 8.0 keeps them in the prototype of `tx`.
  const symbols = [scope, Object.getPrototypeOf(scope) ?? {}].flatMap(Object.getOwnPropertySymbols);
  return symbols.find((symbol) => symbol.description === name) ?? name;
}
