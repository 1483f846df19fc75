/*
 * How locks move from Redis to PostgreSQL and back. docs/failover-protocol.md shows why two instances never hold the same key.
 *
 * One row in PostgreSQL, the failover state, says which store decides who holds a key. Every instance reads it three
 * times per lease, and reports whether its own Redis works. The majority of the reports changes the state:
 *
 * 1. REDIS → DRAINING, when most instances have lost Redis. No instance gets a new lock. Each takes the locks that it
 *    holds on PostgreSQL as well, and then confirms that.
 * 2. DRAINING → POSTGRES, when all instances have confirmed. If one does not, the others wait for one lease and the
 *    longest ttl, until all its locks on Redis have expired. In the meantime, after one lease, no instance can renew on
 *    Redis any more, and each holder moves its lock to PostgreSQL with its next renewal.
 * 3. POSTGRES → BOTH, when most instances have Redis back. New locks are taken on both stores. A renewal takes a lock
 *    that only PostgreSQL has on Redis as well.
 * 4. BOTH → REDIS, when Redis has all locks.
 *
 * DRAINING can also return to REDIS, and BOTH to POSTGRES. After the latter, all holders already have their advisory lock.
 * Their next renewal marks it as a lock that only PostgreSQL has, or fails.
 *
 * NOTIFY tells the other instances of each change at once. An instance that reads the state only after two changes reports
 * only the second one.
 */
import { Deadline, now, withClockDrift, validityMs } from '../../common/deadline.js';
import { messageOf } from '../../common/redact.js';
import { LockUnavailableError } from '../../common/errors.js';
import type { Runtime } from '../../common/runtime.js';
import { isFromFuture, timeOfToken, TOKENS_PER_MS } from '../../common/token-time.js';
import type { FailoverRecord, FallbackStore, InstanceReport, SilentInstance } from '../fallback-store.js';
import type { FailoverState, FailoverStateChange } from '../lock-store.js';
import type { FailoverSettings } from './failover.options.js';
import type { RedisHealth } from './redis-health.js';
import { SilentInstances } from './silent-instances.js';

/**
 * Returns the change of state that this instance should request, if any.
 * @param isDrained whether the present DRAINING has lasted so long that every lock on Redis has expired
 * @param downReason what is wrong with Redis, as this instance sees it
 */
export function nextTransition(
  { state, instances }: FailoverRecord,
  isDrained: boolean,
  downReason?: string,
): { readonly to: FailoverState; readonly reason: string } | undefined {
  const { all, down, up } = instances;
  const lost = { reason: `${down} of ${all} instances have lost Redis${downReason ? `; here: ${downReason}` : ''}` };
  const back = { reason: `${up} of ${all} instances have Redis back` };
  switch (state) {
    case 'REDIS':
      return isMajority(down, all) ? { to: 'DRAINING', ...lost } : undefined;
    case 'DRAINING':
      if (isDrained) return { to: 'POSTGRES', reason: 'all locks on Redis have expired or moved to PostgreSQL' };
      return isMajority(up, all) ? { to: 'REDIS', ...back } : undefined;
    case 'POSTGRES':
      return isMajority(up, all) ? { to: 'BOTH', ...back } : undefined;
    case 'BOTH':
      if (isMajority(down, all)) return { to: 'POSTGRES', ...lost };
      return isMajority(up, all) ? { to: 'REDIS', reason: 'Redis has all locks again' } : undefined;
  }
}

function isMajority(some: number, all: number): boolean {
  return some * 2 > all;
}

/** The error for a key that neither store can decide about, until `untilMs` on the wall clock at the latest. */
export function failoverError(key: string, reason: string, untilMs?: number): LockUnavailableError {
  return new LockUnavailableError(key, [{ node: 'failover', reason, ...(untilMs === undefined ? {} : { untilMs }) }]);
}

const REFRESHES_PER_LEASE = 3;
/** Several instances may notice a failure at the same moment, and none sees the reports of the others at first. */
const RECOUNT_MS = 250;

/** The failover state as this instance knows it, and its lease: until that ends, this instance may use Redis. */
export class FailoverLease {
  /** Undefined until the first successful read. */
  record: FailoverRecord | undefined;
  /** When this instance first saw the present epoch, on the monotonic clock. */
  #epochSeenAt = 0;
  #redisLease: Deadline | undefined;
  /** The longest ttl and the highest token that this instance has used. */
  #ttlMs: number;
  #tokenSeen = 0;
  /** Why the last read failed. */
  #failure: string | undefined;
  #refreshing: Promise<FailoverRecord> | undefined;
  #nextRefresh: Promise<FailoverRecord> | undefined;
  #cancelTimer: (() => void) | undefined;
  #stopped = false;
  /** The last epoch of DRAINING for which this instance has confirmed that no lock is only on Redis. */
  #drainedEpoch: number | undefined;
  /** The last epoch of DRAINING in which it could not confirm that. */
  #failedEpoch: number | undefined;
  readonly #silentInstances: SilentInstances;
  #expired: readonly SilentInstance[] = [];
  /**
   * Takes all locks of this instance on PostgreSQL as well, in this epoch of DRAINING. Resolves with false if a lock
   * could not be taken yet.
   */
  reserveLocks: (epoch: number) => Promise<boolean> = async () => true;
  /** Copies the tokens from the future to Redis. Resolves with their keys, or with undefined if that has failed. */
  copyFutureTokens: () => Promise<readonly string[] | undefined> = async () => [];
  readonly #observers = new Set<(change: FailoverStateChange) => void>();

  constructor(
    private readonly fallback: FallbackStore,
    private readonly health: RedisHealth,
    private readonly instance: string,
    ttlMs: number,
    private readonly settings: FailoverSettings,
    private readonly runtime: Runtime,
    private readonly log: (message: string) => void,
    /** Called after each successful read by the timer. */
    private readonly onRefresh?: (record: FailoverRecord) => void,
  ) {
    this.#ttlMs = ttlMs;
    this.#silentInstances = new SilentInstances(runtime.clock);
  }

  /** Calls `observer` with the present state and with each change. Returns the unsubscribe function. */
  observe(observer: (change: FailoverStateChange) => void): () => void {
    this.#observers.add(observer);
    if (this.record) {
      const { state, epoch, reason } = this.record;
      observer({ from: undefined, to: state, epoch, reason });
    }
    return () => void this.#observers.delete(observer);
  }

  /**
   * Reads the failover state now, three times per lease, and after each change. Resolves after the first read, even if it
   * fails.
   */
  async start(): Promise<void> {
    this.health.onChange = () => this.#schedule();
    this.fallback.onStateChange(() => void this.refresh().catch(() => undefined)); // logged; the timer tries again
    await this.#readAndSchedule();
  }

  /** Stops the use of Redis. Then the other instances don't wait for this one any more. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#cancelTimer?.();
    this.#redisLease = undefined;
    await this.#refreshing?.catch(() => undefined);
    await this.fallback.signOff(this.instance).catch(() => undefined); // others wait until its locks have expired
  }

  async #readAndSchedule(): Promise<void> {
    void this.health.probe();
    const record = await this.refresh().catch(() => undefined); // logged; the timer tries again
    if (record) this.onRefresh?.(record);
    this.#schedule();
  }

  #schedule(): void {
    this.#cancelTimer?.();
    if (!this.#stopped)
      this.#cancelTimer = this.runtime.timers.start(() => void this.#readAndSchedule(), this.#pauseMs);
  }

  /** The time until the next read: shorter if the report of this instance changes before, or has just changed. */
  get #pauseMs(): number {
    const longestMs = this.settings.leaseMs / REFRESHES_PER_LEASE;
    const shortMs = Math.min(RECOUNT_MS * (0.5 + this.runtime.random.fraction() / 2), longestMs);
    if (this.record?.state === 'DRAINING' && !this.#isDrained) return shortMs;
    const { certainForMs = longestMs } = this.health;
    if (certainForMs >= longestMs) return longestMs;
    return certainForMs < 0 ? Math.min(-certainForMs, longestMs) : shortMs;
  }

  /** Whether this instance may request a lock with this ttl on Redis without another read. */
  mayGrantOnRedis(ttlMs: number): boolean {
    return this.record?.state === 'REDIS' && ttlMs <= this.record.ttlMs && this.mayRenewOnRedis;
  }

  /** Whether this instance may renew a lock on Redis. In DRAINING it may, until its lease ends. */
  get mayRenewOnRedis(): boolean {
    return (this.#redisLease?.remaining ?? 0) > 0 || this.ignoresLease;
  }

  /** With the policy 'available', this instance uses Redis without a lease while it can't read the failover state. */
  get ignoresLease(): boolean {
    return this.settings.available && this.#failure !== undefined && (this.record?.state ?? 'REDIS') === 'REDIS';
  }

  /** Whether a grant of Redis that was requested in this epoch is still valid after the reply. */
  isGrantValid(epoch: number | undefined, fencingToken: number): boolean {
    const { record } = this;
    if (this.ignoresLease) return true;
    return record?.epoch === epoch && this.mayGrantOnRedis(0) && fencingToken <= record!.tokenCeiling;
  }

  /** Whether the ceiling is so far below this token that only a wrong clock, or a long failover, explains it. */
  isFarAboveCeiling(fencingToken: number): boolean {
    return this.record !== undefined && isFromFuture(fencingToken, timeOfToken(this.record.tokenCeiling));
  }

  /** Whether a held lock may move to PostgreSQL: in DRAINING, once no instance has a lease to use Redis. */
  get mayMigrate(): boolean {
    return this.record?.state === 'DRAINING' && this.#epochAgeMs >= withClockDrift(this.record.leaseMs);
  }

  addToNextReport(ttlMs: number, fencingToken = 0): void {
    this.#ttlMs = Math.max(this.#ttlMs, Math.ceil(ttlMs));
    this.#tokenSeen = Math.max(this.#tokenSeen, fencingToken);
  }

  /**
   * Reports, reads the failover state and changes it if necessary. Calls during a running read share the next one, so
   * that each read starts after its call. Rejects if PostgreSQL does not respond.
   */
  refresh(): Promise<FailoverRecord> {
    if (!this.#refreshing) return this.#startRefresh();
    const refresh = (): Promise<FailoverRecord> => this.#startRefresh();
    return (this.#nextRefresh ??= this.#refreshing.then(refresh, refresh));
  }

  /** Reads the failover state for an operation on this key, or throws a `LockUnavailableError`. */
  async readState(key: string): Promise<FailoverState> {
    try {
      return (await this.refresh()).state;
    } catch (error) {
      if (this.ignoresLease) return 'REDIS';
      throw failoverError(key, `the failover state in PostgreSQL can't be read: ${(error as Error).message}`);
    }
  }

  #startRefresh(): Promise<FailoverRecord> {
    this.#nextRefresh = undefined;
    return (this.#refreshing = this.#reportAndChange().finally(() => (this.#refreshing = undefined)));
  }

  async #reportAndChange(): Promise<FailoverRecord> {
    try {
      if (this.#stopped) throw new Error('the store is closed');
      const sentAt = now(this.runtime.clock);
      const record = this.#update(await this.fallback.sendReport(this.#createReport()));
      this.#expired = this.#silentInstances.update(record);
      // Only a report renews the lease: other instances wait for those whose report they have.
      if (record.state === 'REDIS' && !this.#stopped) {
        this.#redisLease = new Deadline(this.runtime.clock, sentAt, validityMs(this.settings.leaseMs));
      }
      const isDrained = this.#epochAgeMs >= withClockDrift(record.leaseMs + record.ttlMs);
      const next = nextTransition(record, isDrained, this.health.downReason);
      if (this.#stopped) return record;
      if (next) return await this.#changeState(record, next.to, next.reason);
      return record.state === 'DRAINING' ? await this.#drain(record) : record;
    } catch (error) {
      this.#logFailure((error as Error).message);
      throw error;
    }
  }

  async #changeState(record: FailoverRecord, to: FailoverState, reason: string): Promise<FailoverRecord> {
    const copiedKeys = record.state === 'BOTH' && to === 'REDIS' ? await this.copyFutureTokens() : [];
    if (!copiedKeys) return record; // the next read tries again
    return this.#update(await this.fallback.changeState(record.epoch, to, reason, copiedKeys));
  }

  get #isDrained(): boolean {
    return this.#drainedEpoch === this.record?.epoch;
  }

  /**
   * Takes the locks of this instance on PostgreSQL, and confirms that. If that fails, the others wait until they expire.
   * Called at each read, because the connection may have been lost, or another instance may have signed off.
   */
  async #drain(record: FailoverRecord): Promise<FailoverRecord> {
    const { epoch } = record;
    try {
      if (!(await this.reserveLocks(epoch))) return record;
      const reason = 'no instance has locks only on Redis any more';
      const next = await this.fallback.confirmDrained(epoch, this.instance, reason);
      this.#drainedEpoch = epoch;
      return this.#update(next);
    } catch (error) {
      if (this.#failedEpoch !== epoch) {
        this.log(`This instance can't confirm the change to PostgreSQL, which delays it: ${messageOf(error)}`);
      }
      this.#failedEpoch = epoch;
      return record;
    }
  }

  #createReport(): InstanceReport {
    const { leaseMs } = this.settings;
    const ownClock = Math.ceil(this.runtime.clock.wall()) * TOKENS_PER_MS + (this.record?.tokenLead ?? 0);
    const highestToken = Math.max(this.#tokenSeen, ownClock);
    const redis = this.health.state;
    const { instance } = this;
    return {
      ...{ instance, leaseMs, ttlMs: this.#ttlMs, highestToken, redis, countsForMs: leaseMs },
      expired: this.#expired,
      last: this.record,
      hasRedisLease: this.record?.state === 'REDIS' && (this.#redisLease?.remaining ?? 0) > 0,
    };
  }

  #update(record: FailoverRecord): FailoverRecord {
    const before = this.record;
    // The reply to a change can come from a row that has replaced a lost one. The next report repairs that row.
    if (before && record.epoch < before.epoch) throw new Error('its row was reset');
    this.record = record;
    if (before?.epoch !== record.epoch) {
      this.#epochSeenAt = this.runtime.clock.monotonic();
      const { epoch, state, reason } = record;
      if (before || state !== 'REDIS') this.log(`The failover state is now ${state} (epoch ${epoch}): ${reason}`);
      this.#notify({ from: before?.state, to: state, epoch, reason });
      this.#schedule();
    }
    if (this.#failure !== undefined) this.log('The failover state in PostgreSQL can be read again');
    this.#failure = undefined;
    return record;
  }

  #notify(change: FailoverStateChange): void {
    for (const observer of this.#observers) observer(change);
    // Rethrown, an error would look as if PostgreSQL did not respond. An asynchronous function can throw later.
    const call = async (): Promise<unknown> => this.settings.onStateChange(change) as unknown;
    call().catch((error: unknown) => this.log(`onStateChange threw: ${messageOf(error)}`));
  }

  #logFailure(reason: string): void {
    if (this.#failure === undefined && !this.#stopped) {
      const consequence = this.settings.available
        ? 'this instance continues with Redis, and a key can have two holders if others switch to PostgreSQL'
        : 'locks on Redis stop when the lease of this instance ends';
      this.log(`The failover state in PostgreSQL can't be read, so ${consequence}: ${reason}`);
    }
    this.#failure = reason;
  }

  /** On the monotonic clock alone: a wall clock that is set forward must not shorten a wait. */
  get #epochAgeMs(): number {
    return this.runtime.clock.monotonic() - this.#epochSeenAt;
  }
}
