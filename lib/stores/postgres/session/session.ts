import { nextTick, systemRuntime, runInBackground, type Runtime } from '../../../common/runtime.js';
import type { ServerClock } from '../../support/server-clock.js';
import { sqlNames, type SqlNames } from '../sql/schema.js';
import { LockBudget } from './lock-budget.js';
import { closeClient, destroyClient, NotSentError, rowsOf, TEXT_ONLY, type PgClient, type Row } from './pg-client.js';
import { QueuePace } from './queue-pace.js';
import { StatementBatch } from './statement-batch.js';

/** A SQL statement. One with a name is prepared once per connection. */
export interface Statement {
  readonly name?: string;
  /** A function if the text contains names that depend on the namespace. */
  readonly text: string | ((names: SqlNames) => string);
  /** For statements that no held lock depends on. They are sent last, or rejected if that takes over `timeoutMs`. */
  readonly lowPriority?: true;
  /** For statements that renewals depend on. They are sent first, because each other one may wait for a locked table. */
  readonly urgent?: true;
  /** Whether it takes or frees an entry in the lock table of the server. It has taken one if it returns `token` or `locked`. */
  readonly lockTable?: 'takes' | 'frees';
  /** The same for several calls: each parameter is an array, and the result has one row for each call, in order. */
  readonly many?: Pick<Statement, 'name' | 'text'>;
}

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

interface PendingQuery {
  readonly batch?: StatementBatch;
  readonly send: () => Promise<readonly Row[]>;
  readonly limitMs: number;
  /** The next two are only used for low priority. Times are on the monotonic clock. */
  readonly queuedAt: number;
  readonly neededUntil: number;
  readonly resolve: (rows: readonly Row[]) => void;
  readonly reject: (reason: Error) => void;
}

/** The default also counts, because an open transaction keeps the mode that it began with. */
export const IS_READ_ONLY =
  "(current_setting('transaction_read_only')::boolean or current_setting('default_transaction_read_only')::boolean)";

const PING: Statement = {
  name: 'lock_ping',
  urgent: true,
  text: `select pg_backend_pid() as pid, extract(epoch from clock_timestamp()) * 1000 as time,
  ${IS_READ_ONLY} as read_only, current_setting('synchronous_standby_names', true) <> '' as synchronous`,
};
/** Connecting resolves the host name, negotiates TLS and logs in, and a loaded server has to start a new process. */
const CONNECT_LIMIT_MS = 5000;
/** After the event loop was blocked, an answer may have arrived that was not read yet. */
const RECHECK_DELAY_MS = 1;
/** The error for a parameter with a character that the encoding of the database lacks. */
const UNTRANSLATABLE_CHARACTER = '22P05';
/** The error for a query that has waited behind a statement that failed within a transaction. */
const IN_FAILED_TRANSACTION = '25P02';

/**
 * One connection to the server. It sends one query at a time, in order, except that urgent queries go first, and those
 * of low priority last. If the server does not answer in time, the session is lost for good: a slow server can't be
 * told from a broken network, and the locks on the session can't be relied on.
 *
 * Successive calls of a statement with `many` are one query, which is sent at the end of the tick.
 */
export class Session {
  readonly #urgentQueue: PendingQuery[] = [];
  readonly #queue: PendingQuery[] = [];
  readonly #lowPriorityQueue: PendingQuery[] = [];
  readonly #lowPriorityPace = new QueuePace();
  readonly #names: SqlNames;
  readonly #budget: LockBudget;
  /** Caches the text of each statement: `pg` compares it with the prepared one, which is faster for the same string. */
  readonly #texts = new WeakMap<Statement, string>();
  #current: PendingQuery | undefined;
  #callsOfLastQuery = 0;
  #lastSentAt = 0;
  #lastPingAt = 0;
  #nextPing: Promise<void> | undefined;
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
   * Whether a statement without `many` would probably delay other keys: a query is under way, or the last one served
   * several calls, whose next statements follow soon.
   */
  get isBusy(): boolean {
    return this.#current !== undefined || this.#callsOfLastQuery > 1;
  }

  /** @throws Error of the server or of the network. */
  async connect(): Promise<void> {
    const connect = (): Promise<unknown> => runInBackground(() => this.client.connect());
    await this.#enqueue(this.#queue, () => connect().then(() => []), CONNECT_LIMIT_MS);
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
    return (await this.#queryPing({ text: PING.text }))['pid'] ?? undefined;
  }

  /** Rejects with the error of the server, with the reason why the session was lost, or with `NotSentError`. */
  query(statement: Statement, values: readonly unknown[] = [], options: QueryOptions = {}): Promise<readonly Row[]> {
    const { limitMs = this.settings.timeoutMs, neededMs = Number.POSITIVE_INFINITY } = options;
    if (this.lostReason) return Promise.reject(this.lostReason);
    if (statement.lockTable === 'frees') this.#budget.released();
    const queue = this.#queueOf(statement);
    const now = statement.lowPriority ? this.runtime.clock.monotonic() : 0;
    const neededUntil = statement.lowPriority ? now + neededMs : Number.POSITIVE_INFINITY;
    // Any number of queries can be queued at the same moment, because the pace is only known after some answers.
    const waitMs = statement.lowPriority ? queue.length * this.#lowPriorityPace.msPerQuery : 0;
    if (waitMs > this.settings.timeoutMs) return Promise.reject(overloaded('would wait', waitMs));
    if (!statement.many) {
      const run = (): Promise<readonly Row[]> => this.#run(statement, values);
      const send = statement.lockTable === 'takes' ? () => this.#budget.take(1, run) : run;
      return this.#enqueue(queue, send, limitMs, now, neededUntil);
    }
    // A call never overtakes a query that has priority, such as the release of its key.
    const last = (queue.at(-1) ?? this.#queue.at(-1) ?? this.#current)?.batch;
    if (last?.accepts(statement)) return last.add(values, neededUntil);
    const batch = new StatementBatch(statement);
    const send = (): Promise<readonly Row[]> => this.#sendBatch(statement, batch);
    const timing = { limitMs, queuedAt: now, neededUntil: Number.POSITIVE_INFINITY };
    queue.push({ batch, send, resolve: batch.resolve, reject: batch.reject, ...timing });
    this.#sendNext();
    return batch.add(values, neededUntil);
  }

  /** Resolves when the server has answered a query that was sent after this call. Calls of one tick share a query. */
  ping(): Promise<void> {
    return (this.#nextPing ??= this.#sendPing());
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

  #queueOf({ lowPriority, urgent }: Statement): PendingQuery[] {
    if (urgent) return this.#urgentQueue;
    return lowPriority ? this.#lowPriorityQueue : this.#queue;
  }

  #run(statement: Statement, values: readonly unknown[]): Promise<readonly Row[]> {
    const name = this.settings.prepare === false ? undefined : statement.name;
    // Before 8.13.1, `pg` ignores the type parsers of the client for a query with several statements.
    const query = { text: this.#textOf(statement), values, types: TEXT_ONLY, name };
    return this.client.query(query).then(rowsOf);
  }

  async #sendBatch(statement: Statement, batch: StatementBatch): Promise<readonly Row[]> {
    await Promise.resolve();
    await new Promise<void>((resolve) => nextTick(resolve));
    if (this.lostReason) throw this.lostReason;
    // The rest of the tick may have taken long, which says nothing about the server.
    const now = (this.#lastSentAt = this.runtime.clock.monotonic());
    for (const { reject } of batch.close(now)) reject(overloaded('waited', now - this.#current!.queuedAt));
    const run = (count: number): Promise<readonly Row[]> => this.#runFirst(count, statement, batch);
    const { length } = batch.calls;
    if (length === 0) return [];
    return statement.lockTable === 'takes' ? this.#budget.take(length, run) : run(length);
  }

  /** Sends the first calls of the current batch. The others become the next query of their queue. */
  #runFirst(count: number, statement: Statement, batch: StatementBatch): Promise<readonly Row[]> {
    if (this.lostReason) return Promise.reject(this.lostReason);
    if (count < batch.calls.length) {
      const rest = batch.splitAt(count);
      const send = (): Promise<readonly Row[]> => this.#sendBatch(statement, rest);
      const query = { ...this.#current!, batch: rest, send, resolve: rest.resolve, reject: rest.reject };
      this.#queueOf(statement).unshift(query);
    }
    if (count === 1) return this.#run(statement, batch.calls[0]!.values);
    return this.#run(statement.many!, batch.columns).catch((error: Error & { readonly code?: string }) => {
      if (error.code !== UNTRANSLATABLE_CHARACTER) throw error;
      // The statement has not begun, and one key must not fail the others.
      return this.#runFirst(Math.ceil(count / 2), statement, batch);
    });
  }

  #textOf(statement: Statement): string {
    if (typeof statement.text === 'string') return statement.text;
    let text = this.#texts.get(statement);
    if (text === undefined) this.#texts.set(statement, (text = statement.text(this.#names)));
    return text;
  }

  #end(reason: Error): boolean {
    if (this.lostReason) return false;
    this.lostReason = reason;
    this.#cancelCheck();
    this.client.off('error', this.#onError);
    this.client.off('end', this.#onEnd);
    this.client.off('notification', this.#onNotification);
    this.onLost?.(reason);
    const queued = [this.#urgentQueue, this.#queue, this.#lowPriorityQueue].flatMap((queue) => queue.splice(0));
    const pending = this.#current ? [this.#current, ...queued] : queued;
    this.#current = undefined;
    for (const { reject } of pending) reject(reason);
    return true;
  }

  #enqueue(
    queue: PendingQuery[],
    send: () => Promise<readonly Row[]>,
    limitMs: number,
    queuedAt = 0,
    neededUntil = Number.POSITIVE_INFINITY,
  ): Promise<readonly Row[]> {
    if (this.lostReason) return Promise.reject(this.lostReason);
    return new Promise((resolve, reject) => {
      queue.push({ send, limitMs, queuedAt, neededUntil, resolve, reject });
      this.#sendNext();
    });
  }

  #sendNext(): void {
    if (this.#current || this.#urgentQueue.length + this.#queue.length + this.#lowPriorityQueue.length === 0) return;
    const now = this.runtime.clock.monotonic();
    const query = this.#urgentQueue.shift() ?? this.#queue.shift() ?? this.#nextOfLowPriority(now);
    if (!query) return;
    this.#current = query;
    this.#lastSentAt = now;
    const checkAt = now + Math.min(query.limitMs, this.settings.heartbeatMs);
    if (this.#checkAt > checkAt) this.#scheduleCheck(checkAt);
    query.send().then(
      (rows) => this.#answered(query, () => query.resolve(rows)),
      (error: Error) => {
        if (endsSession(error)) this.abort(error);
        this.settings.onError?.(error);
        this.#answered(query, () => query.reject(error));
      },
    );
  }

  #nextOfLowPriority(now: number): PendingQuery | undefined {
    for (;;) {
      const query = this.#lowPriorityQueue.shift();
      if (!query) return undefined;
      const isNeeded = now < query.neededUntil;
      const isLast = this.#lowPriorityQueue.length === 0;
      if (isNeeded || isLast) this.#lowPriorityPace.advanced(query.queuedAt, now, isLast);
      if (isNeeded) return query;
      query.reject(overloaded('waited', now - query.queuedAt));
    }
  }

  #answered(query: PendingQuery, settle: () => void): void {
    if (this.#current !== query) return;
    this.#current = undefined;
    this.#isOverdue = false;
    this.#callsOfLastQuery = query.batch?.calls.length ?? 1;
    settle();
    this.#sendNext();
  }

  async #sendPing(): Promise<void> {
    this.#lastPingAt = this.runtime.clock.monotonic();
    await Promise.resolve(); // so that other calls of this tick can share the query
    this.#nextPing = undefined;
    const ping = await this.#queryPing(PING).catch((error: Error & { readonly code?: string }) => {
      if (error.code !== IN_FAILED_TRANSACTION) throw error;
      return this.#queryPing(PING); // the rollback has been sent in the meantime
    });
    if (this.#expectedPid === undefined || ping['pid'] === this.#expectedPid) return this.#checkPing?.(ping);
    const reason = new Error(
      'another backend process answers than before, so there is a transaction-pooling proxy in front of the server',
    );
    this.abort(reason);
    throw reason;
  }

  async #queryPing(statement: Statement): Promise<Row> {
    const compareClock = this.settings.clock?.requestSent();
    const [row = {}] = await this.query(statement);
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

function overloaded(event: 'would wait' | 'waited', ms: number): NotSentError {
  return new NotSentError(
    `this process sends more requests than its connection can carry, so this one ${event} for ${Math.ceil(ms)} ms`,
  );
}

/** Whether the server ends the session with this error, for example at a shutdown or because the session was idle. */
function endsSession(error: Error & { readonly code?: string; readonly severity?: string }): boolean {
  return error.severity === 'FATAL' || error.severity === 'PANIC' || (error.code?.startsWith('57P') ?? false);
}
