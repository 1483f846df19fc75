import { hasMethods } from '../../common/has-methods.js';
import { dialectOfSyntax, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import { afterSenders, beginWithoutCallback, runInTransaction } from '../transactions/beginning.js';
import { CONNECTION_WAIT_MS } from '../transactions/isolation-level.js';
import { forMethods, hookOnce, intercept, type Interceptor } from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { allowOnly, sqlLibrary, type Library } from './library.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import {
  awaitFirstStatement,
  interceptUntilEnd,
  isolationLevels,
  noteCommit,
  watchOnce,
} from '../transactions/watching.js';
import { waitAtMost } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';

const COPYING_METHODS = ['withPlugin', 'withPlugins', 'withPluginAtFront', 'withoutPlugins'];

export const kysely: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, 'executeQuery', 'selectFrom'),
  sessionOf,
  open: (db) => ({
    handle: db,
    exclusive: dialectOfKysely(db) === 'sqlite' ? db : undefined,
    isInTransaction: () => db.isTransaction,
    transaction(run, options) {
      const { isolationLevel } = allowOnly(options, 'isolationLevel');
      const builder =
        isolationLevel === undefined ? db.transaction() : db.transaction().setIsolationLevel(isolationLevel);
      return builder.execute((trx: object) => run(trx, routeKysely));
    },
    patched: { packageName: 'kysely', isReal: (trx) => hasMethods(trx, 'replaceInto') },
    // Kysely doesn't listen for the `error` event of a client of pg, and keeps that client in a private field.
    crashesOnDisconnect: () => true,
  }),
  sources: [{ methods: ['selectFrom', 'withoutPlugins'], read: readTransaction, attach: attachKysely }],
});

function dialectOfKysely(db: any): SqlSession['dialect'] {
  return dialectOfSyntax(db.withoutPlugins().selectFrom('t').selectAll().where('c', '=', 1).compile().sql);
}

function sessionOf(trx: any): SqlSession {
  requireTransaction(trx.isTransaction, 'db.transaction().execute()');
  const plain = trx.withoutPlugins();
  const dialect = dialectOfKysely(trx);
  const run = (sql: string, params: unknown[]): unknown =>
    plain.executeQuery(toCompiled(forDriver(dialect, sql), params));
  // `withSchema()` is a plugin, which adds the schema to each table.
  const [table] = trx.selectFrom('t').selectAll().compile().query.from.froms;
  return { dialect, schema: table.table?.schema?.name, run };
}

/** Routes the statements of a transaction through the gate, also those of its copies with other plugins, and returns it. */
export function routeKysely(trx: any, gate: StatementGate): object {
  const route = (each: object): object => {
    const copy: Interceptor = (call, args) => route(call(args));
    intercept(each, {
      executeQuery: gate.shared(gate.asynchronous),
      stream: gate.shared(gate.synchronous),
      ...forMethods(COPYING_METHODS, copy),
    });
    return each;
  };
  const executor = trx.getExecutor?.();
  gate.patches.requireMethods(executor, ['stream', ...COPYING_METHODS]);
  route(executor);
  return trx;
}

/** Each step of a builder returns a new one, which hides its options. */
export function attachKysely(db: any): void {
  const note = (object: object, level: unknown): object => {
    isolationLevels.set(object, level);
    return object;
  };
  const execute: Interceptor = (call, [work], builder) => {
    const noteBegin = (trx: any): ObservedTransaction | undefined => {
      noteConnection(trx, isolationLevels.get(builder));
      return readTransaction(trx);
    };
    if (!work) return beginWithoutCallback(() => call([]), noteBegin);
    const run = (trx: object): unknown => runInTransaction(noteBegin(trx), () => work(trx));
    return noteCommit(afterSenders(() => call([run])));
  };
  for (const builder of [db.transaction(), db.startTransaction()])
    hookOnce(Object.getPrototypeOf(builder), {
      setIsolationLevel: (call, args) => note(call(args), args[0]),
      setAccessMode: (call, args, self) => note(call(args), isolationLevels.get(self)),
      execute,
    });
}

/** The copies and savepoints of a transaction have its connection. */
function noteConnection(trx: any, level: unknown): void {
  void trx.getExecutor().provideConnection(async (connection: object) => {
    isolationLevels.set(connection, level);
    awaitFirstStatement(connection, connection, ['executeQuery', 'streamQuery']);
  });
}

const watches = new WeakMap<object, Promise<TransactionWatch>>();

function readTransaction(trx: any): ObservedTransaction | undefined {
  if (!trx.isTransaction) return undefined;
  // Only a transaction of `startTransaction()` has these two.
  return {
    isOpen: () => !trx.isCommitted && !trx.isRolledBack,
    watch: () => watches.getOrInsertComputed(trx, findWatch),
  };
}

/**
 * Only the connection is the same for the copies and savepoints of a transaction. But a stream keeps it, while its
 * reader awaits the locked call. That call then gets a watch that is connected later.
 */
async function findWatch(trx: any): Promise<TransactionWatch> {
  let connection: any;
  // At the commit, the transaction itself takes no more statements.
  const run = async (sql: string): Promise<unknown> => (connection ?? trx).executeQuery(toCompiled(sql, []));
  const early = new TransactionWatch(() => ({ dialect: dialectOfKysely(trx), run }), isolationLevels.get(trx));
  let watch = early;
  const connect = async (given: object): Promise<void> => {
    connection = given;
    early.hasBegunWith(isolationLevels.get(given));
    watch = watchOnce(given, () => watchConnection(given, early));
    if (watch !== early) watch.onEnd(() => early.end(watch.hasSucceeded));
  };
  // Kysely refuses the connection after the end of the transaction.
  const connected = trx
    .getExecutor()
    .provideConnection(connect)
    .catch(() => early.end(false));
  await waitAtMost(systemRuntime, CONNECTION_WAIT_MS, connected);
  return watch;
}

function watchConnection(connection: object, watch: TransactionWatch): TransactionWatch {
  return interceptUntilEnd(connection, watch, {
    executeQuery: watch.readStatements(),
    streamQuery: watch.using('read'),
    // Some dialects end a transaction without a statement.
    commitTransaction: watch.ending(true),
    rollbackTransaction: (call, args) => (args[0] ? call(args) : watch.ending(false)(call, args)),
  });
}

function toCompiled(sql: string, parameters: unknown[]): object {
  const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
  return { sql, parameters, query, queryId: { queryId: 'nestjs-fenced-lock' } };
}
