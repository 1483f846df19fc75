import { LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import { hasMethods } from '../fence.js';
import { dialectOf, toSession } from '../sql-session.js';
import { FailedCommit, type Database } from './database.js';
import { MYSQL_DEADLOCK } from './mysql-guard.js';
import { SqlGuard } from './sql-guard.js';

const CANNOT_BE_PREPARED = '1295';
/** The code of Prisma for a deadlock in a query of a model. */
const WRITE_CONFLICT = 'P2034';

/** Sends the queries of one transaction. The methods of the transaction can't be replaced, because its client has the same. */
class QuerySender {
  #deadlock: Error | undefined;

  constructor(private readonly isMysql: boolean) {}

  /** MySQL has rolled back after a deadlock, and would commit each further query at once. */
  async send(args: unknown, query: (args: unknown) => Promise<unknown>): Promise<unknown> {
    if (this.#deadlock) throw this.#deadlock;
    try {
      return await query(args);
    } catch (error) {
      if (this.isMysql && hasCode(error, MYSQL_DEADLOCK, WRITE_CONFLICT)) this.#deadlock = error as Error;
      throw error;
    }
  }
}

export function fromPrisma(prisma: any): Database {
  const isMysql = dialectOf(prisma._activeProvider) === 'mysql';
  // Prisma prepares each statement, and MySQL can't prepare `SAVEPOINT`. A nested transaction of Prisma has one.
  const nests = (tx: unknown): boolean => isMysql && hasMethods(tx, '$transaction');
  // Each attempt gets its own.
  let sender: QuerySender;
  return {
    handle: prisma,
    // Clients with extensions share it.
    pool: prisma._engineConfig,
    isInTransaction: () => !hasMethods(prisma, '$connect'),
    transaction(run) {
      const own = (sender = new QuerySender(isMysql));
      const extension = { query: { $allOperations: ({ args, query }: any) => own.send(args, query) } };
      const client = prisma.$extends?.(extension) ?? prisma;
      return client.$transaction((tx: unknown) => (nests(tx) ? runInSavepoint(tx, run) : run(tx)));
    },
    guard: (tx) =>
      new (nests(tx) ? GuardInSavepoint : PrismaGuard)(toSession(tx), prisma, { statements: [[sender, 'send']] }),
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
  override beforeCallback(): Promise<void> {
    return Promise.resolve();
  }

  protected override removeMark(): Promise<void> {
    return Promise.resolve();
  }
}

class PrismaGuard extends SqlGuard {
  override async beforeCallback(): Promise<void> {
    await super.beforeCallback().catch((cause: unknown) => {
      if (!hasCode(cause, CANNOT_BE_PREPARED)) throw cause;
      const remedy =
        'on MySQL, `fencedTransaction` needs a version with nested transactions, such as 7.10. Upgrade Prisma, or call `claimFence` in `$transaction()`.';
      throw Object.assign(new LockOptionsError('db', 'of this version of Prisma', remedy), { cause });
    });
  }
}
