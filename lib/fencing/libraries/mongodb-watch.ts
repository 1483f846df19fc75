import type { Access } from '../../locks/keeping/keeper.js';
import { refuseBeforeSenders } from '../../locks/keeping/listener-loan.js';
import { afterSenders, enterTransaction, inOwnContext, runInTransaction } from '../transactions/beginning.js';
import { after, before, hookOnce, type Interceptor } from '../transactions/interceptors.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { findWatch, interceptUntilEnd, watchOnce } from '../transactions/watching.js';
import { callUnseen, type Source } from './library.js';

/** What the methods of a collection do. The others call one of these, or can't be in a transaction. */
const ACCESSES: readonly (readonly [RegExp, Access])[] = [
  [/^insert/, 'blind write'],
  [/^(?:update|replace|delete|findOneAnd|bulkWrite|initialize\w+BulkOp)/, 'write'],
  [/^(?:find|aggregate|count|distinct)/, 'read'],
];

/** The prototypes of the sessions whose collections say what each operation does. */
const hookedSessions = new WeakSet<object>();

/** By the handle that the work of `fencedTransaction` gets instead. */
export const sessionsOfHandles = new WeakMap<object, object>();

export const MONGO_SOURCES: readonly Source[] = [
  { methods: ['withTransaction', 'advanceClusterTime'], read: readSession },
  { methods: ['useDb', 'startSession'], hasContext: true, read: readContext, attach },
];

/** For the option `transactionAsyncLocalStorage` of Mongoose. */
function readContext({ base }: any): ObservedTransaction | undefined {
  const session: object | undefined = base?.transactionAsyncLocalStorage?.getStore()?.session;
  return session && readSession(session);
}

/** Takes the classes from Mongoose, because a connection gets its client only when it connects. */
function attach({ base: { mongo } }: any): void {
  const [session, collection] = [mongo.ClientSession.prototype, mongo.Collection.prototype];
  const operations = Object.getOwnPropertyNames(collection).flatMap((name) => {
    const access = ACCESSES.find(([pattern]) => pattern.test(name))?.[1];
    return access ? [[name, before((...args) => noteOperation(args.at(-1)?.session, access))] as const] : [];
  });
  hookOnce(collection, Object.fromEntries(operations));
  hookOnce(session, { startTransaction, withTransaction });
  hookedSessions.add(session);
}

function noteOperation(session: object | undefined, access: Access): void {
  if (session) findWatch(sessionsOfHandles.get(session) ?? session)?.noteAccess(access);
}

const startTransaction: Interceptor = (call, args, session) => {
  refuseBeforeSenders();
  const result = call(args);
  enterTransaction(session)(readSession(session));
  return result;
};

const withTransaction: Interceptor = (call, [work, ...rest], session) => {
  const run = (given: unknown): unknown => runInTransaction(readSession(session), () => work(given));
  return afterSenders(() => inOwnContext(() => call([run, ...rest])));
};

function readSession(session: object): ObservedTransaction {
  return { isOpen: () => callUnseen(session, 'inTransaction'), watch: () => watchOnce(session, watchSession) };
}

/** Each transaction of MongoDB reads from a snapshot. */
function watchSession(session: any): TransactionWatch {
  const watch = new TransactionWatch(undefined, 'snapshot');
  watch.statementsAreShown();
  const isHooked = hookedSessions.has(Object.getPrototypeOf(session));
  if (isHooked && session.transaction?.isStarting) watch.hasJustBegun();
  const endUnlessRepeated = (hasSucceeded: boolean, error: any): unknown =>
    error?.hasErrorLabel?.('UnknownTransactionCommitResult') || watch.end(hasSucceeded);
  return interceptUntilEnd(session, watch, {
    // The driver asks this before each operation.
    inTransaction: watch.using(isHooked ? 'none' : 'other'),
    commitTransaction: (call, args) => after(call(args), endUnlessRepeated),
    abortTransaction: watch.ending(false),
    // These follow a commit with an unknown result that is not repeated.
    endSession: watch.ending(false),
    startTransaction: (call, args) => {
      const result = call(args);
      void watch.end(false);
      return result;
    },
  });
}
