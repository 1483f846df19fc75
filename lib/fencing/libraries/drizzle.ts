import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { dialectOfSyntax, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import { runInTransaction } from '../transactions/beginning.js';
import {
  before,
  createHandle,
  forMethods,
  hookOnce,
  intercept,
  type Interceptor,
} from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { ifAny, sqlLibrary, type Library } from './library.js';
import { ignoreConnectionErrors, isPgClient, readPgClient } from './pg.js';
import { openSqlite } from './sqlite.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { awaitFirstStatement, isolationLevels, readProvided, UNSEEN, watchPromise } from '../transactions/watching.js';
import { watchMysql } from './mysql2.js';

const patched = { packageName: 'drizzle-orm', isReal: (db: unknown) => hasMethods(db, 'selectDistinct', '$with') };

export const drizzle: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db?.dialect, 'sqlToQuery'),
  sessionOf,
  open(db) {
    const client = db.$client;
    // A synchronous transaction would commit at the first `await`.
    if (db.resultKind === 'sync' && client) {
      new PatchCheck(patched.packageName, patched.isReal(db)).require(db.session?.client && hasSessionInBuilders(db));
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
      transaction: (run, options) => db.transaction((tx: object) => run(tx, route), ifAny(options)),
      patched,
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
});

function hasSessionInBuilders(db: any): boolean {
  const [relationalBuilder] = Object.values<object>(db.query ?? {});
  return relationalBuilder === undefined || 'session' in relationalBuilder;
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

function route(tx: any, gate: StatementGate, atEnd: (cleanUp: () => void) => void): object {
  gate.patches.require(hasSessionInBuilders(tx));
  if (isPgClient(tx.session?.client)) {
    gate.watch(tx.session.client);
    atEnd(ignoreConnectionErrors(tx.session.client));
  }
  return tx.session ? handleOf(tx, gate) : tx;
}

/** Each driver has its own client, but the session prepares all statements. Drizzle commits through the original. */
function handleOf(tx: any, gate: StatementGate): object {
  const session = derive(tx.session, {});
  intercept(session, { prepareQuery: (call, args) => handleOfQuery(call(args), args[0], gate) });
  const handle = withSession(tx, session);
  // Some drivers keep the session in a nested transaction, and others create one.
  const transaction = gate.savepoint((nested) => (nested.session === session ? nested : handleOf(nested, gate)));
  intercept(handle, { transaction });
  return handle;
}

function handleOfQuery(prepared: any, statement: unknown, gate: StatementGate): object {
  // The methods call each other. They do that on the original, so each statement passes the gate once.
  const send: Interceptor = (call, args) => gate.send(statement, () => call(args));
  // Its argument has the values of the placeholders, which can look like a statement.
  const iterator = before(() => gate.check(statement));
  return createHandle(prepared, { ...forMethods(['execute', 'run', 'all', 'get', 'values'], send), iterator });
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
  const [provided, ofDriver] = [readProvided(tx), readDriver(tx)];
  if (!ofDriver?.watch) return provided ?? UNSEEN;
  // Only a provider tells this transaction from a later one on the same connection.
  return { isOpen: (provided ?? ofDriver).isOpen, watch: ofDriver.watch };
}

function isMysqlConnection(client: unknown): boolean {
  return hasMethods(client, 'beginTransaction', 'query');
}

function readDriver(tx: any): ObservedTransaction | undefined {
  const { client } = tx.session;
  if (isPgClient(client)) return readPgClient(client);
  // A client of postgres.js has a watch if Nest provides that too.
  if (!isMysqlConnection(client)) return readProvided(client);
  return { ...UNSEEN, watch: () => watchMysql(client, isolationLevels.get(tx)) };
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
        if (!readDriver(tx)?.watch && tx.session !== (outerTx as any)?.session) readQueries(tx.session, watch);
        if (outerTx) return check(work(tx));
        const { client } = tx.session;
        // With this option, MySQL takes the snapshot before the first statement.
        if (rest[0]?.withConsistentSnapshot) watch.noteAccess('other');
        else if (isPgClient(client) || isMysqlConnection(client))
          awaitFirstStatement(client, client, ['query', 'execute']);
        return check(runInTransaction(readTransaction(tx), () => work(tx)));
      };
      return call([runWork, ...rest]);
    };
    return watchPromise(run, (tx) => new TransactionWatch(() => sessionOf(tx), level), outerTx);
  };
  hookOnce(target, { transaction: begin });
}

function readQueries(session: object, watch: TransactionWatch): void {
  watch.statementsAreShown();
  const prepareQuery = before(({ sql }) => watch.noteStatement(sql) === 'rollback' && watch.rolledBackTo(undefined));
  watch.onEnd(intercept(session, { prepareQuery }));
}
