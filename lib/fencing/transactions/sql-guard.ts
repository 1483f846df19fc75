import { claimInSql } from '../claim-fence.js';
import { hasCode, hasMessage, IN_FAILED_TRANSACTION } from '../database-errors.js';
import type { Claim } from '../fence.js';
import { evaluate } from '../sql-dialects.js';
import type { SqlSession } from '../sql-session.js';
import type { Failure, Guard } from './database.js';
import { StatementFilter, type Outlets } from './statement-filter.js';

const MARK = 'fence_claimed';
const COMMIT_REFUSED = 'Only fencedTransaction may commit this transaction';

/** The statements that mark a transaction. The second one fails in every other transaction, and outside of one. */
interface Mark {
  readonly set: string;
  readonly remove: string;
}

const SAVEPOINT: Mark = { set: `SAVEPOINT ${MARK}`, remove: `RELEASE SAVEPOINT ${MARK}` };

/**
 * PostgreSQL runs the query of an open cursor `WITH HOLD` when it commits. This query fails, so a `COMMIT` of the work
 * rolls back and throws. The cursor never outlives the transaction, which makes it safe behind a pooler. Without
 * `concat`, the query would fail when it is planned.
 */
const CURSOR: Mark = {
  set: `DECLARE ${MARK} CURSOR WITH HOLD FOR SELECT CAST(concat('${COMMIT_REFUSED}') AS int)`,
  remove: `CLOSE ${MARK}`,
};

/** By the handle of the database, so that its server is asked only once. */
const postgresMarks = new WeakMap<object, Mark>();

/** Guards a transaction in an SQL database. */
export class SqlGuard implements Guard {
  #mark = SAVEPOINT;
  readonly #filter: StatementFilter;

  constructor(
    protected readonly session: SqlSession,
    private readonly handle: object,
    outlets: Outlets,
  ) {
    this.#filter = new StatementFilter(session.dialect, outlets);
  }

  claim(claim: Claim): Promise<void> {
    return claimInSql(this.session, claim);
  }

  async beforeCallback(): Promise<void> {
    if (this.session.dialect === 'postgres') this.#mark = await this.#choosePostgresMark();
    await this.run(this.#mark.set);
  }

  async watch(callback: () => Promise<unknown>): Promise<unknown> {
    this.#filter.start();
    try {
      return await callback();
    } finally {
      this.#filter.stop();
    }
  }

  async verify(): Promise<Failure | undefined> {
    const { refusal, lastError } = this.#filter;
    if (refusal) return { reason: 'ended', cause: refusal };
    try {
      await this.removeMark();
      return undefined;
    } catch (cause) {
      if (!hasCode(cause, IN_FAILED_TRANSACTION)) return { reason: 'ended', cause };
      return { reason: 'rolled-back', cause: lastError ?? cause };
    }
  }

  async beforeCommit(): Promise<void> {
    // The mark ends with the transaction.
  }

  async beforeRollback(): Promise<void> {
    // The mark ends with the transaction.
  }

  hasCaused(error: unknown): boolean {
    return this.#filter.hasCaused(error) || hasMessage(error, COMMIT_REFUSED);
  }

  async identify(): Promise<string | undefined> {
    if (this.session.dialect === 'sqlite') return undefined;
    const expression =
      this.session.dialect === 'postgres'
        ? "concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), current_database(), current_schema())"
        : "HEX(CONCAT_WS(' ', @@hostname, @@port, DATABASE()))";
    return String(await evaluate(this.session, expression));
  }

  /** Servers that only use the protocol of PostgreSQL have other cursors, or none. */
  async #choosePostgresMark(): Promise<Mark> {
    const known = postgresMarks.get(this.handle);
    if (known) return known;
    const mark = String(await evaluate(this.session, 'version()')).startsWith('PostgreSQL') ? CURSOR : SAVEPOINT;
    postgresMarks.set(this.handle, mark);
    return mark;
  }

  protected removeMark(): Promise<void> {
    return this.run(this.#mark.remove);
  }

  protected async run(sql: string): Promise<void> {
    await this.session.run(sql, [], false);
  }
}
