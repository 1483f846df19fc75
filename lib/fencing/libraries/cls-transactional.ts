import { hasMethods } from '../../common/has-methods.js';
import { ignoringErrors, isObject } from '../../common/passive-reading.js';
import { runInTransaction } from '../transactions/beginning.js';
import { hookOnce, intercept, replacingTransaction, type Interceptor } from '../transactions/interceptors.js';
import { textOf } from '../transactions/statement-kinds.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { readProvided, watchPromise } from '../transactions/watching.js';
import { callUnseen, type ReadTransaction, type Source } from './library.js';
import { sessionOfClient } from './pg.js';

/** The host of `@nestjs-cls/transactional`. Its adapter shows the end of a transaction, also of an unknown library. */
export const clsTransactionHost: Source = {
  methods: ['withoutTransaction', 'isTransactionActive'],
  hasContext: true,
  // The host can keep a transaction after its end, for code that nobody has awaited. So its library is asked too.
  read: (host, readInner) => (callUnseen(host, 'isTransactionActive') ? readInner(host.tx) : undefined),
  attach(host, readInner) {
    const begin: Interceptor = (call, args) => watchTransaction(call, args, readInner);
    hookOnce(host._options, { wrapWithTransaction: begin, wrapWithNestedTransaction: begin });
  },
};

function watchTransaction(
  call: (args: unknown[]) => PromiseLike<unknown>,
  [options, work, setTx, outerTx]: any[],
  readInner: ReadTransaction,
): unknown {
  const run: Parameters<typeof watchPromise>[0] = (register, check) => {
    let transaction: ObservedTransaction | undefined;
    const registerAndSet = (tx?: object): void => {
      // The hook of its own library knows more about a transaction.
      if (isObject(tx) && !hasOwnHook(tx)) register(tx);
      if (isObject(tx)) transaction = ignoringErrors(() => readInner(tx));
      setTx(tx);
    };
    const runWork = (...args: unknown[]): unknown =>
      check(outerTx ? work(...args) : runInTransaction(transaction, () => work(...args)));
    return call([options, runWork, registerAndSet, outerTx]);
  };
  const createWatch = (tx: object): TransactionWatch => {
    if (!hasMethods(tx, 'oneOrNone', 'txIf')) return new TransactionWatch(undefined, options?.isolationLevel);
    const watch = new TransactionWatch(() => sessionOfClient(tx));
    readPgPromise(tx, watch);
    return watch;
  };
  return watchPromise(run, createWatch, outerTx);
}

/** Drizzle, Prisma 8 and postgres.js. */
function hasOwnHook(tx: object): boolean {
  return ['$with', 'toSql', 'unsafe'].some((name) => hasMethods(tx, name)) && readProvided(tx) !== undefined;
}

/** pg-promise ends its own savepoints with these. Their beginning comes before their callback, and so is not seen. */
const END_OF_OWN_SAVEPOINT = /^(?:rollback to|release) savepoint sp_/i;

/** Each task and savepoint of pg-promise has an object of its own, whose methods all call `query`. */
function readPgPromise(task: object, watch: TransactionWatch): object {
  const nest = replacingTransaction((inner) => readPgPromise(inner, watch));
  const undo = watch.savepointBegun();
  const read = watch.readStatements();
  const query: Interceptor = (call, args) => {
    if (!END_OF_OWN_SAVEPOINT.test(textOf(args[0]))) return read(call, args);
    if (/^rollback/i.test(args[0])) undo();
    return call(args);
  };
  intercept(task, { query, tx: nest, task: nest });
  return task;
}
