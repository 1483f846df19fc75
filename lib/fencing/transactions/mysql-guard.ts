import { hasCode } from '../database-errors.js';
import { evaluate } from '../sql-dialects.js';
import { SqlGuard } from './sql-guard.js';

export const MYSQL_DEADLOCK = '1213';
const READ_ONLY_TRANSACTION = '1792';

/**
 * Also keeps the work from saving anything after its transaction has ended early. This changes the session, so it is
 * only for libraries that keep the connection until the callback has ended, and run nothing between that and the commit.
 */
export class MysqlGuard extends SqlGuard {
  #hasStoppedAutocommit = false;
  #isSessionReadOnly = false;

  override async beforeCallback(): Promise<void> {
    await super.beforeCallback();
    // After a deadlock, the next statement would be committed at once. Now it begins a transaction, which is rolled back.
    if (Number(await evaluate(this.session, '@@autocommit')) === 1) {
      this.#hasStoppedAutocommit = true;
      await this.run('SET autocommit = 0');
    }
    // This applies only to later transactions, which the work could commit itself. Some servers that imitate MySQL
    // refuse it, and `verify` does not depend on it.
    this.#isSessionReadOnly = await this.run('SET SESSION TRANSACTION READ ONLY').then(
      () => true,
      () => false,
    );
  }

  override async beforeCommit(): Promise<void> {
    if (this.#isSessionReadOnly) await this.run('SET SESSION TRANSACTION READ WRITE');
    // This commits the transaction, so the `COMMIT` of the library finds nothing to do.
    if (this.#hasStoppedAutocommit) await this.run('SET autocommit = 1');
  }

  override async beforeRollback(): Promise<void> {
    try {
      await this.run('ROLLBACK');
      await this.beforeCommit();
    } catch {
      // The connection is broken, so no pool uses it again.
    }
  }

  override hasCaused(error: unknown): boolean {
    return super.hasCaused(error) || (this.#isSessionReadOnly && hasCode(error, READ_ONLY_TRANSACTION));
  }
}
