import { LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import { hasMethods } from '../fence.js';
import { dialectOf, toSession } from '../sql-session.js';
import { FailedCommit, type Database } from './database.js';
import { SqlGuard } from './sql-guard.js';
import { createStandIn, methodsOf } from './stand-in.js';

const CANNOT_BE_PREPARED = '1295';
const RAW_METHODS = ['$queryRaw', '$queryRawUnsafe', '$executeRaw', '$executeRawUnsafe'];

export function fromPrisma(prisma: any): Database {
  // Prisma prepares each statement, and MySQL can't prepare `SAVEPOINT`. A nested transaction of Prisma has one.
  const nests = (tx: unknown): boolean =>
    dialectOf(prisma._activeProvider) === 'mysql' && hasMethods(tx, '$transaction');
  return {
    handle: prisma,
    // Clients with extensions share it.
    pool: prisma._engineConfig,
    isInTransaction: () => !hasMethods(prisma, '$connect'),
    transaction(run) {
      const runWithStandIn = (tx: unknown): Promise<void> => run(createStandIn(tx, ...RAW_METHODS));
      return prisma.$transaction((tx: unknown) =>
        nests(tx) ? runInSavepoint(tx, runWithStandIn) : runWithStandIn(tx),
      );
    },
    guard: (tx) =>
      new (nests(tx) ? GuardInSavepoint : PrismaGuard)(toSession(tx), prisma, { statements: [methodsOf(tx)] }),
  };
}

/** The savepoint can only be released in the transaction that has set it. */
async function runInSavepoint(tx: any, run: (tx: unknown) => Promise<void>): Promise<void> {
  let hasRun = false;
  try {
    await tx.$transaction((nested: unknown) => run(nested).then(() => (hasRun = true)));
  } catch (cause) {
    throw hasRun ? new FailedCommit({ reason: 'ended', cause }) : cause;
  }
}

/** Needs no mark of its own, because `runInSavepoint` has one. */
class GuardInSavepoint extends SqlGuard {
  override beforeWork(): Promise<void> {
    return Promise.resolve();
  }

  protected override removeMark(): Promise<void> {
    return Promise.resolve();
  }
}

class PrismaGuard extends SqlGuard {
  override async beforeWork(): Promise<void> {
    await super.beforeWork().catch((cause: unknown) => {
      if (!hasCode(cause, CANNOT_BE_PREPARED)) throw cause;
      const remedy =
        'on MySQL, `fencedTransaction` needs a version with nested transactions, such as 7.10. Upgrade Prisma, or call `claimFence` in `$transaction()`.';
      throw Object.assign(new LockOptionsError('db', 'of this version of Prisma', remedy), { cause });
    });
  }
}
