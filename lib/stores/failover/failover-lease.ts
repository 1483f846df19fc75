import { Deadline, withClockDrift, validityMs, type Timestamp } from '../../common/deadline.js';
import type { Clock } from '../../common/runtime.js';
import { isFromFuture, timeOfToken } from '../../common/token-time.js';
import type { FailoverRecord } from '../fallback-store.js';
import type { FailoverState } from '../lock-store.js';
import type { FailoverSettings } from './failover.options.js';

/** The failover state as this instance knows it, and its lease: until that ends, this instance may use Redis. */
export class FailoverLease {
  #record: FailoverRecord | undefined;
  /** When this instance first saw the present epoch, on the monotonic clock. */
  #epochSeenAt = 0;
  #redisLease: Deadline | undefined;
  #lastReport: Deadline | undefined;
  #hasReadFailed = false;
  #coveredTtlMs = 0;

  constructor(
    private readonly settings: Pick<FailoverSettings, 'available' | 'leaseMs'>,
    private readonly clock: Clock,
  ) {}

  /** Undefined until the first successful read. */
  get record(): FailoverRecord | undefined {
    return this.#record;
  }

  get hasReadFailed(): boolean {
    return this.#hasReadFailed;
  }

  /** Whether the last read of the state REDIS is still valid. */
  get lasts(): boolean {
    return (this.#redisLease?.remaining ?? 0) > 0;
  }

  /** Whether the last report, in any state, is less than a lease old. */
  get hasRecentReport(): boolean {
    return (this.#lastReport?.remaining ?? 0) > 0;
  }

  /** The longest ttl that the registered grace period of this instance covers. */
  get coveredTtlMs(): number {
    return this.#coveredTtlMs;
  }

  /** Whether the other instances would wait for a lock with this ttl. If its registration is lost, they know only the record. */
  covers(ttlMs: number): boolean {
    return ttlMs <= (this.record?.ttlMs ?? 0) && (ttlMs <= this.#coveredTtlMs || this.ignoresLease);
  }

  /** Whether this instance may request a lock with this ttl on Redis without another read. */
  mayGrantOnRedis(ttlMs: number): boolean {
    return this.record?.state === 'REDIS' && this.covers(ttlMs) && this.mayRenewOnRedis;
  }

  /**
   * Returns the last known state if that is enough for an attempt: if PostgreSQL checks it again, or if this instance
   * has a lease to use Redis.
   */
  stateForGrant(ttlMs: number): FailoverState | undefined {
    const state = this.record?.state;
    const isEnough = state === 'REDIS' ? this.mayGrantOnRedis(ttlMs) : this.covers(ttlMs);
    return isEnough ? state : undefined;
  }

  /** Whether this instance may renew a lock on Redis. In DRAINING it may, until its lease ends. */
  get mayRenewOnRedis(): boolean {
    return this.lasts || this.ignoresLease;
  }

  /** With the policy 'available', this instance uses Redis without a lease while it can't read the failover state. */
  get ignoresLease(): boolean {
    return this.settings.available && this.#hasReadFailed && (this.record?.state ?? 'REDIS') === 'REDIS';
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

  /** Whether the present DRAINING has lasted so long that every lock on Redis has expired. */
  get haveRedisLocksExpired(): boolean {
    const { record } = this;
    return record?.state === 'DRAINING' && this.#epochAgeMs >= withClockDrift(record.leaseMs + record.ttlMs);
  }

  stateRead(record: FailoverRecord): void {
    if (record.epoch !== this.#record?.epoch) this.#epochSeenAt = this.clock.monotonic();
    this.#record = record;
    this.#hasReadFailed = false;
  }

  ttlCovered(ttlMs: number): void {
    this.#coveredTtlMs = ttlMs;
  }

  readFailed(): void {
    this.#hasReadFailed = true;
  }

  /** Only a report renews the lease, because other instances wait for those whose report they have. */
  reportAccepted(sentAt: Timestamp): void {
    this.#lastReport = new Deadline(this.clock, sentAt, validityMs(this.settings.leaseMs));
    if (this.record?.state === 'REDIS') this.#redisLease = this.#lastReport;
  }

  end(): void {
    this.#redisLease = undefined;
  }

  /** On the monotonic clock alone: a wall clock that is set forward must not shorten a wait. */
  get #epochAgeMs(): number {
    return this.clock.monotonic() - this.#epochSeenAt;
  }
}
