import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { isObject } from '../../common/passive-reading.js';
import { dialectOf, requireTransaction, type SqlSession } from '../sql-session.js';
import { afterSenders, beginWithoutCallback, runInTransaction } from '../transactions/beginning.js';
import { forMethods, hookOnce, intercept } from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { attachKnex, routeKnex } from './knex.js';
import { attachKysely, routeKysely } from './kysely.js';
import {
  callUnseen,
  refuseOptions,
  sqlLibrary,
  type Library,
  type ReadTransaction,
  type SqlDatabase,
} from './library.js';
import { EntityChanges, hasEntities } from './mikro-orm-changes.js';
import type { ObservedTransaction, TransactionWatch } from '../transactions/transaction-watch.js';
import { isolationLevels, noteCommit } from '../transactions/watching.js';

export const mikroOrm: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db?.em ?? db, 'getPlatform', 'execute'),
  sessionOf: (db) => sessionOf(db.em ?? db),
  unwrap: (db) => db.em ?? db,
  open(db) {
    // The injected entity manager stands for that of the current request or transaction. Timers and event handlers that
    // have started in a transaction still find its entity manager after the commit.
    const em = (db.em ?? db).getContext(false);
    return openManager(isCompleted(em.getTransactionContext()) ? em.fork() : em);
  },
  sources: [{ methods: ['getUnitOfWork', 'getTransactionContext'], hasContext: true, read: readManager, attach }],
});

/** Version 6 has transactions of Knex, and version 7 those of Kysely. */
function isCompleted(trx: any): boolean {
  return Boolean(trx?.isCompleted?.() ?? (trx?.isCommitted || trx?.isRolledBack));
}

function dialectOfManager(em: any): SqlSession['dialect'] {
  return dialectOf(em.getConnection().getKnex?.().client.dialect ?? em.getPlatform().constructor.name);
}

function sessionOf(em: any): SqlSession {
  requireTransaction(em.isInTransaction(), 'em.transactional()');
  return {
    dialect: dialectOfManager(em),
    schema: em.schema ?? em.config.get('schema'),
    run: (sql, params, reads) => em.execute(sql, params, reads ? 'all' : 'run'),
  };
}

function openManager(em: any): SqlDatabase {
  const hasEarlierEntities = hasEntities(em);
  return {
    handle: em,
    pool: em.config,
    exclusive: dialectOfManager(em) === 'sqlite' ? em.config : undefined,
    isInTransaction: () => em.isInTransaction(),
    isSavepointOf: (tx) => isSavepointOf(em.getTransactionContext(), tx.getTransactionContext()),
    fork: () => em.fork(),
    async transaction(run, options) {
      refuseOptions(options, 'ctx', 'propagation');
      // With the option `clear`, the transaction doesn't see them.
      if (hasEarlierEntities && !options['clear']) throw outdatedEntities();
      // A parallel call can have left its entities here, while this one has waited for its turn or repeated its claim.
      const ownOptions = hasEntities(em) ? { ...options, clear: true } : { ...options };
      await em.transactional((tx: object) => run(tx, route), ownOptions);
    },
    checkFurtherClaim,
    flush,
    // MikroORM also chooses the version of its Knex or Kysely.
    patched: { packageName: '@mikro-orm/core', isReal: (tx) => hasMethods(tx, 'getComparator', 'upsertMany') },
    // Early releases of version 7 don't add the listener that Kysely lacks.
    crashesOnDisconnect: (tx) => usesKysely(tx) && !hasMethods(tx.getConnection(), 'handlePoolErrors'),
  };
}

function outdatedEntities(): LockOptionsError {
  const remedy =
    'its entities were loaded before the claim, so another holder may have changed their rows. ' +
    'Pass `em.fork()`, and load each entity that you read or change inside the callback.';
  return new LockOptionsError('db', 'with loaded entities', remedy);
}

function checkFurtherClaim(em: any): void {
  if (!hasEntities(em)) return;
  const remedy =
    'it claims a further key, but the transaction already has entities, whose rows an earlier holder of that key may have changed. Its work has not run. ' +
    'Give the outer lock all keys, and the inner one `reentrant: true`. Or call `await em.flush()` and `em.clear()` first, and load the entities again.';
  throw new LockOptionsError('nested call of', 'fencedTransaction', remedy);
}

function usesKysely(em: any): boolean {
  return hasMethods(em.getTransactionContext(), 'selectFrom');
}

function route(em: any, gate: StatementGate): object {
  (usesKysely(em) ? routeKysely : routeKnex)(em.getTransactionContext(), gate);
  // After these, the entity manager would send its statements to the pool.
  intercept(em, forMethods(['commit', 'rollback'], gate.ending));
  return em;
}

/** MikroORM writes its entities after the callback, which must happen under the claim. */
async function flush(em: any): Promise<void> {
  await em.flush();
  // MikroORM flushes when its callback has ended, which would run the hooks of a flush a second time.
  const restore = intercept(em, { flush: async () => restore() });
}

/** Version 6 has savepoints of Knex, and version 7 those of Kysely. */
function isOutermost(trx: any): boolean {
  return !trx?.parentTransaction && !trx?.savepointName;
}

/** The transaction around each savepoint that `attach` has seen. */
const parents = new WeakMap<object, object>();

function isSavepointOf(trx: any, outer: object): boolean {
  const parent = trx && (parents.get(trx) ?? trx.parentTransaction);
  return parent !== undefined && (parent === outer || isSavepointOf(parent, outer));
}

const attachedClients = new WeakSet<object>();

/** Only the library below sees the first statement of a transaction. A connection can get its client late, or a new one. */
async function attachClient(connection: any): Promise<void> {
  await connection.ensureConnection?.();
  const client: unknown = connection.getKnex?.() ?? connection.getClient?.();
  if (!isObject(client) || attachedClients.has(client)) return;
  attachedClients.add(client);
  if (hasMethods(client, 'queryBuilder')) attachKnex(client);
  else if (hasMethods(client, 'selectFrom')) attachKysely(client);
}

function attach(em: any, readInner: ReadTransaction): void {
  hookOnce(em.driver.getConnection('write'), {
    async begin(call, args, connection) {
      const { ctx, isolationLevel } = args[0] ?? {};
      if (!ctx) await attachClient(connection);
      const trx: object = await (ctx ? call(args) : afterSenders(() => call(args)));
      isolationLevels.set(trx, ctx ? isolationLevels.get(ctx) : isolationLevel);
      if (ctx && ctx !== trx) parents.set(trx, ctx);
      return trx;
    },
    commit: (call, args) => noteCommit(call(args), () => isOutermost(args[0])),
  });
  hookOnce(Object.getPrototypeOf(em), {
    transactional(call, [work, ...rest], self) {
      const outer: unknown = callUnseen(self, 'getTransactionContext');
      const run = (fork: any): unknown => {
        const trx = fork?.getTransactionContext?.();
        const isNew = trx && trx !== outer && !parents.has(trx);
        return isNew ? runInTransaction(readManager(fork, readInner), () => work(fork)) : work(fork);
      };
      return call([run, ...rest]);
    },
    begin: (call, args, self) =>
      args[0]?.ctx
        ? call(args)
        : beginWithoutCallback(
            () => call(args),
            () => readManager(self, readInner),
          ),
  });
}

function readManager(em: any, readInner: ReadTransaction): ObservedTransaction | undefined {
  const trx: object | undefined = callUnseen(em, 'getTransactionContext');
  const inner = trx && readInner(trx);
  if (!inner?.watch) return inner;
  const watch = async (): Promise<TransactionWatch | undefined> => {
    const found = await inner.watch!();
    found?.delaysChanges(new EntityChanges(em.getContext?.(false) ?? em));
    return found;
  };
  return { ...inner, watch };
}
