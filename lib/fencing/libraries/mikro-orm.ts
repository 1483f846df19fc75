import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { dialectOf, requireTransaction, type SqlSession } from '../sql-session.js';
import { forMethods, hookOnce, intercept } from '../transactions/interceptors.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { routeKnex } from './knex.js';
import { routeKysely } from './kysely.js';
import { callUnseen, refuseOptions, sqlLibrary, type Library, type SqlDatabase } from './library.js';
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

function hasEntities(em: any): boolean {
  return em.getUnitOfWork(false).getIdentityMap().keys().length > 0;
}

function openManager(em: any): SqlDatabase {
  const hasEarlierEntities = hasEntities(em);
  return {
    handle: em,
    pool: em.config,
    exclusive: dialectOfManager(em) === 'sqlite' ? em.config : undefined,
    isInTransaction: () => em.isInTransaction(),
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

function attach(em: any): void {
  const isOutermost = (trx: any): boolean => !trx?.parentTransaction && !trx?.savepointName;
  hookOnce(em.driver.getConnection('write'), {
    async begin(call, args) {
      const trx: object = await call(args);
      const { ctx, isolationLevel } = args[0] ?? {};
      isolationLevels.set(trx, ctx ? isolationLevels.get(ctx) : isolationLevel);
      return trx;
    },
    commit: (call, args) => noteCommit(call(args), () => isOutermost(args[0])),
  });
}

function readManager(em: any, readInner: (tx: object) => ObservedTransaction): ObservedTransaction | undefined {
  const trx: object | undefined = callUnseen(em, 'getTransactionContext');
  const inner = trx && readInner(trx);
  if (!inner?.watch) return inner;
  const watch = async (): Promise<TransactionWatch | undefined> => {
    const found = await inner.watch!();
    const current = em.getContext?.(false) ?? em;
    found?.delaysChanges(() => {
      if (current.getUnitOfWork(false).getPersistStack().size > 0) return 'written';
      // Work can have changed an entity that its caller has loaded.
      return hasEntities(current) ? 'unknown' : 'unused';
    });
    return found;
  };
  return { ...inner, watch };
}
