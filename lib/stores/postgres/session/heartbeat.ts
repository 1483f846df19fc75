import { FailureError } from '../../../common/failure.js';
import type { Runtime } from '../../../common/runtime.js';
import { ServerTimeout, TIMEOUT_STEPS } from '../../../common/server-timeout.js';
import type { ServerClock } from '../../support/server-clock.js';
import type { Row } from './pg-client.js';
import { sharedRead, type NoParameters, type Statement } from './statement.js';

export interface HeartbeatSettings {
  /** How long the connection may be idle before the session sends a ping. */
  readonly heartbeatMs: number;
  /** Gets the time of the server with each ping. */
  readonly clock?: ServerClock;
}

interface WatchedSession {
  query(statement: Statement<NoParameters>): Promise<readonly Row[]>;
  abort(reason: Error): void;
}

/** The default also counts, because an open transaction keeps the mode that it began with. */
export const IS_READ_ONLY =
  "(current_setting('transaction_read_only')::boolean or current_setting('default_transaction_read_only')::boolean)";

/** A column for checks. Pgpool-II may send a query to a standby, unless it has a volatile function such as this one. */
export const ON_PRIMARY = 'clock_timestamp()';

export const PING = sharedRead({
  name: 'lock_ping',
  priority: 'urgent',
  text: `select pg_backend_pid() as pid, extract(epoch from clock_timestamp()) * 1000 as time,
  ${IS_READ_ONLY} as read_only, current_setting('synchronous_standby_names', true) <> '' as synchronous`,
});
/** No ping is sent between two queries of a statement. So this must fit into the reserve for which a new primary waits. */
const SECOND_QUERY_MS = 500;
/** The error for a query that has waited behind a statement that failed within a transaction. */
const IN_FAILED_TRANSACTION = '25P02';

/** Sends the pings of a session. Ends the session if an answer is overdue, or comes from another backend process. */
export class Heartbeat {
  /** How long the answer to the present query may take. Undefined while no query is under way. */
  #answerLimitMs: number | undefined;
  #lastSentAt = 0;
  #confirmedAt = 0;
  #lastPingAt = 0;
  #lastPing: { readonly rows: Promise<readonly Row[]>; readonly checked: Promise<void> } | undefined;
  #checkPing: ((ping: Row) => Promise<void>) | undefined;
  /** Only for a query that is still under way at a check, so that most queries need no timer. */
  #timeout: ServerTimeout | undefined;
  #isConnected = false;
  #checkAt = Number.POSITIVE_INFINITY;
  #cancelTimer: (() => void) | undefined;
  #expectedPid: string | undefined;

  constructor(
    private readonly session: WatchedSession,
    private readonly settings: HeartbeatSettings,
    private readonly runtime: Runtime,
  ) {}

  /** When the last answered query was sent. Its answer may have waited in the socket while the event loop was blocked. */
  get confirmedAt(): number {
    return this.#confirmedAt;
  }

  /** Ends the session when another backend process answers a ping: a proxy may have several. Undefined accepts any. */
  expectBackend(pid: string | undefined): void {
    this.#expectedPid = pid;
  }

  /**
   * Lets `check` complete each ping. It gets the columns `read_only` and `synchronous`. Other queries don't replace it,
   * so the session then sends a ping with each heartbeat, also while it is busy.
   */
  checkEachPing(check: ((ping: Row) => Promise<void>) | undefined): void {
    if (!this.#checkPing) this.#lastPingAt = this.#lastSentAt;
    this.#checkPing = check;
  }

  /** Returns the process id of the backend. Prepares no statement, because the backend may belong to a proxy. */
  async readBackendPid(): Promise<string | undefined> {
    const rows = this.session.query({ scope: 'session', label: PING.name, text: PING.text });
    return (await this.#readPing(rows))['pid'] ?? undefined;
  }

  /** Resolves when the server has answered a query that was sent after this call. Waiting calls share a query. */
  ping(): Promise<void> {
    const rows = this.session.query(PING);
    if (this.#lastPing?.rows !== rows) this.#lastPing = { rows, checked: this.#completePing(rows) };
    return this.#lastPing.checked;
  }

  querySent(limitMs: number): void {
    this.#answerLimitMs = limitMs;
    this.#lastSentAt = this.runtime.clock.monotonic();
    const checkAt = this.#lastSentAt + Math.min(limitMs / TIMEOUT_STEPS, this.settings.heartbeatMs);
    if (this.#checkAt > checkAt) this.#scheduleCheck(checkAt);
  }

  queryAnswered(): void {
    this.#answerLimitMs = undefined;
    this.#confirmedAt = this.#lastSentAt;
    this.#isConnected = true;
    this.#timeout?.cancel();
    this.#timeout = undefined;
  }

  /** Call this before the second query of a statement. A block may have used up the limit during the first one. */
  leaveTimeForSecondQuery(): void {
    const limitMs = this.#answerLimitMs;
    if (limitMs === undefined) return;
    const leastMs = Math.min(limitMs, SECOND_QUERY_MS);
    if (this.#lastSentAt + limitMs - this.runtime.clock.monotonic() >= leastMs) return;
    this.queryAnswered();
    this.querySent(leastMs);
  }

  stop(): void {
    this.#cancelTimer?.();
    this.#timeout?.cancel();
  }

  async #completePing(rows: Promise<readonly Row[]>): Promise<void> {
    this.#lastPingAt = this.runtime.clock.monotonic();
    const ping = await this.#readPing(rows).catch((error: Error & { readonly code?: string }) => {
      if (error.code !== IN_FAILED_TRANSACTION) throw error;
      return this.#readPing(this.session.query(PING)); // the rollback has been sent in the meantime
    });
    if (this.#expectedPid === undefined || ping['pid'] === this.#expectedPid) return this.#checkPing?.(ping);
    const reason = new Error(
      'another backend process answers than before, so there is a transaction-pooling proxy in front of the server, ' +
        'or one that sends reads to a standby, as Pgpool-II does',
    );
    this.session.abort(reason);
    throw reason;
  }

  async #readPing(rows: Promise<readonly Row[]>): Promise<Row> {
    const compareClock = this.settings.clock?.requestSent();
    const [row = {}] = await rows;
    if (row['time']) compareClock?.(Number(row['time']));
    return row;
  }

  /** Starts the timer of the session, for the answer that is due or for the next ping. */
  #scheduleCheck(at: number): void {
    this.#cancelTimer?.();
    this.#checkAt = at;
    const delayMs = Math.max(1, Math.ceil(at - this.runtime.clock.monotonic()));
    this.#cancelTimer = this.runtime.timers.start(() => this.#checkConnection(), delayMs);
  }

  #checkConnection(): void {
    this.#checkAt = Number.POSITIVE_INFINITY;
    const now = this.runtime.clock.monotonic();
    if (this.#answerLimitMs !== undefined) this.#watchAnswer(this.#answerLimitMs, now - this.#lastSentAt);
    if (now >= this.#pingDueAt(now)) this.ping().catch(() => undefined); // the session reports the loss
    const answerDueAt = this.#lastSentAt + (this.#answerLimitMs ?? Number.POSITIVE_INFINITY);
    // A ping that was just sent may have scheduled an earlier check.
    const checkAt = Math.min(this.#pingDueAt(now), answerDueAt > now ? answerDueAt : Number.POSITIVE_INFINITY);
    if (this.#checkAt > checkAt) this.#scheduleCheck(checkAt);
  }

  #watchAnswer(limitMs: number, waitedMs: number): void {
    const abort = (): void => this.session.abort(new FailureError(timeout.explain()));
    const timeout = (this.#timeout ??= new ServerTimeout(this.runtime.timers, limitMs, abort, {
      keepAlive: false,
      waitedMs,
    }));
    // A new primary waits only so long for the holders on the old one. So a block extends the limit only while connecting.
    if (this.#isConnected && waitedMs >= limitMs) timeout.expireAfterReading();
  }

  #pingDueAt(now: number): number {
    const { heartbeatMs } = this.settings;
    if (this.#checkPing) return this.#lastPingAt + heartbeatMs;
    // If the present answer arrives early, the next ping must not wait until the limit of that answer.
    return (this.#answerLimitMs === undefined ? Math.max(this.#lastSentAt, this.#lastPingAt) : now) + heartbeatMs;
  }
}
