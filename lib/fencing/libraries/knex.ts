import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { dialectOf, requireTransaction, type SqlSession } from '../sql-session.js';
import { afterSenders, beginWithoutCallback, runInTransaction } from '../transactions/beginning.js';
import {
  after,
  before,
  hookOnce,
  intercept,
  replacingTransaction,
  type Interceptor,
} from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { traceSavepoints, withTrace } from './knex-trace.js';
import { ifAny, sqlLibrary, type Library } from './library.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { isolationLevels, noteCommit, unusedTransactions, watchOnce } from '../transactions/watching.js';
import { readMessagesOfPg } from './pg.js';

export const knex: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, 'raw', 'queryBuilder'),
  sessionOf,
  open: (db) => ({
    handle: db,
    exclusive: db.client?.dialect === 'sqlite3' ? db.client : undefined,
    isInTransaction: () => db.isTransaction,
    transaction: (run, options) =>
      withTrace(
        (work) => db.transaction(work, ifAny(options)),
        (trx) => run(traceSavepoints(trx), routeKnex),
      ),
    patched: { packageName: 'knex', isReal: (trx) => hasMethods(trx, 'withUserParams') },
    isEndedByWork: (trx) => trx.isCompleted(),
  }),
  sources: [
    { methods: ['queryBuilder', 'isCompleted'], read: readTransaction },
    { methods: ['queryBuilder', 'transactionProvider'], attach: attachKnex },
  ],
});

function sessionOf(trx: any): SqlSession {
  requireTransaction(trx.isTransaction, 'knex.transaction()');
  return { dialect: dialectOf(trx.client?.dialect), run: (sql, params) => trx.raw(sql, params) };
}

/** Routes the statements of a transaction and of its nested transactions through the gate, and returns it. */
export function routeKnex(trx: any, gate: StatementGate): object {
  gate.patches.requireMethods(trx.client, ['transaction']);
  const query = gate.shared((call, args) => {
    const [connection, statement] = args;
    gate.watch(connection);
    // The own `COMMIT` and `ROLLBACK` of Knex are plain text. They must not fail, because Knex would return the
    // connection with its open transaction. After them, it refuses further queries itself.
    return typeof statement === 'string' ? call(args) : gate.send(statement, () => call(args));
  });
  intercept(trx.client, { query, transaction: replacingTransaction((nested) => routeKnex(nested, gate)) });
  return trx;
}

export function attachKnex({ client, context }: any): void {
  hookOnce(client, { transaction: begin });
  hookOnce(context, {
    _transaction: (call, args) => (args[0] ? call(args) : beginWithoutCallback(() => call(args), readTransaction)),
  });
}

/** Without a callback of the application, Knex passes one of its own. */
const begin: Interceptor = (call, [work, ...rest]) => {
  let transaction: any;
  const run = (trx: any): unknown => {
    // The caller can set the level on that object after this call.
    isolationLevels.set(trx, transaction.isolationLevel);
    awaitFirstStatement(trx);
    intercept(trx, { commit: (commit, args) => noteCommit(commit(args)) });
    return runInTransaction(readTransaction(trx), () => work(traceSavepoints(trx)));
  };
  return afterSenders(() => (transaction = withTrace((traced) => call([traced, ...rest]), run)));
};

/** The event also shows the statements of savepoints. */
function awaitFirstStatement(trx: any): void {
  unusedTransactions.add(trx);
  trx.client.once('query', () => unusedTransactions.delete(trx));
}

function readTransaction(trx: any): ObservedTransaction {
  // A savepoint commits with its parent.
  let outermost = trx;
  while (outermost.parentTransaction) outermost = outermost.parentTransaction;
  const watch = (): TransactionWatch => {
    for (let each = trx; each; each = each.parentTransaction) hookStreams(each);
    return watchOnce(outermost, watchTransaction);
  };
  return { isOpen: () => !outermost.isCompleted(), watch };
}

/** Knex emits the errors of a running stream, but drops our refusal before its start, so its reader would wait forever. */
function hookStreams(trx: any): object {
  hookOnce(trx.client, {
    stream: (call, args) =>
      after(call(args), (_, error) => error instanceof LockOptionsError && args[2].destroy(error)),
    transaction: replacingTransaction(hookStreams),
  });
  return trx;
}

function watchTransaction(trx: any): TransactionWatch {
  const watch = new TransactionWatch(() => sessionOf(trx), isolationLevels.get(trx));
  watch.statementsAreShown();
  // These events also show the statements of its savepoints, which have clients of their own.
  trx.client.on(
    'query',
    ({ sql }: { sql: string }) => watch.noteStatement(sql) === 'rollback' && void watch.end(false),
  );
  trx.client.on('query-error', (error: unknown) => void watch.noteError(error));
  // Knex takes no more statements after this call.
  intercept(trx, { commit: (call, args) => watch.checkAndCommit(() => call(args)) });
  intercept(trx.client, {
    query(call, args) {
      const [connection, statement] = args;
      readMessagesOfPg(watch, connection);
      // Only the own statements of Knex are plain text.
      return typeof statement === 'string' ? watch.ending(/^COMMIT/i.test(statement))(call, args) : call(args);
    },
  });
  // SQL Server and Oracle end a transaction without a statement. The promise resolves also after some rollbacks.
  let commits = true;
  intercept(trx, { rollback: before(() => (commits = false)) });
  trx.executionPromise.then(
    () => watch.end(commits),
    () => watch.end(false),
  );
  return watch;
}
