import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { isObject } from '../../common/passive-reading.js';
import type { Access } from '../../locks/keeping/keeper.js';
import { hasCode } from '../database-errors.js';
import { dialectOf, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import { afterSenders, runInTransaction } from '../transactions/beginning.js';
import { FailedCommit, type LibraryOptions } from '../transactions/database.js';
import { after, hookOnce, intercept, type Interceptor } from '../transactions/interceptors.js';
import { isMissingMark } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { ifAny, sqlLibrary, type Library, type RunGuarded } from './library.js';
import { TransactionWatch, type ObservedTransaction } from '../transactions/transaction-watch.js';
import { isolationLevels, noteCommit, UNSEEN } from '../transactions/watching.js';
import { setImmediate } from '../../common/runtime.js';

const CANNOT_BE_PREPARED = '1295';
const TRANSACTION_CLOSED = 'P2028';
const SCOPE = Symbol.for('prisma.client.transaction.scope_context');

const UNKNOWN_SCHEMA =
  'fencedTransaction() no longer finds the schema of the adapter. Without the option `schema`, it can claim in another table of tokens, and accept a stale token.';

const blameWrapper = (effect: string): string =>
  `A wrapper of \`$transaction\` has started the transaction on another Prisma client. ${effect} ` +
  'Let the wrapper pass on its `this`, as in `super.$transaction(...args)` or `original.apply(this, args)`, without `bind`. ' +
  'If nothing wraps that method, update nestjs-fenced-lock for your version of @prisma/client.';

export const prisma: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, '$queryRawUnsafe'),
  sessionOf,
  open: (db) => ({
    handle: db,
    // Clients with extensions share it.
    pool: db._engineConfig,
    exclusive: dialectOf(db._activeProvider) === 'sqlite' ? db._engineConfig : undefined,
    isInTransaction: () => !hasMethods(db, '$connect'),
    transaction: (run, options) => transaction(db, run, options),
    patched: { packageName: '@prisma/client', isReal },
  }),
  sources: [{ methods: ['$queryRawUnsafe', '$executeRawUnsafe'], isProxy: true, read: readTransaction, attach }],
});

function sessionOf(tx: any): SqlSession {
  requireTransaction(!hasMethods(tx, '$connect'), 'prisma.$transaction()');
  const dialect = dialectOf(tx._activeProvider);
  return {
    dialect,
    schema: tx._engineConfig?.adapter?.options?.schema,
    preparesAll: true,
    async run(sql, params, reads) {
      try {
        return await tx[reads ? '$queryRawUnsafe' : '$executeRawUnsafe'](forDriver(dialect, sql), ...params);
      } catch (cause) {
        throw hasCode(cause, CANNOT_BE_PREPARED) ? Object.assign(noSavepoints(), { cause }) : cause;
      }
    },
  };
}

function noSavepoints(): LockOptionsError {
  const remedy =
    'on MySQL, `fencedTransaction` needs a version with nested transactions, such as 7.10. Upgrade Prisma, or call `claimFence` in `$transaction()`.';
  return new LockOptionsError('db', 'of this version of Prisma', remedy);
}

function transaction(db: any, run: RunGuarded, options: LibraryOptions): Promise<unknown> {
  // A transaction shares its methods with its client, so this call needs a copy of the client. An empty extension makes
  // one. An extension for queries would also copy their arguments, which loses methods such as `toJSON()`.
  const client = db.$extends?.({}) ?? db;
  const route = (tx: any, gate: StatementGate): object => {
    gate.patches.require(db._engineConfig !== undefined, UNKNOWN_SCHEMA);
    if (client !== db) intercept(client, { _executeRequest: requestThrough(gate) });
    if (tx._executeRequest !== client._executeRequest) gate.patches.foundBypass(blameWrapper);
    return tx;
  };
  // Prisma prepares each statement, and MySQL can't prepare `SAVEPOINT`. A nested transaction of Prisma has one.
  const callback = (tx: any): Promise<void> =>
    dialectOf(db._activeProvider) === 'mysql' && hasMethods(tx, '$transaction')
      ? runInSavepoint(tx, (nested) => run(nested, route, 'library'))
      : run(tx, route);
  return client.$transaction(callback, ifAny(options));
}

/** Sees each request after all extensions of the application. */
function requestThrough(gate: StatementGate): Interceptor {
  const send = gate.shared((call, args) => {
    const [{ model, args: statement }] = args;
    return gate.send(model === undefined ? statement : undefined, () => call(args));
  });
  return async (call, args) => {
    if (args[0]?.transaction?.kind !== 'batch') return send(call, args);
    const remedy =
      'Prisma would run it outside of the guarded transaction, so it was not sent. Await the queries one after the other. ' +
      'If an extension adds the batch for row-level security, give the client without it, and call `set_config` at the start of the work.';
    throw new LockOptionsError('query', 'in a batch of $transaction', remedy);
  };
}

/** The savepoint can only be released in the transaction that has set it. */
async function runInSavepoint(tx: any, run: (tx: object) => Promise<void>): Promise<void> {
  let hasRun = false;
  try {
    await tx.$transaction((nested: object) => run(nested).then(() => (hasRun = true)));
  } catch (cause) {
    throw hasRun && isMissingMark(cause) ? new FailedCommit({ reason: 'ended', cause }) : cause;
  }
}

/** A deep mock is a Proxy too, but has no version. */
function isReal(client: any): boolean {
  return typeof client._clientVersion === 'string';
}

/** Clients with extensions, and transactions, inherit the method of the original client. */
function attach(client: any): void {
  const $transaction: Interceptor = (call, args, self) => {
    const [work, options] = args;
    if (typeof work !== 'function') return call(args);
    const isNested = !('$connect' in self);
    const level: unknown = options?.isolationLevel ?? self._engineConfig.transactionOptions.isolationLevel;
    let engine: Engine | undefined;
    let id: unknown;
    const run = (tx: any): unknown => {
      // A test can have replaced the method.
      if (!isObject(tx) || !readTransaction(tx)) return work(tx);
      isolationLevels.set(tx, isNested ? isolationLevels.get(self) : level);
      if (isNested) return work(tx);
      engine = engineOf(tx);
      engine.running.set((id = idOf(tx)), 'unused');
      return runInTransaction(readTransaction(tx), () => work(tx));
    };
    const begin = (): Promise<unknown> => call([run, ...args.slice(1)]);
    if (isNested) return begin();
    return noteCommit(Promise.resolve(afterSenders(begin)).finally(() => engine?.running.delete(id)));
  };
  if (isReal(client)) hookOnce(client._originalClient, { $transaction });
}

function readTransaction(tx: object): ObservedTransaction | undefined {
  return '$connect' in tx || !isReal(tx) ? undefined : { ...UNSEEN, watch: () => watchTransaction(tx) };
}

interface OpenTransaction {
  readonly watch: TransactionWatch;
  /** The nested transactions that are open, and the outermost one. Version 6 has none. */
  readonly stack: readonly unknown[] | undefined;
}

/** The transactions of one client, by their id. */
interface Engine {
  readonly open: Map<unknown, OpenTransaction>;
  /** Those that a provider has begun, and that have not ended. */
  readonly running: Map<unknown, 'unused' | 'used'>;
}

const engines = new WeakMap<object, Engine>();

function engineOf(tx: any): Engine {
  return engines.getOrInsertComputed(tx._engine, () => watchClient(tx));
}

function idOf(tx: any): unknown {
  let id: unknown;
  // The callback gets the transaction at once, and sends nothing.
  void tx._createPrismaPromise(async (given: { id: unknown }) => (id = given.id)).then();
  return id;
}

async function watchTransaction(tx: any): Promise<TransactionWatch | undefined> {
  const stack: unknown[] | undefined = tx[SCOPE]?.scopeState?.stack;
  if (stack?.length === 0) return undefined;
  const { open, running } = engineOf(tx);
  const id = idOf(tx);
  const known = open.get(id);
  if (known) return known.watch;
  const level = tx._activeProvider === 'mongodb' ? 'snapshot' : isolationLevels.get(tx);
  const watch = new TransactionWatch(() => sessionOf(tx), level);
  watch.statementsAreShown();
  if (running.get(id) === 'unused') watch.hasJustBegun();
  open.set(id, { watch, stack });
  watch.onEnd(() => open.delete(id));
  // Only a statement shows whether a transaction of version 6 has ended already.
  if (!stack && !running.has(id))
    await tx.$queryRawUnsafe('SELECT 1').catch((error: any) => error?.code === TRANSACTION_CLOSED && watch.end(false));
  return watch;
}

/** All transactions of a client share its engine and its handler of requests. */
function watchClient({ _engine: engine, _requestHandler: handler }: any): Engine {
  const open: Engine['open'] = new Map();
  const running: Engine['running'] = new Map();
  const request: Interceptor = (call, args) => {
    const [{ transaction: given, model, action, args: statement }] = args;
    if (running.has(given?.id)) running.set(given.id, 'used');
    const watch = open.get(given?.id)?.watch;
    if (!watch) return call(args);
    if (model === undefined) return watch.readStatements()(() => call(args), [statement?.query]);
    watch.noteAccess(accessOf(action, watch));
    return after(call(args), (hasSucceeded, error) => hasSucceeded || watch.noteError(error));
  };
  const transaction: Interceptor = (call, args) => {
    const [action, , info] = args;
    const { watch, stack } = open.get(action === 'start' ? info?.newTxId : info?.id) ?? {};
    if (!watch) return call(args);
    if (!stack || stack.length <= 1) {
      const end = (): unknown => watch.ending(action === 'commit')(call, args);
      return action === 'commit' ? watch.checkAndCommit(end) : end();
    }
    if (action === 'start') watch.savepointSet(stack.at(-1));
    if (action === 'rollback') watch.rolledBackTo(stack.at(-1));
    // If the outermost callback ends before a nested one, Prisma rolls back each level, and then empties the stack.
    return after(call(args), () => void setImmediate(() => stack.length === 0 && void watch.end(false)));
  };
  intercept(handler, { request });
  intercept(engine, { transaction });
  return { open, running };
}

function accessOf(action: string, { dialect }: TransactionWatch): Access {
  if (!/^(?:create|update|upsert|delete)/.test(action)) return 'read';
  return action.startsWith('create') || dialect === 'mysql' ? 'blind write' : 'write';
}
