import { RECONNECT_BACKOFF } from '../../../common/backoff.js';
import { LockOptionsError, LockUnavailableError } from '../../../common/errors.js';
import { FailureError, failureOf, STORE_CLOSED } from '../../../common/failure.js';
import { logOnce } from '../../../common/log-once.js';
import { toNodeFailure } from '../../../common/node-failure.js';
import { withTimeout } from '../../../common/promises.js';
import { messageOf, quote } from '../../../common/redact.js';
import { realTime, type Runtime } from '../../../common/runtime.js';
import type { NodeHealth, StoreContext } from '../../lock-store.js';
import { runHourly } from '../../support/hourly.js';
import { Reachability } from '../../support/reachability.js';
import { ServerClock } from '../../support/server-clock.js';
import { refuseIgnoredSchema } from '../connection-address.js';
import { findDoubts } from '../connection-doubts.js';
import { FenceCleanup } from '../fence-cleanup.js';
import { idleLimitMs, type PostgresSettings } from '../postgres.options.js';
import { lockId, sqlNames, type LockId, type SqlNames } from '../sql/schema.js';
import { findAccessProblems, findObstacle } from './access-checks.js';
import { LockTableFullError } from './lock-budget.js';
import { CertificateError, isLockTimeout, NotSentError, type ClientFactory, type Row } from './pg-client.js';
import { TransactionPoolError } from './pooler-check.js';
import { CommitsBlockedError, isReadOnly, lookForPrimary, requirePrimary } from './primary-checks.js';
import { newerTableRemedy, setUpSession } from './session-setup.js';
import { OverloadError, Session, type SessionSettings } from './session.js';
import { findStandbyRisk } from './standby-settings.js';
import type { CallStatement, ParameterTypes, Values } from './statement.js';
import { TableRestorer } from './table-restorer.js';

export interface SessionListener {
  /** The session is ready for queries. */
  sessionOpened?(session: Session): void;
  /** The server has released or will release all locks on the session. */
  sessionLost(): void;
}

/** Used after an error that another attempt doesn't change, such as a wrong password. */
const REFUSED_PAUSE_MS = 10_000;
/** If more sessions in a row end sooner than this, the pauses grow as if they had not opened. */
const STABLE_MS = 1000;
const TOLERATED_SHORT_SESSIONS = 2;
/** More than the keys that a busy process locks at one moment. */
const MOST_RECENT_IDS = 1024;
/** How long closing a store waits for the server. */
export const CLOSE_LIMIT_MS = 500;

/** The connection of a store to its server. Opens the next session when one is lost, until the store is closed. */
export class ReconnectingSession {
  /** The server, as errors and health checks show it. */
  readonly name: string;
  readonly description: string;
  readonly namespace: string | undefined;
  readonly reachability: Reachability;
  readonly clock: ServerClock;
  readonly names: SqlNames;
  readonly #sessionSettings: SessionSettings;
  readonly #tables: TableRestorer;
  /** Each step of a lock needs the id of its key, which is a hash. */
  readonly #recentIds = new Map<string, LockId>();
  readonly runtime: Runtime;
  /** For how long the server keeps an idle session, unless a held lock needs more. */
  readonly idleLimitMs: number;
  #session: Session | undefined;
  #opening: Session | undefined;
  #downReason = new Error('not connected yet');
  #isClosed = false;
  #failedAttempts = 0;
  #shortSessions = 0;
  /** The last reason that was logged since the connection was lost. */
  #loggedReason: string | undefined;
  #cancelRetry: (() => void) | undefined;
  #cancelCleanup: (() => void) | undefined;
  #hasCheckedAccess = false;
  readonly #warnOnce = logOnce((problem) => this.context.log(`${this.name} ${problem}`));
  /** Set from the loss of a session until the first attempt to replace it has ended. */
  #reconnect: PromiseWithResolvers<void> | undefined;

  constructor(
    private readonly createClient: ClientFactory,
    readonly settings: PostgresSettings,
    private readonly context: StoreContext,
    runtime: Runtime,
    private readonly listener?: SessionListener,
  ) {
    if (context.namespace === undefined) refuseIgnoredSchema(settings.connection);
    const client = createClient();
    const { host, port, database = '' } = client;
    this.description = `PostgreSQL ${host}:${port}/${database}`;
    this.name = `postgres ${host}:${port}`;
    for (const doubt of findDoubts(settings.connection, client)) context.log(`${this.name} ${doubt}`);
    this.reachability = new Reachability(this.name);
    this.clock = new ServerClock(this.name, runtime, context.log);
    this.namespace = context.namespace;
    this.names = sqlNames(context.namespace);
    const { names, clock } = this;
    const onError = (error: Error): void => void (settings.createTables && this.#tables.onError(error));
    this.#sessionSettings = { ...settings, names, clock, onError, prepare: settings.mode === 'session' };
    this.runtime = realTime(runtime);
    this.#tables = new TableRestorer(() => this.newSession(), this, this.runtime.clock, context.log);
    this.idleLimitMs = idleLimitMs(settings, context.ttlMs);
  }

  idOf(key: string): LockId {
    let id = this.#recentIds.get(key);
    if (!id) {
      if (this.#recentIds.size >= MOST_RECENT_IDS) this.#recentIds.clear();
      id = lockId(key, this.namespace);
      this.#recentIds.set(key, id);
    }
    return id;
  }

  get isOpen(): boolean {
    return this.#session !== undefined;
  }

  /** @throws Error with the reason why there is no session. */
  get session(): Session {
    if (!this.#session) throw this.#downReason;
    return this.#session;
  }

  /** Returns the session for a request about this key, or throws a `LockUnavailableError` while there is none. */
  sessionFor(key: string): Session {
    if (!this.#session) throw this.toUnavailable(key, this.#downReason);
    return this.#session;
  }

  /** Runs `callback` for this key. Rejects with a `LockUnavailableError` that has the reason if it fails. */
  async runFor<T>(key: string, callback: () => Promise<T>): Promise<T> {
    try {
      return await callback();
    } catch (error) {
      throw this.toUnavailable(key, error);
    }
  }

  /**
   * Runs the release of a lock that `session` holds. A running process notices the end of its session within `heartbeat`
   * and `timeout`. A blocked one notices it only now, when another process may have had the key for long. The error says
   * so, and the holder then gets a loss instead of a failed release.
   */
  async runRelease(key: string, session: Session, release: () => Promise<void>): Promise<void> {
    const startedAt = this.runtime.clock.monotonic();
    try {
      await release();
    } catch (error) {
      const { heartbeatMs, timeoutMs } = this.settings;
      if (!session.lostReason || startedAt - session.heartbeat.confirmedAt <= heartbeatMs + timeoutMs) throw error;
      throw new LockUnavailableError(key, [
        toNodeFailure(this.name, failureOf(session.lostReason, session.lostReason.message), { wasDisconnected: true }),
      ]);
    }
  }

  /**
   * Runs `callback` once more if it fails with its session, and the next one opens within `timeout`. A process that was
   * frozen notices only with its next request that the server has ended the session. The same goes for tables
   * that were dropped, and are created again.
   */
  async acrossReconnect<T>(callback: () => Promise<T>): Promise<T> {
    const { clock, timers } = this.runtime;
    const giveUpAt = clock.monotonic() + this.settings.timeoutMs;
    try {
      return await this.#tables.retryAfterRestore(callback);
    } catch (error) {
      const leftMs = giveUpAt - clock.monotonic();
      if (!this.#reconnect || leftMs <= 0) throw error;
      await withTimeout(this.#reconnect.promise, leftMs, timers).catch(() => undefined);
      if (!this.isOpen) throw error;
      return callback();
    }
  }

  /** Sends a statement about this key. Rejects with a `LockUnavailableError` if it fails. */
  query<P extends ParameterTypes>(
    key: string,
    statement: CallStatement<P>,
    values: Values<P>,
  ): Promise<readonly Row[]> {
    return this.onSession(key, (session) => session.query(statement, values));
  }

  /** Like `runFor`, and the result of `callback` only counts if the session still exists after it. */
  onSession<T>(key: string, callback: (session: Session) => Promise<T>): Promise<T> {
    return this.runFor(key, async () => {
      const { session } = this;
      const result = await callback(session);
      session.throwIfLost();
      return result;
    });
  }

  toUnavailable(key: string, error: unknown): LockUnavailableError {
    if (error instanceof LockUnavailableError) return error;
    const reason = messageOf(error);
    const tableRemedy = newerTableRemedy(error, this.names, this.namespace);
    if (tableRemedy !== undefined) {
      return new LockUnavailableError(key, [
        toNodeFailure(this.name, { reason: `${reason}. ${tableRemedy}`, kind: 'permanent' }),
      ]);
    }
    const causes = [
      toNodeFailure(this.name, failureOf(error), error instanceof OverloadError ? { backlogMs: error.ms } : {}),
    ];
    if (isLockTimeout(error)) {
      const message =
        `Lock ${quote(key)} is unavailable: ${this.name}: ${reason}. Another session has locked a table of this ` +
        'module, as a migration or VACUUM FULL does. Try again when it has finished.';
      return new LockUnavailableError(key, causes, message);
    }
    if (!(error instanceof NotSentError)) return new LockUnavailableError(key, causes);
    const remedy =
      error instanceof LockTableFullError
        ? 'Hold fewer locks at once, raise max_locks_per_transaction, or use Redis.'
        : 'Try again later. If this happens often, take fewer locks at once, or start more instances.';
    const message = `Lock ${quote(key)} is unavailable: ${this.name}: ${reason}. ${remedy}`;
    return new LockUnavailableError(key, causes, message);
  }

  /** Returns a session that is not connected yet. */
  newSession(): Session {
    return new Session(this.createClient(), this.#sessionSettings, this.runtime);
  }

  /** Checks that the server answers, and would grant a lock. Never rejects. */
  async checkHealth(): Promise<NodeHealth> {
    const { clock } = this.runtime;
    const sentAt = clock.monotonic();
    try {
      await this.session.heartbeat.ping();
      const latencyMs = clock.monotonic() - sentAt;
      const obstacle = await findObstacle(this.session);
      if (obstacle !== undefined) return { node: this.name, state: 'down', reason: obstacle };
      const { offsetMs } = this.clock;
      return {
        node: this.name,
        state: 'up',
        latencyMs,
        ...(offsetMs === undefined ? {} : { clockOffsetMs: offsetMs }),
      };
    } catch (error) {
      return { node: this.name, state: 'down', reason: (error as Error).message };
    }
  }

  /** Connects, in the background if the server is unreachable. Throws a `LockOptionsError` if that can never work. */
  async open(): Promise<void> {
    let session: Session | undefined;
    let readOnly: boolean;
    try {
      // This can fail too, because `pg` reads the files of the certificates for each connection.
      session = this.#opening = this.newSession();
      await setUpSession(session, this);
      await this.#warnAboutAccess(session);
      await this.#warnAboutStandbys(session);
      readOnly = await isReadOnly(session);
      session.throwIfLost();
    } catch (error) {
      session?.abort(error as Error);
      // At startup, the caller gets this error, and may continue in the other mode.
      if (error instanceof TransactionPoolError && !this.#cancelRetry) throw error;
      this.#scheduleRetry(error as Error);
      if (error instanceof LockOptionsError) throw error;
      return;
    } finally {
      this.#opening = undefined;
      this.#endReconnect();
    }
    const openedAt = this.runtime.clock.monotonic();
    this.#session = session;
    session.onLost = (reason) => this.#onLost(reason, this.runtime.clock.monotonic() - openedAt);
    if (readOnly) lookForPrimary(session, () => this.newSession());
    else requirePrimary(session);
    const limitation = readOnly ? ', but the server is read-only, and grants no locks' : '';
    if (this.#loggedReason !== undefined) this.context.log(`${this.name}: connected again${limitation}`);
    this.#loggedReason = undefined;
    this.reachability.up();
    this.listener?.sessionOpened?.(session);
    const cleanup = new FenceCleanup(session, this.settings.mode === 'transaction');
    this.#cancelCleanup = runHourly(this.runtime, () => cleanup.run());
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#cancelRetry?.();
    this.#endReconnect();
    const reason = (this.#downReason = new FailureError(STORE_CLOSED));
    this.#opening?.abort(reason);
    this.#tables.close(reason);
    await this.#session?.close(reason, CLOSE_LIMIT_MS);
  }

  async #warnAboutAccess(session: Session): Promise<void> {
    if (this.#hasCheckedAccess) return;
    // Locks don't need the catalogs that this reads.
    const problems = await findAccessProblems(session).catch(() => []);
    this.#hasCheckedAccess = !session.lostReason;
    for (const problem of problems) this.context.log(`${this.name} ${problem}`);
  }

  /** Runs for each session, because it may be on another server. */
  async #warnAboutStandbys(session: Session): Promise<void> {
    const risk = await findStandbyRisk(session);
    if (risk !== undefined) this.#warnOnce(risk);
  }

  #endReconnect(): void {
    this.#reconnect?.resolve();
    this.#reconnect = undefined;
  }

  #onLost(reason: Error, ageMs: number): void {
    this.#shortSessions = ageMs < STABLE_MS ? this.#shortSessions + 1 : 0;
    this.#failedAttempts = Math.max(0, this.#shortSessions - TOLERATED_SHORT_SESSIONS);
    if (!this.#isClosed) this.#reconnect = Promise.withResolvers();
    this.#session = undefined;
    this.#scheduleRetry(reason);
    this.#cancelCleanup?.();
    this.listener?.sessionLost();
  }

  #scheduleRetry(reason: Error): void {
    if (this.#isClosed) return;
    this.#downReason = reason;
    // After the first error, only those that someone has to fix are logged.
    const needsAction = [LockOptionsError, CommitsBlockedError, CertificateError].some(
      (type) => reason instanceof type,
    );
    if (this.#loggedReason === undefined || (needsAction && this.#loggedReason !== reason.message)) {
      this.context.log(`${this.name}: no connection: ${reason.message}`);
      this.#loggedReason = reason.message;
    }
    this.reachability.down(reason.message);
    const backoffMs = RECONNECT_BACKOFF.pauseMs(this.#failedAttempts++, this.runtime.random);
    const pauseMs = reason instanceof LockOptionsError ? REFUSED_PAUSE_MS : backoffMs;
    this.#cancelRetry = this.runtime.timers.start(() => {
      this.open().catch(() => undefined); // callers get the reason with their next request
    }, pauseMs);
  }
}
