import { RECONNECT_BACKOFF } from '../../common/backoff.js';
import { Deadline, now, type Timestamp } from '../../common/deadline.js';
import { LockOptionsError } from '../../common/errors.js';
import { causedBy, FailureError, STORE_CLOSED, toFailure, type Failure } from '../../common/failure.js';
import { formatDuration } from '../../common/format-duration.js';
import { logOnce } from '../../common/log-once.js';
import { pause, withTimeout } from '../../common/promises.js';
import { messageOf } from '../../common/redact.js';
import { runInBackground, type Runtime } from '../../common/runtime.js';
import { Reachability } from '../support/reachability.js';
import { ServerClock } from '../support/server-clock.js';
import { resolveEndpoint, type ServerAddress } from './addresses.js';
import { Connection, ConnectionError, type SessionState } from './connection.js';
import { CLOSE_SESSION, getData, hasCode, logIn, ServerError, type Request } from './requests.js';
import type { RootNode } from './root-node.js';
import { nameOf, SHORTEST_SESSION_MS, type Endpoint, type ZooKeeperSettings } from './zookeeper.options.js';

export interface SessionListener {
  /** Whether locks depend on the session. Then a majority of the servers has to confirm it regularly. */
  holdsLocks(): boolean;
  /** A watched node has changed. Without a path, changes may have been missed. */
  onNodeChanged(path?: string): void;
  /** The servers have deleted the ephemeral nodes of the session, or will do so. */
  onSessionLost(): void;
}

/** How often the client contacts its server during the timeout of a session. */
const CHECKS_PER_TIMEOUT = 8;
/** After this many checks without an answer, the client continues on another server. */
const MAX_SILENT_CHECKS = 2;
/**
 * The part of the timeout for which a session certainly lasts after a write that a majority has confirmed. The leader
 * counts the timeout from the last report about the client. Its server sends a report every half tick, which is at most
 * a quarter of the timeout, and the client may have sent nothing for one check before that. The rest is a reserve for
 * late timers.
 */
const CERTAIN_PART = 1 / 2;
/** For a new session. An existing one has to continue within its timeout. */
const CONNECT_LIMIT_MS = 5000;
const CLOSE_LIMIT_MS = 500;
/** If several connections in a row end sooner than this, the client pauses before the next one. */
const STABLE_MS = 1000;
const RECONNECTS_WITHOUT_PAUSE = 2;
/** How often a request is sent at most. It may be the reason why the connection breaks. */
const MAX_TRIES = 8;

/**
 * The session of a process. It outlives its connections: if a server fails, the client continues it on another one. If
 * the servers don't confirm it in time, the client gives it up before they do.
 */
export class Session {
  /** The servers, as errors and events show them. */
  readonly name: string;
  readonly reachability: Reachability;
  readonly clock: ServerClock;
  #state: SessionState;
  /** Until when the session certainly lasts. */
  #end: Deadline;
  #connection: Connection | undefined;
  /** The present or last attempt to connect to any of the servers. */
  #connecting: Promise<void> = Promise.resolve();
  #nextServer: number;
  /** The server of the present or last connection, and when that was opened, on the monotonic clock. */
  #server: ServerAddress | undefined;
  #connectedAt = 0;
  #shortConnections = 0;
  #failures = 0;
  /** Whether the connection broke, which was logged. */
  #hasLostServer = false;
  readonly #warnOnce = logOnce((message) => this.log(message));
  readonly #closing = new AbortController();
  #cancelCheck: (() => void) | undefined;
  #cancelRetry: (() => void) | undefined;

  constructor(
    private readonly root: RootNode,
    private readonly settings: ZooKeeperSettings,
    private readonly listener: SessionListener,
    private readonly runtime: Runtime,
    private readonly log: (message: string) => void,
  ) {
    const { endpoints } = settings;
    this.name = `zookeeper ${endpoints.map(nameOf).join()}`;
    this.reachability = new Reachability(this.name);
    this.clock = new ServerClock(this.name, runtime, log);
    this.#state = this.#newState();
    this.#end = this.#endAfter(now(runtime.clock));
    // Random, so that the processes spread over the servers.
    this.#nextServer = Math.floor(runtime.random.fraction() * endpoints.length);
  }

  get id(): bigint {
    return this.#state.id;
  }

  /** For how long the session certainly lasts, in ms. 0 without a session. */
  get remainingMs(): number {
    return this.id === 0n ? 0 : Math.max(0, this.#end.remaining);
  }

  /** The time on the clock of the servers, in ms since 1970. */
  get time(): number {
    return this.runtime.clock.wall() + (this.clock.offsetMs ?? 0);
  }

  /** Connects, in the background if no server responds. Throws a `LockOptionsError` if that can never work. */
  async open(): Promise<void> {
    this.#connect(0, true);
    await this.#connecting.catch((error: unknown) => {
      if (error instanceof LockOptionsError) throw error;
    });
  }

  /**
   * Sends a request, if necessary after an attempt to connect. Rejects with a `ServerError` if the request is
   * impossible. After a `ConnectionError`, the servers may have executed it or not.
   */
  async request<T>(request: Request<T>): Promise<T> {
    if (!this.#connection) await this.#connecting;
    if (!this.#connection) throw new ConnectionError('the connection broke');
    return this.#send(this.#connection, request);
  }

  /**
   * Repeats `callback` if the connection breaks, and while no server responds, as long as `mustFinish` returns true and the
   * session has not ended.
   */
  async untilAnswered<T>(callback: () => Promise<T>, mustFinish: () => boolean): Promise<T> {
    for (let tries = 0; ;) {
      try {
        return await callback();
      } catch (error) {
        const hasBroken = error instanceof ConnectionError;
        if (!hasBroken && (error instanceof ServerError || this.remainingMs === 0 || !mustFinish())) throw error;
        if ((hasBroken || this.#connection) && ++tries >= MAX_TRIES) {
          if (mustFinish()) await this.#abortConnected(error as Error);
          throw error;
        }
        if (hasBroken) continue;
      }
      await new Promise<void>((resolve) => this.runtime.timers.start(resolve, RECONNECT_BACKOFF.firstMs, true));
    }
  }

  /** Gives the session up, with all its locks. */
  abort(reason: Error): void {
    const connection = this.#connection;
    this.#cancelCheck?.();
    this.#connection = undefined;
    this.#state = this.#newState();
    this.listener.onSessionLost();
    if (!connection) return;
    this.#reconnect();
    void this.#endSession(connection, reason);
  }

  /** Deletes the nodes that unfinished work may have left. With a connection, the servers don't wait for the timeout. */
  async #abortConnected(reason: Error): Promise<void> {
    const { id } = this;
    await this.#connecting.catch(() => undefined);
    if (id !== 0n && id === this.id) this.abort(reason);
  }

  isConnectedTo(endpoint: Endpoint): boolean {
    return this.#connection !== undefined && nameOf(this.#server!) === nameOf(endpoint);
  }

  /** Creates the root node and its children again, if they were deleted. */
  repairRoot(): Promise<void> {
    return this.root.prepare((request) => this.request(request));
  }

  async close(): Promise<void> {
    this.#closing.abort();
    this.#cancelCheck?.();
    this.#cancelRetry?.();
    const connection = this.#connection;
    this.#connection = undefined;
    this.#state = this.#newState();
    const reason = new FailureError(STORE_CLOSED);
    this.#connecting = Promise.reject(reason);
    this.#connecting.catch(() => undefined);
    if (connection) await this.#endSession(connection, reason);
  }

  /** The servers then delete the nodes of the session at once. If they don't get this, they wait for its timeout. */
  async #endSession(connection: Connection, reason: Error): Promise<void> {
    await withTimeout(connection.send(CLOSE_SESSION), CLOSE_LIMIT_MS, this.runtime.timers).catch(() => undefined);
    connection.close(reason);
  }

  get #isClosed(): boolean {
    return this.#closing.signal.aborted;
  }

  get checkIntervalMs(): number {
    return this.#state.timeoutMs / CHECKS_PER_TIMEOUT;
  }

  get #connectLimitMs(): number {
    return this.id === 0n ? CONNECT_LIMIT_MS : this.checkIntervalMs;
  }

  #newState(): SessionState {
    return { id: 0n, password: Buffer.alloc(16), timeoutMs: this.settings.sessionTimeoutMs, lastChange: 0n };
  }

  /** Returns until when the session certainly lasts if the servers confirm a request that is sent at this time. */
  #endAfter(sentAt: Timestamp): Deadline {
    return new Deadline(this.runtime.clock, sentAt, this.#state.timeoutMs * CERTAIN_PART);
  }

  async #send<T>(connection: Connection, request: Request<T>): Promise<T> {
    const sentAt = now(this.runtime.clock);
    const onReply = this.reachability.requestSent();
    const result = await connection.send(request);
    onReply?.();
    if (connection !== this.#connection) throw new ConnectionError('the session was given up');
    if (request.isWrite) this.#end = this.#endAfter(sentAt);
    return result;
  }

  #reconnect(): void {
    const { clock, random } = this.runtime;
    this.#shortConnections = clock.monotonic() - this.#connectedAt < STABLE_MS ? this.#shortConnections + 1 : 0;
    const pauses = this.#shortConnections - RECONNECTS_WITHOUT_PAUSE;
    // A longer pause than one check would put the session at risk.
    this.#connect(pauses > 0 ? Math.min(RECONNECT_BACKOFF.pauseMs(pauses - 1, random), this.checkIntervalMs) : 0);
  }

  /** Tries each server once, and again after a pause if all fail. */
  #connect(delayMs = 0, isOpening = false): void {
    this.#connecting = runInBackground(() => this.#tryServers(delayMs));
    this.#connecting.then(
      () => {
        if (this.#failures > 0 || this.#hasLostServer) this.log(`${this.name}: connected again`);
        this.#failures = 0;
        this.#hasLostServer = false;
        this.reachability.up();
      },
      (error: Error) => {
        if (this.#isClosed) return;
        const isThrown = isOpening && error instanceof LockOptionsError;
        if (this.#failures === 0 && !isThrown) this.log(`${this.name}: no connection: ${error.message}`);
        this.reachability.down(error.message);
        const pauseMs = RECONNECT_BACKOFF.pauseMs(this.#failures++, this.runtime.random);
        this.#cancelRetry = this.runtime.timers.start(() => this.#connect(), pauseMs);
      },
    );
  }

  async #tryServers(delayMs: number): Promise<void> {
    if (delayMs > 0) await pause(this.runtime, delayMs, this.#closing.signal);
    const { endpoints } = this.settings;
    const failures: Failure[] = [];
    for (let left = endpoints.length; left > 0; left--) {
      const endpoint = endpoints[this.#nextServer++ % endpoints.length]!;
      const resolving = resolveEndpoint(endpoint, this.#connectLimitMs, this.runtime, this.#server?.address);
      const servers = await resolving.catch((error: Error) => {
        failures.push(causedBy(error, `${nameOf(endpoint)}: ${error.message}`));
        return [];
      });
      for (const server of servers) {
        if (this.#isClosed) throw new FailureError(STORE_CLOSED);
        try {
          return await this.#tryServer(server);
        } catch (error) {
          if (error instanceof LockOptionsError || this.#isClosed) throw error;
          if (hasCode(error, 'LOGIN_REQUIRED'))
            throw new LockOptionsError('endpoint', nameOf(endpoint), `${messageOf(error)}.`);
          const name = `${nameOf(endpoint)}${servers.length > 1 ? ` (${server.address})` : ''}`;
          failures.push(causedBy(error, `${name}: ${messageOf(error)}`));
        }
      }
    }
    const reasons = failures.map(({ reason }) => reason).join('; ');
    throw new FailureError(toFailure(reasons, failures.find(({ blockedMs }) => blockedMs !== undefined)?.blockedMs));
  }

  async #tryServer(endpoint: ServerAddress): Promise<void> {
    const requested = this.#state;
    const isNew = requested.id === 0n;
    const sentAt = now(this.runtime.clock);
    const limitMs = this.#connectLimitMs;
    const { connection, state } = await Connection.open(endpoint, this.settings.tls, requested, limitMs, this.runtime);
    const hasEnded = !isNew && state.timeoutMs <= 0;
    const isValid = state.timeoutMs >= SHORTEST_SESSION_MS && (isNew ? state.id !== 0n : state.id === requested.id);
    try {
      if (!hasEnded && !isValid) throw new Error('the server sent an invalid session');
      if (!hasEnded) await withTimeout(this.#setUp(connection, isNew), limitMs, this.runtime.timers);
    } catch (error) {
      // An old session may hold locks.
      if (isNew) void this.#endSession(connection, error as Error);
      else connection.close(error as Error);
      throw error;
    }
    if (hasEnded && this.#state === requested) this.abort(new Error('the session has ended'));
    // The session can also have been given up while the client was connecting.
    if (this.#state !== requested || this.#isClosed) {
      const reason = new Error('the session was given up');
      void this.#endSession(connection, reason);
      if (this.#isClosed) throw reason;
      return this.#tryServer(endpoint);
    }
    this.#state = state;
    this.#useConnection(connection, endpoint);
    if (isNew) {
      this.#end = this.#endAfter(sentAt);
      this.#reportTimeout(state.timeoutMs);
    } else {
      this.listener.onNodeChanged();
    }
    this.#check();
  }

  #useConnection(connection: Connection, server: ServerAddress): void {
    this.#server = server;
    this.#connectedAt = this.runtime.clock.monotonic();
    this.#connection = connection;
    connection.onEvent = (path) => this.listener.onNodeChanged(path);
    connection.onClosed = ({ message }) => {
      if (connection !== this.#connection) return;
      this.log(`${this.name}: lost the connection to ${nameOf(server)}: ${message}`);
      this.#hasLostServer = true;
      this.#connection = undefined;
      this.#state = { ...this.#state, lastChange: connection.lastChange };
      this.#reconnect();
    };
  }

  #reportTimeout(actualMs: number): void {
    const { sessionTimeoutMs } = this.settings;
    if (actualMs === sessionTimeoutMs) return;
    this.#warnOnce(
      `${this.name}: the servers have changed \`sessionTimeout\` from ${formatDuration(sessionTimeoutMs)} to ` +
        `${formatDuration(actualMs)}. They accept 2 to 20 times their \`tickTime\`, or what \`minSessionTimeout\` and ` +
        '`maxSessionTimeout` in their configuration say.',
    );
  }

  async #setUp(connection: Connection, isNew: boolean): Promise<void> {
    const { credentials } = this.settings;
    if (credentials) await connection.send(logIn(credentials));
    if (!isNew) return;
    await this.root.prepare((request) => connection.send(request));
    const compareClock = this.clock.requestSent();
    compareClock((await connection.send(this.root.touch())).changedAt);
  }

  /** Contacts the server regularly, uses another one if it is silent, and gives the session up before it can end. */
  #check(): void {
    this.#cancelCheck?.();
    if (this.remainingMs === 0) return this.abort(new Error('most servers have not confirmed the session in time'));
    const connection = this.#connection;
    if (connection) {
      connection.closeIfSilent(this.checkIntervalMs * MAX_SILENT_CHECKS);
      this.#confirm();
    }
    const delayMs = Math.ceil(Math.min(this.checkIntervalMs, this.remainingMs));
    const { clock, timers } = this.runtime;
    const dueAt = clock.monotonic() + delayMs;
    this.#cancelCheck = timers.start(() => {
      timers.eventLoop?.timerFired(dueAt);
      this.#check();
    }, delayMs);
  }

  /** Shows the servers that this process is alive. While it holds locks, a majority has to confirm that. */
  #confirm(): void {
    const sentAt = now(this.runtime.clock);
    const compareClock = this.clock.requestSent();
    const confirmed = this.listener.holdsLocks()
      ? this.request(this.root.touch()).then(({ changedAt }) => compareClock(changedAt))
      : this.request(getData(this.root.path)).then(() => void (this.#end = this.#endAfter(sentAt)));
    confirmed.catch(() => undefined); // the next check notices that the session is not confirmed
  }
}
