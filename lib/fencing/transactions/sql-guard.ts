import { isProxy } from 'node:util/types';
import { hasCode, hasMessage, IN_FAILED_TRANSACTION } from '../database-errors.js';
import type { Claim } from '../fence.js';
import { claimInSql } from '../sql-claim.js';
import { evaluate } from '../sql-dialects.js';
import type { SqlSession } from '../sql-session.js';
import type { Failure, Guard } from './database.js';
import { idleTimeoutMsOf, keepAlive, SIGN_OF_LIFE } from './keep-alive.js';
import { PatchCheck } from './patch-check.js';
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

/** By the pool or the handle of the database, so that its server is asked only once. */
const postgresVersions = new WeakMap<object, string>();

/** Returns the statement that marks a transaction of this database, if it is known to be PostgreSQL. */
export function knownMarkOf(handle: object): string | undefined {
  return postgresVersions.get(handle)?.startsWith('PostgreSQL') ? CURSOR.set : undefined;
}

/** What a library contributes to the guard of a transaction. Each `tx` is an object of that library. */
export interface SqlGuardOptions {
  /** Returns what sends the statements of the guard. */
  readonly sessionOf: (tx: any) => SqlSession;
  /** Set if private members are patched to route the work through the gate. The mark then tests that. */
  readonly patched?: { readonly packageName: string; isReal(tx: any): boolean };
  /** Whether the last check has failed with this error because the work has called a method that ends the transaction. */
  isEndedByWork?(tx: any, error: unknown): boolean;
  /** Whether the process can end if the server closes the connection. The transaction then gets no idle timeout. */
  crashesOnDisconnect?(tx: any): boolean;
}

/**
 * For a transaction that the guard need not mark.
 * - `begin`: the library has sent `knownMarkOf` with its `BEGIN`. The last check then also commits, in the same query.
 * - `library`: the library sets and removes a savepoint around the work.
 */
export type MarkedBy = 'begin' | 'library';

/** Guards a transaction in an SQL database. */
export class SqlGuard implements Guard {
  readonly tx: object;
  readonly source: object;
  readonly #session: SqlSession;
  readonly #gate: StatementGate;
  readonly #closed = new AbortController();
  #mark: Mark | undefined;
  /** Its last statement must not outlast the transaction. */
  #keptAlive: Promise<void> | undefined;

  /** @param handle identifies the database for as long as the application uses it */
  constructor(
    private readonly original: object,
    private readonly handle: object,
    private readonly options: SqlGuardOptions,
    route: (gate: StatementGate) => object,
    private readonly markedBy?: MarkedBy,
  ) {
    const { patched } = options;
    const patches = patched && new PatchCheck(patched.packageName, patched.isReal(original));
    this.#session = options.sessionOf(original);
    this.#gate = new StatementGate(this.#session.dialect, probeOf(this.#session), patches);
    this.tx = route(this.#gate);
    this.#gate.routed(this.tx);
    // Nothing is recognized through a Proxy, such as the handle of a connection of pg.
    this.source = isProxy(this.tx) ? original : this.tx;
  }

  createWatch(): TransactionWatch {
    const watch = new TransactionWatch(() => this.#session);
    this.#gate.reportTo(watch);
    return watch;
  }

  async identify(): Promise<string | undefined> {
    const session = this.#session;
    if (session.dialect === 'sqlite') return undefined;
    const expression =
      session.dialect === 'postgres'
        ? "concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), current_database(), current_schema())"
        : "HEX(CONCAT_WS(' ', @@hostname, @@port, DATABASE()))";
    return String(await evaluate(session, expression));
  }

  async claim(claim: Claim, isFirst: boolean): Promise<void> {
    // The claim of a nested call must not run after a rollback either.
    this.#gate.check();
    // From the first claim on, the transaction blocks later holders.
    const idleMs = isFirst && (await this.#canLimitIdleTime()) ? idleTimeoutMsOf(claim) : undefined;
    const hasSetTimeout = await claimInSql(this.#session, claim, idleMs);
    if (idleMs && hasSetTimeout)
      this.#keptAlive = keepAlive(idleMs, claim, this.#closed.signal, () => this.#showLife());
    if (isFirst) await this.#setMark();
  }

  async #setMark(): Promise<void> {
    const { patches } = this.#gate;
    if (this.markedBy === 'begin') this.#mark = CURSOR;
    if (!this.markedBy) {
      this.#mark = (await this.#postgresVersion()) ? CURSOR : SAVEPOINT;
      // The session of the guard can bypass the gate, so the mark takes the way of the work.
      await (patches.isReal ? this.options.sessionOf(this.tx) : this.#session).run(this.#mark.set, [], false);
    }
    // This checks the main patch by its effect, whichever member the driver uses.
    patches.require(this.#gate.hasSeenStatement);
  }

  async close(isWork: () => boolean): Promise<void> {
    this.#closed.abort('The work has ended.');
    await Promise.all([this.#gate.close(isWork, this.#mark?.remove), this.#keptAlive]);
  }

  async verify(mayCommit: boolean): Promise<Failure | undefined> {
    const { failure, lastError } = this.#gate;
    if (failure?.reason === 'disconnected') throw failure.cause;
    if (failure || !this.#mark) return failure;
    try {
      // After a failed statement, PostgreSQL skips the rest of the query.
      const commit = this.markedBy === 'begin' && mayCommit ? '; COMMIT' : '';
      await this.#session.run(`${this.#mark.remove}${commit}`, [], false);
      return undefined;
    } catch (cause) {
      if (hasCode(cause, IN_FAILED_TRANSACTION)) return { reason: 'rolled-back', cause: lastError ?? cause };
      if (isMissingMark(cause) || this.options.isEndedByWork?.(this.original, cause)) return { reason: 'ended', cause };
      // After a timeout or a lost connection, the commit of the library would have failed in the same way.
      throw cause;
    }
  }

  async #canLimitIdleTime(): Promise<boolean> {
    if (this.options.crashesOnDisconnect?.(this.original)) return false;
    const version = await this.#postgresVersion();
    // PGlite runs inside of the process, and has only one session.
    return version !== undefined && !/wasm|emscripten/i.test(version);
  }

  async #showLife(): Promise<void> {
    if (this.#gate.isIdle && !this.#gate.failure) await this.#session.run(SIGN_OF_LIFE, [], false);
  }

  /** Undefined for other servers, also if they use the protocol of PostgreSQL. They have other cursors and settings. */
  async #postgresVersion(): Promise<string | undefined> {
    if (this.#session.dialect !== 'postgres') return undefined;
    const version = postgresVersions.get(this.handle) ?? String(await evaluate(this.#session, 'version()'));
    postgresVersions.set(this.handle, version);
    return version.startsWith('PostgreSQL') ? version : undefined;
  }
}

export function isMissingMark(error: unknown): boolean {
  return hasCode(error, ...MISSING_MARK) || hasMessage(error, 'no such savepoint');
}
