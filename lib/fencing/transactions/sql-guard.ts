import { hasCode, hasMessage, IN_FAILED_TRANSACTION } from '../database-errors.js';
import type { Claim } from '../fence.js';
import { claimInSql } from '../sql-claim.js';
import { evaluate, type IdleTimeout } from '../sql-dialects.js';
import type { SqlSession } from '../sql-session.js';
import type { Failure, Guard } from './database.js';
import { keepAlive, SIGN_OF_LIFE, type IdleLimit } from './keep-alive.js';
import type { PatchCheck } from './patch-check.js';
import { probeOf } from './server-status.js';
import { ONLY_THE_GUARD_MAY_END, StatementGate } from './statement-gate.js';
import { TransactionWatch } from './transaction-watch.js';

const MARK = 'fence_claimed';
/** The codes of PostgreSQL and MySQL for a cursor or a savepoint that doesn't exist. SQLite has only a message. */
const MISSING_MARK = ['34000', '3B001', '25P01', '1305'];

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
  set: `DECLARE ${MARK} CURSOR WITH HOLD FOR SELECT CAST(concat('${ONLY_THE_GUARD_MAY_END}') AS int)`,
  remove: `CLOSE ${MARK}`,
};

/** By the handle of the database, so that its server is asked only once. */
const postgresVersions = new WeakMap<object, string>();

/** Returns the statement that marks a transaction of this database, if it is known to be PostgreSQL. */
export function knownMarkOf(handle: object): string | undefined {
  return postgresVersions.get(handle)?.startsWith('PostgreSQL') ? CURSOR.set : undefined;
}

/** What a library contributes to the guard of one transaction. */
export interface SqlGuardOptions {
  /** Sends the statements of the guard. */
  readonly session: SqlSession;
  /** Identifies the database for as long as the application uses it. */
  readonly handle: object;
  /** Routes the statements of the work through the gate, and returns what the work gets. */
  connect(gate: StatementGate): object;
  /** Set if `connect` patches private members. By the time of the mark, a statement must have passed the gate. */
  readonly patches?: PatchCheck;
  /** Sends the mark in the way of the work. Needed for that check if `session` bypasses the gate. */
  readonly sessionOfWork?: (tx: object) => SqlSession;
  /** Whether the last check has failed with this error because the work has called a method that ends the transaction. */
  isEndedByWork?(error: unknown): boolean;
  /** The library has sent `knownMarkOf` with its `BEGIN`. The last check then also commits, in the same query. */
  readonly isMarked?: boolean;
  /** The connection of the driver, which may have the status of the transaction. */
  readonly connection?: unknown;
  /** Whether the process can end if the server closes the connection. The transaction then gets no idle timeout. */
  readonly crashesOnDisconnect?: boolean;
}

/** Guards a transaction in an SQL database. */
export class SqlGuard implements Guard {
  readonly driverConnection: unknown;
  readonly tx: object;
  protected readonly gate: StatementGate;
  #mark: Mark | undefined;
  #stopKeepAlive: (() => Promise<void>) | undefined;

  constructor(private readonly options: SqlGuardOptions) {
    this.gate = new StatementGate(options.session.dialect, probeOf(options.session));
    this.driverConnection = options.connection;
    this.gate.watch(options.connection);
    this.tx = options.connect(this.gate);
  }

  createWatch(): TransactionWatch {
    const watch = new TransactionWatch(() => this.options.session);
    this.gate.reportTo(watch);
    return watch;
  }

  async identify(): Promise<string | undefined> {
    const { session } = this.options;
    if (session.dialect === 'sqlite') return undefined;
    const expression =
      session.dialect === 'postgres'
        ? "concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), current_database(), current_schema())"
        : "HEX(CONCAT_WS(' ', @@hostname, @@port, DATABASE()))";
    return String(await evaluate(session, expression));
  }

  async claim(claim: Claim, idleLimit?: IdleLimit): Promise<void> {
    // The claim of a nested call must not run after a rollback either.
    this.gate.check();
    await claimInSql(this.options.session, claim, idleLimit && (await this.#toIdleTimeout(idleLimit)));
  }

  async mark(): Promise<void> {
    if (this.options.isMarked) return void (this.#mark = CURSOR);
    await this.setMark();
    // This checks the main patch by its effect, whichever member the driver uses.
    this.options.patches?.require(this.gate.hasSeenStatement);
  }

  protected async setMark(): Promise<void> {
    const { session, patches, sessionOfWork } = this.options;
    this.#mark = (await this.#postgresVersion()) ? CURSOR : SAVEPOINT;
    await (patches?.isReal && sessionOfWork ? sessionOfWork(this.tx) : session).run(this.#mark.set, [], false);
  }

  async close(isWork: () => boolean): Promise<void> {
    await Promise.all([this.gate.close(isWork, this.#mark?.remove), this.#stopKeepAlive?.()]);
  }

  async verify(mayCommit: boolean): Promise<Failure | undefined> {
    const { failure, lastError } = this.gate;
    if (failure || !this.#mark) return failure;
    try {
      // After a failed statement, PostgreSQL skips the rest of the query.
      const commit = this.options.isMarked && mayCommit ? '; COMMIT' : '';
      await this.options.session.run(`${this.#mark.remove}${commit}`, [], false);
      return undefined;
    } catch (cause) {
      if (hasCode(cause, IN_FAILED_TRANSACTION)) return { reason: 'rolled-back', cause: lastError ?? cause };
      if (isMissingMark(cause) || this.options.isEndedByWork?.(cause)) return { reason: 'ended', cause };
      // After a timeout or a lost connection, the commit of the library would have failed in the same way.
      throw cause;
    }
  }

  hasCaused(error: unknown): boolean {
    return hasMessage(error, ONLY_THE_GUARD_MAY_END);
  }

  async #toIdleTimeout(limit: IdleLimit): Promise<IdleTimeout | undefined> {
    if (this.options.crashesOnDisconnect) return undefined;
    const version = await this.#postgresVersion();
    // PGlite runs inside of the process, and has only one session.
    if (!version || /wasm|emscripten/i.test(version)) return undefined;
    return { ms: limit.timeoutMs, onSet: () => void (this.#stopKeepAlive = keepAlive(limit, () => this.#showLife())) };
  }

  async #showLife(): Promise<void> {
    if (this.gate.isIdle && !this.gate.failure) await this.options.session.run(SIGN_OF_LIFE, [], false);
  }

  /** Undefined for other servers, also if they use the protocol of PostgreSQL. They have other cursors and settings. */
  async #postgresVersion(): Promise<string | undefined> {
    const { session, handle } = this.options;
    if (session.dialect !== 'postgres') return undefined;
    const version = postgresVersions.get(handle) ?? String(await evaluate(session, 'version()'));
    postgresVersions.set(handle, version);
    return version.startsWith('PostgreSQL') ? version : undefined;
  }
}

export function isMissingMark(error: unknown): boolean {
  return hasCode(error, ...MISSING_MARK) || hasMessage(error, 'no such savepoint');
}
