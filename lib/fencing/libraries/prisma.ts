import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { hasCode, MYSQL_ROLLBACKS, PRISMA_WRITE_CONFLICT } from '../database-errors.js';
import { dialectOf, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import { FailedCommit, type Guard, type LibraryOptions } from '../transactions/database.js';
import { intercept, type Interceptor } from '../transactions/interceptors.js';
import { PatchCheck, type Explanation } from '../transactions/patch-check.js';
import { preparedProbeOf } from '../transactions/server-status.js';
import { isMissingMark, SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { verifiedTransactions } from './hidden-rollbacks.js';
import { ifAny, sqlClaim, type Library } from './library.js';

const CANNOT_BE_PREPARED = '1295';

const UNKNOWN_SCHEMA =
  'fencedTransaction() no longer finds the schema of the adapter. Without the option `schema`, it can claim in another table of tokens, and accept a stale token.';

const WRAPPER: Explanation = {
  cause: 'A wrapper of `$transaction` has started the transaction on another Prisma client.',
  remedy:
    'Let the wrapper pass on its `this`, as in `super.$transaction(...args)` or `original.apply(this, args)`, without `bind`. ' +
    'If nothing wraps that method, update nestjs-fenced-lock for your version of @prisma/client.',
};

export const prisma: Library = {
  recognizes: (db) => hasMethods(db, '$queryRawUnsafe'),
  claim: sqlClaim(sessionOf),
  open: (db) => ({
    handle: db,
    // Clients with extensions share it.
    pool: db._engineConfig,
    exclusive: dialectOf(db._activeProvider) === 'sqlite' ? db._engineConfig : undefined,
    isInTransaction: () => !hasMethods(db, '$connect'),
    transaction: (run, options) => transaction(db, run, options),
  }),
};

function sessionOf(tx: any): SqlSession {
  requireTransaction(!hasMethods(tx, '$connect'), 'prisma.$transaction()');
  const dialect = dialectOf(tx._activeProvider);
  return {
    dialect,
    schema: tx._engineConfig?.adapter?.options?.schema,
    run: (sql, params, reads) =>
      tx[reads ? '$queryRawUnsafe' : '$executeRawUnsafe'](forDriver(dialect, sql), ...params),
  };
}

function transaction(db: any, run: (guard: Guard) => Promise<void>, options: LibraryOptions): Promise<unknown> {
  // A transaction shares its methods with its client, so this call needs a copy of the client. An empty extension makes
  // one. An extension for queries would also copy their arguments, which loses methods such as `toJSON()`.
  const client = db.$extends?.({}) ?? db;
  const runWith = (Class: typeof SqlGuard, tx: any): Promise<void> => {
    const patches = new PatchCheck('@prisma/client', typeof tx._clientVersion === 'string');
    patches.require(db._engineConfig !== undefined, UNKNOWN_SCHEMA);
    const connect = (gate: StatementGate): object => {
      if (client !== db) intercept(client, { _executeRequest: requestThrough(gate) });
      if (tx._executeRequest !== client._executeRequest) patches.foundBypass(WRAPPER);
      return tx;
    };
    const rollbackCodes = [...MYSQL_ROLLBACKS, PRISMA_WRITE_CONFLICT];
    const session = sessionOf(tx);
    verifiedTransactions.add(tx);
    return run(new Class({ session, handle: db, patches, connect, rollbackCodes, probe: preparedProbeOf(session) }));
  };
  // Prisma prepares each statement, and MySQL can't prepare `SAVEPOINT`. A nested transaction of Prisma has one.
  const callback = (tx: any): Promise<void> =>
    dialectOf(db._activeProvider) === 'mysql' && hasMethods(tx, '$transaction')
      ? runInSavepoint(tx, (nested) => runWith(GuardInSavepoint, nested))
      : runWith(PrismaGuard, tx);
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

/** Needs no mark of its own, because `runInSavepoint` has one. */
class GuardInSavepoint extends SqlGuard {
  protected override setMark(): Promise<void> {
    return Promise.resolve();
  }
}

class PrismaGuard extends SqlGuard {
  protected override async setMark(): Promise<void> {
    await super.setMark().catch((cause: unknown) => {
      if (!hasCode(cause, CANNOT_BE_PREPARED)) throw cause;
      const remedy =
        'on MySQL, `fencedTransaction` needs a version with nested transactions, such as 7.10. Upgrade Prisma, or call `claimFence` in `$transaction()`.';
      throw Object.assign(new LockOptionsError('db', 'of this version of Prisma', remedy), { cause });
    });
  }
}
