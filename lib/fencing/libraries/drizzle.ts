import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { dialectOfSyntax, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import type { Database, Guard, LibraryOptions } from '../transactions/database.js';
import { hookOnce, intercept, type Interceptor } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { ifAny, sqlClaim, type Library } from './library.js';
import { ignoreConnectionErrors, isPgClient, stateOfPg, watchPg } from './pg.js';
import { openSqlite } from './sqlite.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { isolationLevels, readProvided, UNSEEN, watchPromise } from '../transactions/watching.js';
import { watchMysql } from './mysql2.js';

export const drizzle: Library = {
  recognizes: (db) => hasMethods(db?.dialect, 'sqlToQuery'),
  claim: sqlClaim(sessionOf),
  open(db): Database {
    const client = db.$client;
    // A synchronous transaction would commit at the first `await`.
    if (db.resultKind === 'sync' && client) {
      checkPatches(db).require(db.session?.client !== undefined);
      return openSqlite(client, db, (handle) =>
        db.session ? derive(withSession(db, derive(db.session, { client: handle })), { $client: handle }) : db,
      );
    }
    const pool = client?.pool ?? client;
    const isSingleConnection =
      db.resultKind !== undefined || isPgClient(client) || hasMethods(client, 'beginTransaction');
    return {
      handle: db,
      pool,
      exclusive: isSingleConnection ? (pool ?? db) : undefined,
      isInTransaction: () => hasMethods(db, 'rollback'),
      transaction: (run, options) => transaction(db, run, options),
    };
  },
  sources: [
    { methods: ['$with', 'rollback'], read: readTransaction },
    // The result of `withReplicas()` has the session of the primary.
    {
      methods: ['selectDistinct', 'transaction'],
      attach: (db) => db.resultKind === 'sync' || hookTransactions(db.session),
    },
  ],
};

function checkPatches(db: any): PatchCheck {
  const patches = new PatchCheck('drizzle-orm', hasMethods(db, 'selectDistinct', '$with'));
  const [relationalBuilder] = Object.values<object>(db.query ?? {});
  patches.require(relationalBuilder === undefined || 'session' in relationalBuilder);
  return patches;
}

function sessionOf(tx: any): SqlSession {
  if (tx.resultKind === 'sync') {
    const remedy =
      "a synchronous transaction can't await the claim. Use `fencedTransaction(db, lock, work)` instead of `db.transaction()`.";
    throw new LockOptionsError('db', tx, remedy);
  }
  requireTransaction(hasMethods(tx, 'rollback'), 'db.transaction()');
  const dialect = dialectOfSyntax(`${tx.dialect.escapeName('c')} = ${tx.dialect.escapeParam(0)}`);
  const run = (sql: string, params: unknown[], reads: boolean): unknown => {
    const query = { getSQL: () => ({ toQuery: () => ({ sql: forDriver(dialect, sql), params }) }) };
    return dialect === 'sqlite' ? tx[reads ? 'all' : 'run'](query) : tx.execute(query);
  };
  return { dialect, run };
}

async function transaction(db: any, run: (guard: Guard) => Promise<void>, options: LibraryOptions): Promise<void> {
  let removeListener: (() => void) | undefined;
  try {
    await db.transaction((tx: any) => {
      const connection = isPgClient(tx.session?.client) ? tx.session.client : undefined;
      if (connection) removeListener = ignoreConnectionErrors(connection);
      const patches = checkPatches(tx);
      const connect = (gate: StatementGate): object => (tx.session ? handleOf(tx, gate) : tx);
      return run(
        new SqlGuard({ session: sessionOf(tx), handle: db, connection, patches, sessionOfWork: sessionOf, connect }),
      );
    }, ifAny(options));
  } finally {
    removeListener?.();
  }
}

/** Each driver has its own client, but the session prepares all statements. Drizzle commits through the original. */
function handleOf(tx: any, gate: StatementGate): object {
  const session = derive(tx.session, {});
  intercept(session, { prepareQuery: (call, args) => handleOfQuery(call(args), args[0], gate) });
  const handle = withSession(tx, session);
  intercept(handle, {
    transaction(call, [work, ...rest]) {
      // Some drivers keep the session in a nested transaction, and others create one.
      const runNested = (nested: any): unknown => work(nested.session === session ? nested : handleOf(nested, gate));
      return gate.runSavepoint(() => call([runNested, ...rest]));
    },
  });
  return handle;
}

function handleOfQuery(prepared: any, statement: unknown, gate: StatementGate): object {
  // The methods call each other. They do that on the original, so each statement passes the gate once.
  const send =
    (name: string): Interceptor =>
    (_call, args) =>
      gate.send(statement, () => prepared[name](...args));
  const handle = derive(prepared, {});
  for (const name of ['execute', 'run', 'all', 'get', 'values']) intercept(handle, { [name]: send(name) });
  intercept(handle, {
    // Its argument has the values of the placeholders, which can look like a statement.
    iterator(call, args) {
      gate.check(statement);
      return call(args);
    },
  });
  return handle;
}

/** Returns a copy of a database or a transaction that sends all statements to `session`, also its relational queries. */
function withSession(db: any, session: object): any {
  const builders = Object.entries<object>(db.query ?? {}).map(([name, builder]) => [
    name,
    derive(builder, { session }),
  ]);
  return derive(db, { session, query: Object.fromEntries(builders) });
}

function derive(original: object, properties: object): any {
  return Object.assign(Object.create(original), properties);
}

function readTransaction(tx: any): ObservedTransaction | undefined {
  // A synchronous transaction has committed before locked work begins.
  if (!tx.session || tx.resultKind === 'sync') return undefined;
  const { client } = tx.session;
  const provided = readProvided(tx);
  const watch = watchOfDriver(tx);
  if (!watch) return provided ?? UNSEEN;
  return { state: provided?.state ?? (client.getTransactionStatus ? () => stateOfPg(client) : UNSEEN.state), watch };
}

function watchOfDriver(tx: any): (() => TransactionWatch) | undefined {
  const { client } = tx.session;
  if (isPgClient(client) && client.connection) return () => watchPg(client);
  return hasMethods(client, 'beginTransaction', 'query')
    ? () => watchMysql(client, isolationLevels.get(tx))
    : undefined;
}

/**
 * Other drivers, such as postgres.js, commit where the transaction itself doesn't show it.
 * @param outerTx given for its savepoints
 */
function hookTransactions(target: object, outerTx?: object): void {
  const begin: Interceptor = (call, [work, ...rest]) => {
    const level: unknown = outerTx ? isolationLevels.get(outerTx) : rest[0]?.isolationLevel;
    const run: Parameters<typeof watchPromise>[0] = (register, check) => {
      const runWork = (tx: any): unknown => {
        const watch = register(tx);
        isolationLevels.set(tx, level);
        hookTransactions(tx, tx);
        if (!watchOfDriver(tx) && tx.session !== (outerTx as any)?.session) readQueries(tx.session, watch);
        return check(work(tx));
      };
      return call([runWork, ...rest]);
    };
    return watchPromise(run, (tx) => new TransactionWatch(() => sessionOf(tx), level), outerTx);
  };
  hookOnce(target, { transaction: begin });
}

function readQueries(session: object, watch: TransactionWatch): void {
  watch.statementsAreShown();
  const prepareQuery: Interceptor = (call, args) => {
    if (watch.noteStatement(args[0].sql) === 'rollback') watch.rolledBackTo(undefined);
    return call(args);
  };
  watch.onEnd(intercept(session, { prepareQuery }));
}
