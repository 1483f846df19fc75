import { withClockDrift } from '../../../../lib/common/deadline.js';
import type { FailoverRecord, InstanceReport, RedisIdentity } from '../../../../lib/stores/fallback-store.js';
import type { FailoverState, LockState } from '../../../../lib/stores/lock-store.js';
import { EPOCH_MS } from '../timeline.js';

/** One connection of an instance. */
export interface Session {
  readonly instance: string;
  lastRequestAt: number;
  hasEnded: boolean;
}

interface Lock {
  readonly session: Session;
  /** Redis does not have this lock. The state can't change back to REDIS before it is released. */
  postgresOnly: boolean;
}

interface Fence {
  token: number;
  /** The key stays locked until then, because of `minHold`. */
  keptUntil: number;
  keptBy?: string;
}

export interface RegisteredInstance {
  readonly redis: InstanceReport['redis'];
  readonly seenAt: number;
  readonly countsUntil: number;
  readonly drainedEpoch: number;
  /** The session that has confirmed this epoch. */
  readonly drainedBy?: Session | undefined;
}

interface Registration<T> {
  readonly value: T;
  readonly version: number;
}

/** 60 s, in the unit of tokens (µs). */
const TOKEN_RANGE = 60_000_000;
/** Tokens that are further ahead of the clock are carried key by key. */
const MAX_LEAD = 600_000_000;
const NO_FENCE: Fence = { token: 0, keptUntil: 0 };

/** The tables and statements of the Postgres store, in memory. Each method is one atomic statement. Mutations override the protected methods. */
export class SimulatedPostgres {
  frozen = false;
  down = false;
  /** Locks on Redis that an instance has also taken on Postgres. */
  movedLocks = 0;
  /** How often all instances confirmed that no lock was only on Redis. */
  quickChanges = 0;
  readonly stateListeners = new Set<() => void>();
  /** Each instance listens for releases, and returns whether it waits for the key. */
  readonly releaseListeners = new Set<(key: string, releasedBy: Session) => boolean>();
  readonly #record = { state: 'REDIS' as FailoverState, epoch: 1, reason: 'start', leaseMs: 0, ttlMs: 0 };
  protected tokenFloor = 0;
  protected tokenLead = 0;
  protected tokenCeiling = 0;
  readonly #instances = new Map<string, RegisteredInstance>();
  readonly #servers = new Map<string, Registration<readonly RedisIdentity[]>>();
  readonly #gracePeriods = new Map<string, Registration<number>>();
  readonly #locks = new Map<string, Lock>();
  readonly #fences = new Map<string, Fence>();
  readonly #done = new Set<string>();

  constructor(
    private readonly clock: () => number,
    readonly sessionTimeoutMs: number,
  ) {}

  get nowMs(): number {
    return this.clock();
  }

  connect(instance: string): Session {
    return { instance, lastRequestAt: this.nowMs, hasEnded: false };
  }

  /** Ends the session if it has been idle for too long. Returns whether it still exists. */
  checkSession(session: Session): boolean {
    if (!session.hasEnded && this.nowMs - session.lastRequestAt > this.sessionTimeoutMs) this.endSession(session);
    return !session.hasEnded;
  }

  endSession(session: Session): void {
    session.hasEnded = true;
    for (const [key, lock] of this.#locks) if (lock.session === session) this.#locks.delete(key);
  }

  /** Ends the sessions of an instance that died. */
  endSessionsOf(instance: string): void {
    for (const { session } of [...this.#locks.values()]) if (session.instance === instance) this.endSession(session);
  }

  /** `token` is undefined if the key is busy. */
  acquireInState(
    session: Session,
    state: FailoverState,
    key: string,
  ): { readonly wrongState: true } | { readonly wrongState: false; readonly token: number | undefined } {
    if (this.#record.state !== state) return { wrongState: true };
    const fence = this.#fences.get(key) ?? NO_FENCE;
    if (this.#lock(key) || fence.keptUntil > this.nowMs) return { wrongState: false, token: undefined };
    this.#locks.set(key, { session, postgresOnly: state === 'POSTGRES' });
    const token = this.nextToken(fence.token);
    this.#fences.set(key, { token, keptUntil: 0 });
    return { wrongState: false, token };
  }

  /** Returns undefined if the epoch has ended, and false if another session has the key. */
  migrate(session: Session, epoch: number, key: string, token: number): boolean | undefined {
    return this.#takeOver(session, epoch, key, token, true);
  }

  /** Like `migrate`, for a lock that Redis keeps. */
  reserve(session: Session, epoch: number, key: string, token: number): boolean | undefined {
    return this.#takeOver(session, epoch, key, token, false);
  }

  #takeOver(session: Session, epoch: number, key: string, token: number, postgresOnly: boolean): boolean | undefined {
    if (this.#record.state !== 'DRAINING' || this.#record.epoch !== epoch) return undefined;
    const lock = this.#lock(key);
    if ((lock && lock.session !== session) || this.inspect(key).released) return false;
    this.#locks.set(key, { session, postgresOnly });
    this.#writeFence(key, token);
    if (!lock) this.movedLocks++;
    return true;
  }

  /** Returns undefined in a state that does not allow the change, and false if the session does not have the key. */
  setPostgresOnly(session: Session, key: string, postgresOnly: boolean): boolean | undefined {
    const lock = this.#lock(key);
    if (postgresOnly && this.#record.state !== 'POSTGRES') return undefined;
    if (lock?.session !== session) return false;
    lock.postgresOnly = postgresOnly;
    return true;
  }

  release(session: Session, key: string, owner: string, keepForMs: number): boolean {
    if (this.#lock(key)?.session !== session) return false;
    this.#locks.delete(key);
    if (keepForMs > 0) Object.assign(this.#fences.get(key)!, { keptUntil: this.nowMs + keepForMs, keptBy: owner });
    return true;
  }

  copyMinHold(key: string, owner: string, token: number, keepForMs: number): void {
    const fence = this.#fences.get(key) ?? NO_FENCE;
    const hasEndedMinHold = fence.keptUntil > 0 && fence.keptUntil <= this.nowMs;
    if (fence.token > token && !hasEndedMinHold) return;
    this.#fences.set(key, { token: Math.max(fence.token, token), keptUntil: this.nowMs + keepForMs, keptBy: owner });
  }

  /** Returns how many other instances wait for the key. */
  notifyWaiters(session: Session, key: string): number {
    return [...this.releaseListeners].filter((notify) => notify(key, session)).length;
  }

  inspect(key: string): LockState {
    const { keptUntil, token: fencingToken } = this.#fences.get(key) ?? NO_FENCE;
    const remainingMs = Math.ceil(keptUntil - this.nowMs);
    if (remainingMs > 0) return { locked: true, released: true, remainingMs, fencingToken };
    return { locked: this.#lock(key) !== undefined, fencingToken };
  }

  listKeptKeys(exceptOwnerPrefix: string): string[] {
    return [...this.#fences]
      .filter(([, { keptUntil, keptBy }]) => keptUntil > this.nowMs && !keptBy?.startsWith(exceptOwnerPrefix))
      .map(([key]) => key);
  }

  raiseFence(session: Session, key: string, token: number): boolean {
    if (this.#lock(key)?.session !== session || this.#fences.get(key)!.token > token) return false;
    this.#writeFence(key, token);
    return true;
  }

  recordFutureToken(epoch: number, key: string, token: number): boolean {
    if (this.#record.state !== 'REDIS' || this.#record.epoch !== epoch) return false;
    const fence = this.#fences.get(key) ?? NO_FENCE;
    this.#fences.set(key, { ...fence, token: Math.max(fence.token, token) });
    return true;
  }

  listFutureTokens(): { key: string; token: number }[] {
    const limit = Math.max(this.tokenCeiling + TOKEN_RANGE, this.#clockToken + MAX_LEAD);
    return [...this.#fences].map(([key, { token }]) => ({ key, token })).filter(({ token }) => token > limit);
  }

  markDone(session: Session, key: string, work: string): boolean {
    if (this.#lock(key)?.session !== session) return false;
    this.rememberDone(key, work);
    return true;
  }

  isDone(key: string, work: string): boolean {
    return this.#done.has(`${work} under ${key}`);
  }

  rememberDone(key: string, work: string): void {
    this.#done.add(`${work} under ${key}`);
  }

  sendReport(report: InstanceReport): FailoverRecord {
    const record = this.#record;
    record.leaseMs = Math.max(record.leaseMs, report.leaseMs);
    record.ttlMs = Math.max(record.ttlMs, report.ttlMs);
    if (record.state === 'REDIS') {
      const clock = this.#clockToken + this.tokenLead;
      const reported = report.highestToken <= clock + MAX_LEAD ? report.highestToken : 0;
      const highest = Math.max(clock, reported, this.tokenFloor);
      this.tokenCeiling = Math.max(this.tokenCeiling, highest + TOKEN_RANGE);
    }
    for (const { instance, seenAt } of report.expired) {
      if (String(this.#instances.get(instance)?.seenAt) === seenAt) this.#instances.delete(instance);
    }
    const { instance, redis, countsForMs } = report;
    const { drainedEpoch = 0, drainedBy } = this.#instances.get(instance) ?? {};
    const seenAt = this.nowMs;
    this.#instances.set(instance, { redis, seenAt, countsUntil: seenAt + countsForMs, drainedEpoch, drainedBy });
    const silent = [...this.#instances]
      .filter(([, { countsUntil }]) => countsUntil <= this.nowMs)
      .map(([name, silentOne]) => ({
        instance: name,
        seenAt: String(silentOne.seenAt),
        silentForMs: this.nowMs - silentOne.countsUntil,
        ...(this.#gracePeriods.has(name) ? { gracePeriodMs: this.#gracePeriodOf(name) } : {}),
      }));
    return { ...this.#readRecord(), silent };
  }

  confirmDrained(session: Session, epoch: number, instance: string, reason: string): FailoverRecord {
    const registered = this.#instances.get(instance);
    if (registered) this.#instances.set(instance, { ...registered, drainedEpoch: epoch, drainedBy: session });
    const isDrained = [...this.#instances.values()].every((other) => this.isDrained(other, epoch));
    if (!isDrained || this.#record.epoch !== epoch) return this.#readRecord();
    this.quickChanges++;
    return this.changeState(epoch, 'POSTGRES', reason);
  }

  registerServers(instance: string, servers: readonly RedisIdentity[], version: number): RedisIdentity[] {
    register(this.#servers, instance, { value: servers, version });
    return [...this.#instances]
      .filter(
        ([name, { seenAt }]) => name !== instance && this.nowMs - seenAt < withClockDrift(this.#gracePeriodOf(name)),
      )
      .flatMap(([name]) => this.#servers.get(name)?.value ?? []);
  }

  registerGracePeriod(instance: string, gracePeriodMs: number, version: number): void {
    register(this.#gracePeriods, instance, { value: gracePeriodMs, version });
  }

  #gracePeriodOf(instance: string): number {
    return this.#gracePeriods.get(instance)?.value ?? this.#record.leaseMs + this.#record.ttlMs;
  }

  isRegistered(instance: string): boolean {
    return this.#instances.has(instance);
  }

  signOff(instance: string): void {
    this.#instances.delete(instance);
  }

  /** Whether the change to POSTGRES need not wait for this instance. */
  protected isDrained({ drainedEpoch, drainedBy }: RegisteredInstance, epoch: number): boolean {
    return drainedEpoch === epoch && drainedBy !== undefined && this.checkSession(drainedBy);
  }

  changeState(epoch: number, to: FailoverState, reason: string, copiedKeys: readonly string[] = []): FailoverRecord {
    const record = this.#record;
    const returnsToRedis = record.state === 'BOTH' && to === 'REDIS';
    if (record.epoch !== epoch || (to === 'REDIS' && this.hasPostgresOnlyLocks)) return this.#readRecord();
    if (returnsToRedis) {
      const fences = [...this.#fences].filter(([key]) => !copiedKeys.includes(key));
      this.tokenFloor = this.nextTokenFloor(fences.map(([, { token }]) => token));
      this.tokenLead = this.nextTokenLead(Math.max(0, this.tokenFloor - this.#clockToken));
    }
    Object.assign(record, { state: to, epoch: epoch + 1, reason });
    for (const notify of this.stateListeners) notify();
    return this.#readRecord();
  }

  protected get hasPostgresOnlyLocks(): boolean {
    return [...this.#locks.keys()].some((key) => this.#lock(key)?.postgresOnly);
  }

  protected nextToken(last: number): number {
    return Math.max(last + 1, this.#clockToken, this.tokenCeiling + 1);
  }

  protected nextTokenLead(lead: number): number {
    return lead;
  }

  protected nextTokenFloor(tokens: readonly number[]): number {
    return Math.max(this.tokenFloor, this.tokenCeiling, ...tokens);
  }

  get #clockToken(): number {
    return Math.floor((EPOCH_MS + this.nowMs) * 1000);
  }

  #writeFence(key: string, token: number): void {
    const { token: last } = this.#fences.get(key) ?? NO_FENCE;
    this.#fences.set(key, { token: Math.max(last, token), keptUntil: 0 });
  }

  #lock(key: string): Lock | undefined {
    const lock = this.#locks.get(key);
    return lock && this.checkSession(lock.session) ? lock : undefined;
  }

  #readRecord(): FailoverRecord {
    const reports = [...this.#instances.values()].filter(({ countsUntil }) => countsUntil > this.nowMs);
    const count = (redis: InstanceReport['redis']): number => reports.filter((report) => report.redis === redis).length;
    const { tokenFloor, tokenLead, tokenCeiling } = this;
    return {
      ...this.#record,
      tokenFloor,
      tokenLead,
      tokenCeiling,
      instances: { all: reports.length, down: count('down'), up: count('up') },
    };
  }
}

function register<T>(
  registrations: Map<string, Registration<T>>,
  instance: string,
  registration: Registration<T>,
): void {
  if (registration.version > (registrations.get(instance)?.version ?? 0)) registrations.set(instance, registration);
}
