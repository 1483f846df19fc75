import { BlockRetries } from '../../../common/block-retries.js';
import { isPermanentFailure, withBlock, type Failure } from '../../../common/failure.js';
import { withTimeout } from '../../../common/promises.js';
import type { Timers } from '../../../common/runtime.js';
import { Reachability } from '../../support/reachability.js';
import type { RedisClient } from '../redis-client.js';
import { ClusterProbe, findRefusal, findStartupProblem, inTime } from './connection-problems.js';
import { reconnectAfterFailover, socketTimeoutOf } from './connection.js';
import { HangDetector } from './hang-detector.js';
import {
  adviseOnLocalRedis,
  classify,
  CLIENT_CLOSED,
  CONNECTION_CLOSED,
  IN_MONITOR_MODE,
  isClientTimeout,
  isConnectionError,
  isRefusedDatabase,
  NOT_CONNECTED,
  withConnectionHint,
} from './node-errors.js';

const QUIT_TIMEOUT_MS = 500;
/** An error and a closed connection for two attempts. */
const MOST_IGNORED_TIMEOUTS = 4;
export const NOT_ANSWERING: Failure = { reason: 'not answering' };

/** Follows the events of a client: whether its node is connected and answers, and otherwise why not. */
export class ConnectionState {
  readonly reachability: Reachability;
  /** How often a connection broke. The client of a Cluster has several. */
  disconnects = 0;
  /** Whether a request has timed out, and no reply has arrived in time since then. */
  isHanging = false;
  /** Finds out why a Cluster does not answer. Missing for a single server, which needs no other question. */
  readonly diagnose: (() => Promise<Failure | undefined>) | undefined;
  #outage: Failure | undefined;
  #hasMetOutage: boolean;
  /** The reasons that were logged since the connection broke. */
  readonly #loggedReasons = new Set<string>();
  /** An error of an open connection, such as READONLY. If the connection closes, this is the reason. */
  #lastError: Failure | undefined;
  /** Why the node grants no locks although it answers. */
  #obstacle: string | undefined;
  /** Why the server has refused the database of the connection that is starting. */
  #databaseRefusal: string | undefined;
  #isStarting = false;
  #wasReady = false;
  /** 1 during the first attempt to replace a connection that worked. */
  #closesSinceReady = Number.POSITIVE_INFINITY;
  /** For the timeouts of the client since it was ready. */
  readonly #blockRetries: BlockRetries;
  readonly #reconnectListeners: (() => void)[] = [];
  readonly #hangDetector: HangDetector | undefined;
  readonly #clusterProbe: ClusterProbe | undefined;
  readonly #stopReconnecting: (() => void) | undefined;
  readonly #connectEvent: 'refresh' | 'connect';

  constructor(
    name: string,
    private readonly client: RedisClient,
    /** Whether the lock module opened the client, and so may reconnect and close it. */
    private readonly own: boolean,
    private readonly timers: Timers,
    private readonly log: (message: string) => void,
    /** Must call its argument, which sends the requests that have waited for this connection. */
    private readonly onReady: (resume: () => void) => void,
  ) {
    this.reachability = new Reachability(name);
    // A client of the application can have failed before the store got it.
    this.#hasMetOutage = client.status === 'reconnecting';
    this.#blockRetries = new BlockRetries(timers, MOST_IGNORED_TIMEOUTS);
    if (own) {
      // This comes before the listeners below, so that they find the client connecting, not closed.
      this.#stopReconnecting = reconnectAfterFailover(client);
      this.#hangDetector = new HangDetector(client, timers);
    }
    if (client.isCluster) {
      this.diagnose = () => inTime(findStartupProblem(client), timers);
      this.#clusterProbe = new ClusterProbe(client, this.#onProblem);
    }
    // The client of a Cluster emits `connect` so late that it may have given up again.
    this.#connectEvent = client.isCluster ? 'refresh' : 'connect';
    client.on('error', this.#onError);
    client.on('node error', this.#onServerError);
    client.on(this.#connectEvent, this.#onConnect);
    client.on('close', this.#onClose);
    client.on('end', this.#giveUpReconnect);
    client.on('-node', this.#onBreak);
    client.on('ready', this.#onReady);
  }

  get isConnected(): boolean {
    return this.client.status === 'ready';
  }

  /** Whether the server has ever been unreachable, or has not got ready in time. */
  get hasMetOutage(): boolean {
    return this.#hasMetOutage;
  }

  /** If the server refuses the configured database, the client continues in database 0. */
  get database(): number {
    const { db = 0 } = (this.client.options ?? {}) as { db?: number | string };
    return this.#databaseRefusal === undefined ? Number(db) : 0;
  }

  /** Why the client is not connected. */
  get disconnection(): Failure {
    if (this.client.status === 'end') return CLIENT_CLOSED;
    if (this.client.status === 'monitoring') return IN_MONITOR_MODE;
    const outage = this.#outage;
    if (!outage?.reason) return this.explainLoss(this.#withHint(NOT_CONNECTED));
    return this.explainLoss({ ...outage, reason: `${NOT_CONNECTED.reason} (${outage.reason})` });
  }

  /** The options of a client that has been ready are right. */
  #withHint(failure: Failure): Failure {
    return this.#wasReady || this.client.isCluster ? failure : withConnectionHint(failure, this.client.options);
  }

  /** Whether a broken connection may be replaced in a moment: the node has worked until now, and no attempt has failed. */
  get expectsReconnect(): boolean {
    const { status, isCluster } = this.client;
    // The client of a Cluster stays ready while it replaces one of its connections.
    if (status === 'end' || status === 'monitoring' || (isCluster && this.isConnected)) return false;
    return this.#closesSinceReady <= 1 && !this.isHanging;
  }

  /** Calls `listener` once, when the attempt of `expectsReconnect` has succeeded or failed. */
  afterReconnect(listener: () => void): void {
    this.#reconnectListeners.push(listener);
  }

  #notifyReconnectListeners(): void {
    for (const listener of this.#reconnectListeners.splice(0)) listener();
  }

  readonly #giveUpReconnect = (): void => {
    this.#closesSinceReady = Number.POSITIVE_INFINITY;
    this.#notifyReconnectListeners();
  };

  /** Connects a client that waits for its first command. */
  connect(): void {
    if (this.isConnected) this.#onReady();
    else if (this.client.status === 'wait') this.client.connect().catch(this.#onError);
  }

  /** Resolves with true when the client is ready, or with false after `limitMs`. */
  async whenReady(limitMs: number): Promise<boolean> {
    // A client in monitor mode was ready before, and never is again.
    if (this.isConnected || this.client.status === 'monitoring') return this.isConnected;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.client.on('ready', resolve);
    await withTimeout(promise, limitMs, this.timers).catch(() => undefined);
    this.client.off('ready', resolve);
    this.#hasMetOutage ||= !this.isConnected;
    return this.isConnected;
  }

  requestTimedOut({ reason } = NOT_ANSWERING): void {
    this.isHanging = true;
    if (this.isConnected) this.reachability.down(reason);
    this.#hangDetector?.requestTimedOut();
  }

  lateReplyArrived(): void {
    this.#hangDetector?.stop();
  }

  /** The node answers in time again. */
  recovered(): void {
    this.isHanging = false;
    this.setObstacle(this.#obstacle);
  }

  /** Keeps the node down for observers while it answers, but grants no locks. Undefined ends that. */
  setObstacle(reason: string | undefined): void {
    this.#obstacle = reason;
    if (reason !== undefined) this.reachability.down(reason);
    else if (this.isConnected && !this.isHanging) this.reachability.up();
  }

  /** With `socketTimeout`, ioredis drops a connection if the event loop is blocked while it waits for a reply. */
  explainLoss(failure: Failure): Failure {
    return this.#withRecentBlock(failure, (socketTimeoutOf(this.client) ?? Number.POSITIVE_INFINITY) / 2);
  }

  #withRecentBlock(failure: Failure, leastMs?: number): Failure {
    if (failure.blockedMs !== undefined) return failure;
    return { ...failure, ...withBlock(failure.reason, this.timers.eventLoop?.recentBlockMs, leastMs) };
  }

  recordError(failure: Failure): void {
    this.#lastError = failure;
  }

  /** Closes the client if the lock module opened it, and removes all listeners. */
  async close(): Promise<void> {
    this.#hangDetector?.stop();
    this.#clusterProbe?.stop();
    this.#stopReconnecting?.();
    this.#giveUpReconnect();
    if (this.own) {
      if (this.isConnected) await withTimeout(this.client.quit(), QUIT_TIMEOUT_MS, this.timers).catch(() => undefined);
      this.client.disconnect();
    }
    this.client.off('node error', this.#onServerError);
    this.client.off(this.#connectEvent, this.#onConnect);
    this.client.off('close', this.#onClose);
    this.client.off('end', this.#giveUpReconnect);
    this.client.off('-node', this.#onBreak);
    this.client.off('ready', this.#onReady);
    // A client that we close may still emit errors.
    if (!this.own) this.client.off('error', this.#onError);
  }

  readonly #onConnect = (): void => {
    if (this.isConnected) return;
    this.#isStarting = true;
    void findStartupProblem(this.client).then(this.#onProblem);
  };

  readonly #onReady = (): void => {
    this.#clusterProbe?.stop();
    if (this.#loggedReasons.size > 0) this.log(`Redis node ${this.reachability.node} is connected again`);
    if (this.#databaseRefusal !== undefined) this.#logRefusedDatabase(this.#databaseRefusal);
    this.#outage = undefined;
    this.#loggedReasons.clear();
    this.#lastError = undefined;
    this.#isStarting = false;
    this.#wasReady = true;
    this.#closesSinceReady = 0;
    this.#blockRetries.reset();
    this.onReady(() => this.#notifyReconnectListeners());
  };

  #logRefusedDatabase(reason: string): void {
    const { db } = (this.client.options ?? {}) as { db?: number };
    this.log(
      `Redis node ${this.reachability.node} refuses database ${db}, so its locks are in database 0: ${reason}. ` +
        'To keep them there, remove the database from the URL or the options. ' +
        'To use another database, stop all instances first, or a key can have two holders. ' +
        'Completed `once` names and the history of jobs stay in database 0.',
    );
  }

  readonly #onError = (error: unknown): void => {
    if (isRefusedDatabase(error)) {
      this.#databaseRefusal = classify(error).reason;
      return;
    }
    const failure = classify(error);
    if (this.#clusterProbe && failure.kind === 'connection-lost' && !this.isConnected) {
      this.#clusterProbe.start();
      // An earlier probe may have found the cause.
      return this.#setDown(this.#outage ?? failure);
    }
    this.#lastError = this.#withHint(failure);
    // The connection closes next, and then the server is asked for the cause.
    if (this.#isFirstStart && isConnectionError(failure)) return;
    this.#setDown(this.#lastError);
  };

  /** Whether a single server has accepted the connection of a client that has never been ready. */
  get #isFirstStart(): boolean {
    return this.#isStarting && !this.#wasReady && !this.client.isCluster;
  }

  /** An error of one server of a Cluster. Only a permanent one counts, because the client goes on to the next server. */
  readonly #onServerError = (error: unknown): void => {
    const failure = classify(error);
    if (isPermanentFailure(failure)) this.#setDown(failure);
  };

  readonly #onBreak = (): void => void this.disconnects++;

  readonly #onClose = (): void => {
    this.#onBreak();
    this.#databaseRefusal = undefined;
    // The application has closed its own client, as it does in a shutdown. A later request fails with that reason.
    if (!this.own && this.client.status === 'end' && this.#lastError === undefined) return;
    if (this.#isFirstStart) {
      // A server with too many clients resets the connection like a port for TLS, so its own reason comes first.
      const failure = this.#lastError ?? this.#outage ?? this.#withHint(CONNECTION_CLOSED);
      void findRefusal(this.client, this.timers).then((refusal) => this.#setDown(refusal ?? failure));
    } else {
      // An earlier error says more, such as a refused connection or a wrong password.
      this.#setDown(this.#outage ?? this.#lastError ?? (this.isHanging ? NOT_ANSWERING : CONNECTION_CLOSED));
      if (this.#isStarting) void findRefusal(this.client, this.timers).then(this.#onProblem);
    }
    this.#isStarting = false;
    if (++this.#closesSinceReady > 1) this.#giveUpReconnect();
  };

  /** Takes the result of a search for the cause. */
  readonly #onProblem = (failure: Failure | undefined): void => {
    if (failure) this.#setDown(failure);
  };

  #setDown(failure: Failure): void {
    if (this.isConnected) return;
    if (isClientTimeout(failure)) {
      // The client connects again by itself.
      if (this.#blockRetries.take()) return;
      failure = this.#withRecentBlock(failure);
    }
    const { reason, serverCode } = failure;
    const { node } = this.reachability;
    // At first, the connection was only closed. Later errors are logged if someone has to fix them, such as a password.
    const needsAction = isPermanentFailure(failure) && !this.#loggedReasons.has(reason);
    if (needsAction || (this.#loggedReasons.size === 0 && !this.#mayBeIdleTimeout(failure))) {
      this.log(`Redis node ${node} is unreachable: ${reason}${this.#wasReady ? '' : adviseOnLocalRedis(reason)}`);
      this.#loggedReasons.add(reason);
    }
    this.#outage = failure;
    this.#hasMetOutage = true;
    // These states last longer than requests can wait.
    if (serverCode === 'LOADING' || serverCode === 'CLUSTERDOWN') this.#giveUpReconnect();
    this.reachability.down(reason);
  }

  /** Hosted servers close or reset idle connections. That is an outage only if the next attempt to connect fails. */
  #mayBeIdleTimeout(failure: Failure): boolean {
    const hasWorkedUntilNow = this.#closesSinceReady === 0 && !this.isHanging;
    return hasWorkedUntilNow && (failure.kind === 'connection-closed' || isConnectionError(failure));
  }
}
