import { Deadline, now } from '../../../../lib/common/deadline.js';
import type {
  FailoverRecord,
  FallbackStore,
  FutureTokens,
  InstanceReport,
  RedisIdentity,
} from '../../../../lib/stores/fallback-store.js';
import type { AcquireResult, FailoverState, LockState, StoreHealth } from '../../../../lib/stores/lock-store.js';
import type { TurnRelease } from '../../../../lib/stores/support/turn-taking.js';
import type { NetworkLink } from '../network-link.js';
import type { SimulatedProcess } from '../simulated-process.js';
import type { Timeline } from '../timeline.js';
import type { Session, SimulatedPostgres } from './postgres-server.js';

interface HeldLock {
  readonly key: string;
  readonly owner: string;
  lease: Deadline;
  onLoss: (() => void) | undefined;
}

interface Query {
  readonly run: (session: Session) => unknown;
  readonly resolve: (answer: never) => void;
  readonly reject: (error: Error) => void;
}

const QUERY_TIMEOUT_MS = 150;
const RECONNECT_DELAY_MS = 20;
const HEARTBEAT_MS = 100;

/** The Postgres store of one instance. It has one session, sends one query at a time, and loses all locks with the session. */
export class SimulatedPostgresStore implements FallbackStore {
  readonly futureTokens: FutureTokens = {
    record: (epoch, key, token) => this.#query(() => this.server.recordFutureToken(epoch, key, token)),
    list: () => this.#query(() => this.server.listFutureTokens()),
  };
  readonly takesTurns = true;
  /** Rises when a query can't be sent, or the session is lost. */
  failures = 0;
  /** When each successful report was sent. */
  readonly reportTimes: number[] = [];
  /** Resolves with the first session, or when the first connection has failed. */
  readonly connected: Promise<void>;
  readonly #locks = new Map<string, HeldLock>();
  readonly #queries: Query[] = [];
  readonly #waiters = new Set<{ readonly key: string; readonly notify: () => void }>();
  #session: Session | undefined;
  #isBusy = false;
  #registrations = 0;

  constructor(
    private readonly server: SimulatedPostgres,
    private readonly link: NetworkLink,
    private readonly process: SimulatedProcess,
    private readonly timeline: Pick<Timeline, 'nowMs'>,
  ) {
    this.connected = new Promise((resolve) => this.#connect(resolve));
    this.#sendHeartbeat();
    server.releaseListeners.add((key, releasedBy) => releasedBy !== this.#session && this.#notify(key));
  }

  acquire(): never {
    throw new Error('A fallback must get each key with acquireInState.');
  }

  copyMinHold(key: string, owner: string, token: number, keepForMs: number): Promise<void> {
    return this.#query(() => this.server.copyMinHold(key, owner, token, keepForMs));
  }

  async acquireInState(
    state: 'POSTGRES' | 'BOTH',
    key: string,
    owner: string,
    ttlMs: number,
  ): Promise<AcquireResult | undefined> {
    if (this.#locks.has(key)) return { acquired: false };
    const lock = this.#addLock(key, owner, ttlMs);
    try {
      const result = await this.#query((session) => this.server.acquireInState(session, state, key));
      if (result.wrongState || result.token === undefined) this.#removeLock(lock);
      if (result.wrongState) return undefined;
      return result.token === undefined ? { acquired: false } : { acquired: true, fencingToken: result.token };
    } catch (error) {
      this.#removeLock(lock);
      throw error;
    }
  }

  migrate(epoch: number, key: string, owner: string, ttlMs: number, token: number): Promise<boolean | undefined> {
    return this.#takeOver(key, owner, ttlMs, (session) => this.server.migrate(session, epoch, key, token));
  }

  async reserve(epoch: number, key: string, owner: string, ttlMs: number, token: number): Promise<boolean | undefined> {
    if (this.#locks.has(key)) return this.#lockOf(key, owner) !== undefined;
    return this.#takeOver(key, owner, ttlMs, (session) => this.server.reserve(session, epoch, key, token));
  }

  async #takeOver(
    key: string,
    owner: string,
    ttlMs: number,
    run: (session: Session) => boolean | undefined,
  ): Promise<boolean | undefined> {
    const existing = this.#locks.get(key);
    if (existing && existing.owner !== owner) return false;
    const lock = existing ?? this.#addLock(key, owner, ttlMs);
    const lease = this.#newLease(ttlMs);
    try {
      const isMigrated = await this.#query(run);
      if (isMigrated) lock.lease = lease;
      else if (!existing) this.#removeLock(lock);
      return isMigrated;
    } catch (error) {
      if (!existing) this.#removeLock(lock);
      throw error;
    }
  }

  async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    return this.#renew(key, owner, ttlMs, () => true) as Promise<boolean>;
  }

  async renewAs(key: string, owner: string, ttlMs: number, postgresOnly: boolean): Promise<boolean | undefined> {
    return this.#renew(key, owner, ttlMs, (session) => this.server.setPostgresOnly(session, key, postgresOnly));
  }

  async release(key: string, owner: string, keepForMs = 0, turn: TurnRelease = {}): Promise<boolean> {
    const lock = this.#lockOf(key, owner);
    if (!lock) return false;
    this.#removeLock(lock);
    const answer = this.#query((session) => ({
      isReleased: this.server.release(session, key, owner, keepForMs),
      waiting: turn.acquireNext ? 0 : this.server.notifyWaiters(session, key),
    }));
    // The real store needs one statement for both. Here, anything can happen between them.
    turn.acquireNext?.();
    const { isReleased, waiting } = await answer;
    if (waiting > 0) turn.othersWait?.(turn.needsCount ? waiting : undefined);
    return isReleased;
  }

  onRelease(key: string, wake: () => void, _owner?: string, onReported?: (releasedBy: string) => void): () => void {
    const notify = (): void => {
      onReported?.('');
      wake();
    };
    const waiter = { key, notify };
    this.#waiters.add(waiter);
    return () => void this.#waiters.delete(waiter);
  }

  /** Runs on the server. Returns whether this instance waits for the key. */
  #notify(key: string): boolean {
    const findWaiters = () => [...this.#waiters].filter((waiter) => waiter.key === key);
    if (!this.process.alive || !this.#session || findWaiters().length === 0) return false;
    this.link.push(() => findWaiters().forEach(({ notify }) => notify()));
    return true;
  }

  async raiseFence(key: string, owner: string, token: number): Promise<boolean> {
    if (!this.#lockOf(key, owner)) return false;
    return this.#query((session) => this.server.raiseFence(session, key, token));
  }

  async markDone(key: string, owner: string, work: string): Promise<boolean> {
    if (!this.#lockOf(key, owner)) return false;
    return this.#query((session) => this.server.markDone(session, key, work));
  }

  isDone(key: string, work: string): Promise<boolean> {
    return this.#query(() => this.server.isDone(key, work));
  }

  rememberDone(key: string, work: string): Promise<void> {
    return this.#query(() => this.server.rememberDone(key, work));
  }

  async sendReport(report: InstanceReport): Promise<FailoverRecord> {
    const sentAt = this.timeline.nowMs;
    const record = await this.#query(() => this.server.sendReport(report));
    this.reportTimes.push(sentAt);
    return record;
  }

  async checkHealth(): Promise<StoreHealth> {
    return { status: this.#session ? 'up' : 'down', nodes: [] };
  }

  changeState(
    epoch: number,
    to: FailoverState,
    reason: string,
    copiedKeys?: readonly string[],
  ): Promise<FailoverRecord> {
    return this.#query(() => this.server.changeState(epoch, to, reason, copiedKeys));
  }

  confirmDrained(epoch: number, instance: string, reason: string): Promise<FailoverRecord> {
    return this.#query((session) => this.server.confirmDrained(session, epoch, instance, reason));
  }

  registerServers(instance: string, servers: readonly RedisIdentity[]): Promise<readonly RedisIdentity[]> {
    const version = ++this.#registrations;
    return this.#query(() => this.server.registerServers(instance, servers, version));
  }

  registerGracePeriod(instance: string, gracePeriodMs: number): Promise<void> {
    const version = ++this.#registrations;
    return this.#query(() => this.server.registerGracePeriod(instance, gracePeriodMs, version));
  }

  signOff(instance: string): Promise<void> {
    return this.#query(() => this.server.signOff(instance));
  }

  onStateChange(listener: () => void): void {
    this.server.stateListeners.add(() => this.link.push(listener));
  }

  listKeptKeys(exceptOwnerPrefix: string): Promise<readonly string[]> {
    return this.#query(() => this.server.listKeptKeys(exceptOwnerPrefix));
  }

  inspect(key: string): Promise<LockState> {
    return this.#query(() => this.server.inspect(key));
  }

  onLoss(key: string, owner: string, onLoss: () => void): () => void {
    const lock = this.#lockOf(key, owner);
    if (!lock) {
      onLoss();
      return () => undefined;
    }
    lock.onLoss = onLoss;
    return () => (lock.onLoss = undefined);
  }

  async #renew(
    key: string,
    owner: string,
    ttlMs: number,
    run: (session: Session) => boolean | undefined,
  ): Promise<boolean | undefined> {
    const lock = this.#lockOf(key, owner);
    if (!lock) return false;
    const lease = this.#newLease(ttlMs);
    const isRenewed = await this.#query(run);
    if (isRenewed) lock.lease = lease;
    return isRenewed;
  }

  #query<T>(run: (session: Session) => T): Promise<T> {
    if (this.link.isDisconnected) this.#loseSession('connection closed');
    if (!this.#session) {
      this.failures++;
      return Promise.reject(new Error('not connected'));
    }
    return new Promise<T>((resolve, reject) => {
      this.#queries.push({ run, resolve, reject });
      this.#sendNext();
    });
  }

  #sendNext(): void {
    const [query] = this.#queries;
    const session = this.#session;
    if (this.#isBusy || !query || !session) return;
    this.#isBusy = true;
    const cancel = this.process.timers.start(() => this.#loseSession('no answer'), QUERY_TIMEOUT_MS);
    this.link.send(
      () => this.#execute(session, query),
      (reply) => {
        cancel();
        if (session !== this.#session) return;
        if (reply === 'session ended') return this.#loseSession(reply);
        this.#isBusy = false;
        this.#queries.shift();
        query.resolve(reply.value as never);
        this.#sendNext();
      },
    );
  }

  /** Runs on the server. */
  #execute(session: Session, query: Query): 'session ended' | { readonly value: unknown } {
    if (!this.server.checkSession(session)) return 'session ended';
    const value = query.run(session);
    session.lastRequestAt = Math.max(session.lastRequestAt, this.server.nowMs);
    return { value };
  }

  #loseSession(reason: string): void {
    const session = this.#session;
    if (!session) return;
    this.failures++;
    this.#session = undefined;
    this.#isBusy = false;
    // If the network drops this message, the server ends the session after its timeout.
    this.link.send(
      () => this.server.endSession(session),
      () => undefined,
    );
    for (const { reject } of this.#queries.splice(0)) reject(new Error(reason));
    for (const lock of [...this.#locks.values()]) {
      this.#removeLock(lock);
      lock.onLoss?.();
    }
    this.#connect();
  }

  #connect(onEnd?: () => void): void {
    this.process.timers.start(() => {
      if (this.#session) return;
      let isConnected = false;
      this.link.send(
        () => this.server.connect(this.process.name),
        (session) => {
          if (this.#session) return;
          isConnected = true;
          this.#session = session;
          onEnd?.();
        },
      );
      this.process.timers.start(() => {
        onEnd?.();
        if (!isConnected) this.#connect();
      }, QUERY_TIMEOUT_MS);
    }, RECONNECT_DELAY_MS);
  }

  /** Keeps the session open, and releases locks that are no longer renewed. */
  #sendHeartbeat(): void {
    for (const { key, owner, lease, onLoss } of this.#locks.values()) {
      if (lease.remaining > 0) continue;
      // Like the real store. If the wall clock jumps ahead and back, the holder may not see the end of its lease itself.
      onLoss?.();
      this.release(key, owner).catch(() => undefined);
    }
    if (!this.#isBusy) this.#query(() => undefined).catch(() => undefined);
    this.process.timers.start(() => this.#sendHeartbeat(), HEARTBEAT_MS);
  }

  #newLease(ttlMs: number): Deadline {
    return new Deadline(this.process.clock, now(this.process.clock), ttlMs);
  }

  #addLock(key: string, owner: string, ttlMs: number): HeldLock {
    const lock = { key, owner, lease: this.#newLease(ttlMs), onLoss: undefined };
    this.#locks.set(key, lock);
    return lock;
  }

  #lockOf(key: string, owner: string): HeldLock | undefined {
    const lock = this.#locks.get(key);
    return lock?.owner === owner ? lock : undefined;
  }

  #removeLock(lock: HeldLock): void {
    if (this.#locks.get(lock.key) === lock) this.#locks.delete(lock.key);
  }
}
