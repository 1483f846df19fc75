import { types } from 'node:util';
import { hasMethods } from '../../common/has-methods.js';
import type { TransactionWatch } from '../transactions/transaction-watch.js';
import { hasCode, IN_FAILED_TRANSACTION, MYSQL_ROLLBACKS, PRISMA_WRITE_CONFLICT } from '../database-errors.js';
import { intercept, type Interceptor } from '../transactions/interceptors.js';

// If the application catches an error, its library can report a commit although the server has rolled back.
// Work with `once` must get no marker then. See docs/design/assumptions.md.

const PRISMA_POSTGRES_PROVIDERS = ['postgres', 'postgresql', 'cockroachdb'];

/** The transactions of `fencedTransaction`, which asks the server itself before the commit. */
export const verifiedTransactions = new WeakSet<object>();

/** After a failed statement, PostgreSQL refuses all others, and answers `COMMIT` with a rollback. */
export async function endIfRefused(watch: TransactionWatch, send: (sql: string) => unknown): Promise<void> {
  try {
    await send('SELECT 1');
  } catch (error) {
    if (hasCode(error, IN_FAILED_TRANSACTION)) await watch.end(false);
  }
}

/** For the libraries that hide the answer to `COMMIT`. It costs a request, so only if a marker waits for the commit. */
export async function endIfAborted(watch: TransactionWatch, tx: any): Promise<void> {
  if (watch.workCount === 0 || verifiedTransactions.has(tx)) return;
  await endIfRefused(watch, (sql) => sendIfPostgres(tx, sql));
}

function sendIfPostgres(tx: any, sql: string): unknown {
  if (PRISMA_POSTGRES_PROVIDERS.includes(tx._activeProvider)) return tx.$queryRawUnsafe(sql);
  const isPgPromise = hasMethods(tx, 'oneOrNone', 'txIf');
  if (isPgPromise) return tx.query(sql);
  const isDrizzleOnPostgres = tx.dialect?.escapeParam?.(0) === '$1';
  return isDrizzleOnPostgres ? tx.execute(sql) : undefined;
}

/**
 * At a deadlock, MySQL rolls back at once, and then commits each later statement by itself. So only the moment of the
 * error separates the work that is lost from the work that is saved. For a method that sends a statement.
 */
export function endsAtDeadlock(watch: TransactionWatch): Interceptor {
  const noteError = async (error: unknown): Promise<void> => {
    if (hasCode(error, ...MYSQL_ROLLBACKS, PRISMA_WRITE_CONFLICT)) await watch.end(false);
  };
  const notingErrors = (callback: (...results: unknown[]) => unknown) =>
    function (this: unknown, ...results: unknown[]): unknown {
      void noteError(results[0]);
      return callback.apply(this, results);
    };
  return (call, args) => {
    const callback = args.at(-1);
    if (typeof callback === 'function') return call([...args.slice(0, -1), notingErrors(callback)]);
    const result: unknown = call(args);
    if (!types.isPromise(result)) return result;
    return result.catch(async (error: unknown) => {
      // The next transaction on this connection gets a new watch only when the keys of this one are free.
      await noteError(error);
      throw error;
    });
  };
}

const watchedForDeadlocks = new WeakSet<TransactionWatch>();

/** For Prisma and Drizzle, where the end of a transaction is seen without its statements. */
export function watchDeadlocks(watch: TransactionWatch, tx: any): TransactionWatch {
  if (!watch.isOpen || watchedForDeadlocks.has(watch)) return watch;
  watchedForDeadlocks.add(watch);
  if (tx._activeProvider === 'mysql') watchRequestsOfPrisma(watch, tx);
  const client = tx.session?.client;
  if (hasMethods(client, 'beginTransaction')) watch.onEnd(intercept(client, { query: endsAtDeadlock(watch) }));
  return watch;
}

/** By the handler that all transactions of a client share, and then by the id of the transaction. */
const prismaInterceptors = new WeakMap<object, Map<unknown, Interceptor>>();

function watchRequestsOfPrisma(watch: TransactionWatch, tx: any): void {
  const handler: object = tx._requestHandler;
  const interceptors = prismaInterceptors.get(handler) ?? new Map<unknown, Interceptor>();
  if (!prismaInterceptors.has(handler)) {
    prismaInterceptors.set(handler, interceptors);
    intercept(handler, {
      request: (call, args) => interceptors.get(args[0].transaction?.id)?.(call, args) ?? call(args),
    });
  }
  const id = prismaTransactionId(tx);
  interceptors.set(id, endsAtDeadlock(watch));
  watch.onEnd(() => interceptors.delete(id));
}

export function prismaTransactionId(tx: any): unknown {
  let id: unknown;
  // The callback gets the transaction at once, and sends nothing.
  void tx._createPrismaPromise(async (transaction: { id: unknown }) => (id = transaction.id)).then();
  return id;
}
