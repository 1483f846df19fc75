import { systemRuntime, runInBackground, type Runtime } from '../../../common/runtime.js';
import type { ServerClock } from '../../support/server-clock.js';
import { sqlNames, type SqlNames } from '../sql/schema.js';
import { CallQueue, endOfTick } from './call-queue.js';
import { LockBudget } from './lock-budget.js';
import { closeClient, destroyClient, NotSentError, rowsOf, TEXT_ONLY, type PgClient, type Row } from './pg-client.js';
import { QueuePace } from './queue-pace.js';
import type { StatementBatch } from './statement-batch.js';
import {
  sharedRead,
  type NoParameters,
  type ParameterTypes,
  type Sql,
  type Statement,
  type Values,
} from './statement.js';

export interface QueryOptions {
  /** How long the answer may take once the statement is sent. Default: `timeoutMs` of the session. */
  readonly limitMs?: number;
  /** How long a statement of low priority may wait before it is sent. Default: no limit. */
  readonly neededMs?: number;
}

export interface SessionSettings {
  /** How long the connection may be idle before the session sends a ping. */
  readonly heartbeatMs: number;
  /** How long an answer may take before the connection counts as broken. */
  readonly timeoutMs: number;
  /** Whether named statements are prepared. Must be false behind a transaction-pooling proxy. Default true. */
  readonly prepare?: boolean;
  /** The names of tables and channels. Default: those without a namespace. */
  readonly names?: SqlNames;
  /** Gets the time of the server with each ping. */
  readonly clock?: ServerClock;
  /** Gets the error of each statement, before its caller does. */
  readonly onError?: (error: Error) => void;
}

/** What the server is to answer. */
interface CurrentQuery {
  readonly limitMs: number;
  readonly answered: (rows: readonly Row[]) => void;
  readonly failed: (error: Error) => void;
  readonly sessionLost: (reason: Error) => void;
}

/** The statement was not sent, because other requests of this process occupy the connection. */
export class OverloadError extends NotSentError {
  constructor(
    event: 'would wait' | 'waited',
    readonly ms: number,
  ) {
    super(
      `this process sends more requests than its connection can carry, so this one ${event} for ${Math.ceil(ms)} ms`,
    );
  }
}

/** The default also counts, because an open transaction keeps the mode that it began with. */
export const IS_READ_ONLY =
  "(current_setting('transaction_read_only')::boolean or current_setting('default_transaction_read_only')::boolean)";

const PING = sharedRead({
  name: 'lock_ping',
  priority: 'urgent',
  text: `select pg_backend_pid() as pid, extract(epoch from clock_timestamp()) * 1000 as time,
  ${IS_READ_ONLY} as read_only, current_setting('synchronous_standby_names', true) <> '' as synchronous`,
});
/** Connecting resolves the host name, negotiates TLS and logs in, and a loaded server has to start a new process. */
const CONNECT_LIMIT_MS = 5000;
/** After the event loop was blocked, an answer may have arrived that was not read yet. */
const RECHECK_DELAY_MS = 1;
/** The error for a query that has waited behind a statement that failed within a transaction. */
const IN_FAILED_TRANSACTION = '25P02';

/**
 * One connection to the server. It sends one query at a time, by priority, and all waiting calls of a statement share a
 * query. If the server does not answer in time, the session is lost for good: a slow server can't be told from a broken
 * network, and the locks on the session can't be relied on.
 */
export class Session {
  readonly #urgentQueue = new CallQueue();
  readonly #queue = new CallQueue();
  readonly #lowPriorityQueue = new CallQueue();
  readonly #queues = [this.#urgentQueue, this.#queue, this.#lowPriorityQueue];
  readonly #lowPriorityPace = new QueuePace();
  readonly #names: SqlNames;
  readonly #budget: LockBudget;
  /** Caches the text of each statement: `pg` compares it with the prepared one, which is faster for the same string. */
  readonly #texts = new WeakMap<Sql, string>();
  #current: CurrentQuery | undefined;
  /** Whether the next query waits for further calls of this tick. */
  #isCollecting = false;
  #callsOfLastQuery = 0;
  #lastSentAt = 0;
  #lastPingAt = 0;
  #lastPing: { readonly rows: Promise<readonly Row[]>; readonly checked: Promise<void> } | undefined;
  /** Whether only urgent queries were sent since the last ping. */
  #followsPing = false;
  #checkPing: ((ping: Row) => Promise<void>) | undefined;
  #isOverdue = false;
  #checkAt = Number.POSITIVE_INFINITY;
  #cancelTimer: (() => void) | undefined;
  #expectedPid: string | undefined;
  /** Why the session has ended. Undefined while it is open. */
  lostReason: Error | undefined;
  /** Called once, before the pending queries are rejected. */
  onLost: ((reason: Error) => void) | undefined;
  onNotification: ((channel: string, payload: string) => void) | undefined;

  constructor(
    readonly client: PgClient,
    private readonly settings: SessionSettings,
    private readonly runtime: Runtime = systemRuntime,
  ) {
    this.#names = settings.names ?? sqlNames();
    this.#budget = new LockBudget(client, runtime.clock);
    client.on('error', this.#onError);
    client.on('end', this.#onEnd);
    client.on('notification', this.#onNotification);
  }

  /**
   * Whether a further kind of statement would probably delay other keys: a query is under way, or the last one served
   * several calls, whose next statements follow soon.
   */
  get isBusy(): boolean {
    return this.#current !== undefined || this.#isCollecting || this.#callsOfLastQuery > 1;
  }

  /**
   * Call it before the first query.
   * @throws Error of the server or of the network.
   */
  connect(): Promise<void> {
    if (this.lostReason) return Promise.reject(this.lostReason);
    return new Promise((resolve, reject) => {
      const query = { limitMs: CONNECT_LIMIT_MS, answered: () => resolve(), failed: reject, sessionLost: reject };
      this.#send(query, () => runInBackground(() => this.client.connect()).then(() => []));
    });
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
    return (await this.#readPing(this.query({ scope: 'session', text: PING.text })))['pid'] ?? undefined;
  }

  /** Rejects with the error of the server, with the reason why the session was lost, or with `NotSentError`. */
  query(statement: Statement<NoParameters>): Promise<readonly Row[]>;
  query<P extends ParameterTypes>(
    statement: Statement<P>,
    values: Values<P>,
    options?: QueryOptions,
  ): Promise<readonly Row[]>;
  query(statement: Statement, values: Values = {}, options: QueryOptions = {}): Promise<readonly Row[]> {
    const { limitMs, neededMs = Number.POSITIVE_INFINITY } = options;
    if (this.lostReason) return Promise.reject(this.lostReason);
    if (statement.lockTable === 'frees') this.#budget.released();
    const queue = this.#queueOf(statement);
    const mayRefuse = statement.priority === 'low';
    // Any number of queries can be queued at the same moment, because the pace is only known after some answers.
    const waitMs = mayRefuse ? queue.length * this.#lowPriorityPace.msPerQuery : 0;
    if (waitMs > this.settings.timeoutMs) return Promise.reject(new OverloadError('would wait', waitMs));
    const queuedAt = queue === this.#lowPriorityQueue ? this.runtime.clock.monotonic() : 0;
    const neededUntil = mayRefuse ? queuedAt + neededMs : Number.POSITIVE_INFINITY;
    const rows = queue.add(statement, values, { queuedAt, neededUntil, limitMs });
    this.#planNext();
    return rows;
  }

  /** Resolves when the server has answered a query that was sent after this call. Waiting calls share a query. */
  ping(): Promise<void> {
    const rows = this.query(PING);
    if (this.#lastPing?.rows !== rows) this.#lastPing = { rows, checked: this.#completePing(rows) };
    return this.#lastPing.checked;
  }

  /** Ends the session as broken, without waiting for the server. */
  abort(reason: Error): void {
    if (this.#end(reason)) destroyClient(this.client);
  }

  /** Ends the session within `limitMs`. If no query is pending, the server releases its locks at once. */
  async close(reason: Error, limitMs: number): Promise<void> {
    const isIdle = !this.#current;
    if (!this.#end(reason)) return;
    if (isIdle) await closeClient(this.client, limitMs, this.runtime.timers);
    else destroyClient(this.client);
  }

  #queueOf({ priority }: Statement): CallQueue {
    if (priority === undefined) return this.#queue;
    return priority === 'urgent' ? this.#urgentQueue : this.#lowPriorityQueue;
  }

  #end(reason: Error): boolean {
    if (this.lostReason) return false;
    this.lostReason = reason;
    this.#cancelCheck();
    this.client.off('error', this.#onError);
    this.client.off('end', this.#onEnd);
    this.client.off('notification', this.#onNotification);
    this.onLost?.(reason);
    this.#current?.sessionLost(reason);
    this.#current = undefined;
    for (const queue of this.#queues) queue.rejectAll(reason);
    return true;
  }

  #planNext(): void {
    if (this.#current || this.#isCollecting) return;
    const next = this.#queues.find(({ length }) => length > 0)?.nextStatement;
    if (next?.scope !== 'call') return this.#sendNext();
    this.#isCollecting = true;
    void endOfTick().then(() => {
      this.#isCollecting = false;
      this.#sendNext();
    });
  }

  #sendNext(): void {
    const batch = this.#takeNext();
    if (!batch) return;
    const { statement, limitMs = this.settings.timeoutMs } = batch;
    const queue = this.#queueOf(statement);
    const query: CurrentQuery = {
      limitMs,
      answered: (rows) => {
        this.#callsOfLastQuery = batch.size;
        batch.answered(rows);
        queue.queryEnded(batch);
      },
      failed: (error) => {
        batch.failed(error);
        queue.queryEnded(batch);
      },
      sessionLost: (reason) => batch.reject(reason),
    };
    const run = (count: number): Promise<readonly Row[]> => this.#run(batch, count);
    this.#send(query, () => (statement.lockTable === 'takes' ? this.#budget.take(batch.size, run) : run(batch.size)));
  }

  #takeNext(): StatementBatch | undefined {
    // Work that renews its locks all the time must not keep all other statements waiting.
    const mustPingWait = this.#followsPing && this.#urgentQueue.nextStatement === PING;
    const urgent = mustPingWait ? undefined : this.#urgentQueue.take();
    const batch = urgent ?? this.#queue.take() ?? this.#takeOfLowPriority() ?? this.#urgentQueue.take();
    if (batch?.statement === PING) this.#followsPing = true;
    else if (batch && batch !== urgent) this.#followsPing = false;
    return batch;
  }

  #takeOfLowPriority(): StatementBatch | undefined {
    const queue = this.#lowPriorityQueue;
    for (let batch = queue.take(); batch; batch = queue.take()) {
      const now = this.runtime.clock.monotonic();
      for (const { queuedAt, reject } of batch.removeExpired(now)) reject(new OverloadError('waited', now - queuedAt));
      const isLast = queue.length === 0;
      if (batch.size > 0 || isLast) this.#lowPriorityPace.advanced(batch.queuedAt, now, isLast);
      if (batch.size > 0) return batch;
    }
    return undefined;
  }

  #send(query: CurrentQuery, send: () => Promise<readonly Row[]>): void {
    this.#current = query;
    this.#lastSentAt = this.runtime.clock.monotonic();
    const checkAt = this.#lastSentAt + Math.min(query.limitMs, this.settings.heartbeatMs);
    if (this.#checkAt > checkAt) this.#scheduleCheck(checkAt);
    send().then(
      (rows) => this.#answered(query, () => query.answered(rows)),
      (error: Error) => {
        if (endsSession(error)) this.abort(error);
        this.settings.onError?.(error);
        this.#answered(query, () => query.failed(error));
      },
    );
  }

  /** Sends the first calls of the batch. */
  #run(batch: StatementBatch, count: number): Promise<readonly Row[]> {
    if (this.lostReason) return Promise.reject(this.lostReason);
    batch.limitTo(count);
    const { sql, values } = batch.nextQuery;
    const name = this.settings.prepare === false ? undefined : sql.name;
    // Before 8.13.1, `pg` ignores the type parsers of the client for a query with several statements.
    return this.client.query({ text: this.#textOf(sql), values, types: TEXT_ONLY, name }).then(rowsOf);
  }

  #textOf(sql: Sql): string {
    if (typeof sql.text === 'string') return sql.text;
    let text = this.#texts.get(sql);
    if (text === undefined) this.#texts.set(sql, (text = sql.text(this.#names)));
    return text;
  }

  #answered(query: CurrentQuery, settle: () => void): void {
    if (this.#current !== query) return;
    this.#current = undefined;
    this.#isOverdue = false;
    settle();
    this.#planNext();
  }

  async #completePing(rows: Promise<readonly Row[]>): Promise<void> {
    this.#lastPingAt = this.runtime.clock.monotonic();
    const ping = await this.#readPing(rows).catch((error: Error & { readonly code?: string }) => {
      if (error.code !== IN_FAILED_TRANSACTION) throw error;
      return this.#readPing(this.query(PING)); // the rollback has been sent in the meantime
    });
    if (this.#expectedPid === undefined || ping['pid'] === this.#expectedPid) return this.#checkPing?.(ping);
    const reason = new Error(
      'another backend process answers than before, so there is a transaction-pooling proxy in front of the server',
    );
    this.abort(reason);
    throw reason;
  }

  async #readPing(rows: Promise<readonly Row[]>): Promise<Row> {
    const compareClock = this.settings.clock?.requestSent();
    const [row = {}] = await rows;
    if (row['time']) compareClock?.(Number(row['time']));
    return row;
  }

  /** Starts the only timer of the session, for the answer that is due or for the next ping. */
  #scheduleCheck(at: number): void {
    this.#cancelCheck();
    this.#checkAt = at;
    const delayMs = Math.max(RECHECK_DELAY_MS, Math.ceil(at - this.runtime.clock.monotonic()));
    this.#cancelTimer = this.runtime.timers.start(() => this.#checkConnection(), delayMs);
  }

  #cancelCheck(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#checkAt = Number.POSITIVE_INFINITY;
  }

  #checkConnection(): void {
    this.#checkAt = Number.POSITIVE_INFINITY;
    const now = this.runtime.clock.monotonic();
    const sinceSentMs = now - this.#lastSentAt;
    if (this.#current && sinceSentMs >= this.#current.limitMs) {
      if (this.#isOverdue) return this.abort(new Error(`no answer within ${this.#current.limitMs} ms`));
      this.#isOverdue = true;
      return this.#scheduleCheck(now + RECHECK_DELAY_MS);
    }
    if (now >= this.#pingDueAt(now)) this.ping().catch(() => undefined); // `onLost` reports the loss
    const answerDueAt = this.#current ? this.#lastSentAt + this.#current.limitMs : Number.POSITIVE_INFINITY;
    this.#scheduleCheck(Math.min(this.#pingDueAt(now), answerDueAt));
  }

  #pingDueAt(now: number): number {
    const { heartbeatMs } = this.settings;
    if (this.#checkPing) return this.#lastPingAt + heartbeatMs;
    // If the present answer arrives early, the next ping must not wait until the limit of that answer.
    return (this.#current ? now : Math.max(this.#lastSentAt, this.#lastPingAt)) + heartbeatMs;
  }

  readonly #onError = (error: Error): void => this.abort(error);
  readonly #onEnd = (): void => this.abort(new Error('the server closed the connection'));
  readonly #onNotification = (message: { readonly channel: string; readonly payload?: string }): void =>
    this.onNotification?.(message.channel, message.payload ?? '');
}

/** Whether the server ends the session with this error, for example at a shutdown or because the session was idle. */
function endsSession(error: Error & { readonly code?: string; readonly severity?: string }): boolean {
  return error.severity === 'FATAL' || error.severity === 'PANIC' || (error.code?.startsWith('57P') ?? false);
}
