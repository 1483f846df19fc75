import { hasMethods } from '../../common/has-methods.js';
import { dialectOf, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import { afterSenders, beginWithoutCallback, runInTransaction } from '../transactions/beginning.js';
import { before, forMethods, hookOnce, intercept, type Interceptor } from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { refuseOptions, sqlLibrary, unsupportedDatabase, type Library } from './library.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { awaitFirstStatement, noteCommit, watchOnce } from '../transactions/watching.js';
import { readMessagesOfPg } from './pg.js';

/** Those of the drivers. */
const STATEMENT_METHODS = ['query', 'execute', 'all', 'run'];

export const sequelize: Library = sqlLibrary({
  recognizes: (db) => isMainObject(db) || isMainObject(db?.sequelize),
  sessionOf,
  open(db) {
    if (!isMainObject(db)) throw unsupportedDatabase(db);
    return {
      handle: db,
      exclusive: dialectOf(db.getDialect()) === 'sqlite' ? db : undefined,
      transaction: (run, options) =>
        db.transaction({ ...refuseOptions(options, 'transaction') }, (transaction: unknown) => run(transaction, route)),
      patched: {
        packageName: 'sequelize',
        isReal: (tx) => hasMethods(db, 'showAllSchemas') && hasMethods(tx, 'afterCommit'),
      },
      isEndedByWork: (transaction) => Boolean(transaction.finished),
    };
  },
  sources: [
    {
      methods: ['getDialect', 'getQueryInterface'],
      hasContext: true,
      // `_cls` is the namespace of `useCLS`.
      read: (db) => readTransaction(Object.getPrototypeOf(db).constructor._cls?.get('transaction')),
      attach({ queryInterface }) {
        hookOnce(queryInterface, { commitTransaction });
        hookOnce(queryInterface.sequelize, { transaction: begin });
      },
    },
    { methods: ['afterCommit', 'rollback'], read: readTransaction },
  ],
});

function isMainObject(db: unknown): boolean {
  return hasMethods(db, 'getDialect', 'getQueryInterface');
}

function sessionOf(transaction: any): SqlSession {
  requireTransaction(hasMethods(transaction, 'rollback'), 'sequelize.transaction()');
  const db = transaction.sequelize;
  return {
    dialect: dialectOf(db.getDialect()),
    schema: db.options.define?.schema ?? db.options.schema,
    run: (sql, params, reads) => {
      // With `bind`, the statement is prepared, which MySQL can't do with all statements.
      const bind = params.length > 0 ? { bind: params } : {};
      // Sequelize takes the parameters of PostgreSQL for each database.
      return db.query(forDriver('postgres', sql), { ...bind, transaction, type: reads ? 'SELECT' : 'RAW' });
    },
  };
}

function route(transaction: any, gate: StatementGate, atEnd: (cleanUp: () => void) => void): object {
  // Sequelize finishes a transaction before it commits or rolls back, and then refuses its queries itself. After a
  // deadlock, it does that at once, and the connection can already belong to other code.
  const send = gate.shared((call, args) => (transaction.finished ? call(args) : gate.asynchronous(call, args)));
  gate.watch(transaction.connection);
  atEnd(intercept(transaction.connection, forMethods(STATEMENT_METHODS, send)));
  return transaction;
}

const begin: Interceptor = (call, args) => {
  const isSavepoint = Boolean(args[0]?.transaction);
  if (isSavepoint) return call(args);
  const noteBegin = (transaction: any): ObservedTransaction | undefined => {
    const observed = readTransaction(transaction);
    if (observed) awaitFirstStatement(transaction, transaction.connection, [...STATEMENT_METHODS, 'execSql']);
    return observed;
  };
  const work = args.at(-1);
  if (typeof work !== 'function') return beginWithoutCallback(() => call(args), noteBegin);
  const run = (transaction: object): unknown => runInTransaction(noteBegin(transaction), () => work(transaction));
  return afterSenders(() => call([...args.slice(0, -1), run]));
};

const commitTransaction: Interceptor = (call, args) => {
  // Version 5 needs its own promise of Bluebird back. Its caller handles an error.
  const commit = call(args);
  noteCommit(commit, () => !args[0].parent).then(undefined, () => undefined);
  return commit;
};

function readTransaction(transaction: any): ObservedTransaction | undefined {
  // A stand-in of a test never ends.
  if (!transaction?.sequelize) return undefined;
  if (transaction.parent) return readTransaction(transaction.parent);
  return { isOpen: () => !transaction.finished, watch: () => watchOnce(transaction, watchTransaction) };
}

function watchTransaction(transaction: any): TransactionWatch {
  const { connection, options } = transaction;
  const watch = new TransactionWatch(() => sessionOf(transaction), options?.isolationLevel);
  readMessagesOfPg(watch, connection);
  const restore = intercept(connection, {
    ...forMethods(STATEMENT_METHODS, watch.readStatements()),
    execSql: before((request) => watch.noteStatement(request?.sqlTextOrProcedure ?? '')),
    // The driver of SQL Server has methods for savepoints, which take a callback and the name.
    saveTransaction: before((_callback, name) => watch.savepointSet(name)),
    rollbackTransaction: before((_callback, name) => watch.rolledBackTo(name)),
  });
  watch.onEnd(restore);
  let commits = false;
  intercept(transaction, {
    commit(call, args) {
      commits = true;
      return watch.checkAndCommit(() => watch.ending(true)(call, args));
    },
    rollback: watch.ending(false),
    // A rollback drops such a hook, as it does a write.
    afterCommit: watch.using('blind write'),
    // The hooks of `afterCommit` can ask for a kept key. Without `forceCleanup`, this also follows a failed commit.
    cleanup: before(() => transaction.forceCleanup && watch.end(commits)),
  });
  return watch;
}
