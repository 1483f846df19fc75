import { now, withClockDrift } from '../../common/deadline.js';
import type { LockUnavailableError } from '../../common/errors.js';
import { causedBy, FailureError, STORE_CLOSED } from '../../common/failure.js';
import { formatDuration } from '../../common/format-duration.js';
import { waitAtMost } from '../../common/promises.js';
import { fullMessageOf, messageOf, quote, summaryOf } from '../../common/redact.js';
import type { Runtime } from '../../common/runtime.js';
import { TOKENS_PER_MS } from '../../common/token-time.js';
import type { FailoverRecord, FallbackStore, InstanceReport, SilentInstance } from '../fallback-store.js';
import type { FailoverState, FailoverStateChange } from '../lock-store.js';
import type { FailoverLease } from './failover-lease.js';
import { failoverError, nextTransition } from './failover-state.js';
import type { FailoverSettings } from './failover.options.js';
import { GracePeriod } from './grace-period.js';
import type { MinHolds } from './min-holds.js';
import type { RedisHealth } from './redis-health.js';
import type { GuardedLocks, RestartGuard } from './restart-guard.js';
import { describeWait, SilentInstances } from './silent-instances.js';

const REFRESHES_PER_LEASE = 3;
/** Several instances may notice a failure at the same moment, and none sees the reports of the others at first. */
const RECOUNT_MS = 250;
/** The part of the time for closing in which keys are handed over. The rest is for signing off. */
const HAND_OVER_SHARE = 0.7;

/** What one instance needs to take part in a failover. */
export interface FailoverContext {
  /** The name under which the instance registers. */
  readonly instance: string;
  /** The usual ttl of its locks. */
  readonly ttlMs: number;
  readonly settings: FailoverSettings;
  readonly runtime: Runtime;
  readonly log: (message: string) => void;
}

/** What a change of state needs from the locks of this instance. */
export interface LocalLocks extends GuardedLocks {
  /** Takes them on PostgreSQL as well, in this epoch of DRAINING. Resolves with false if one could not be taken yet. */
  reserve(epoch: number): Promise<boolean>;
  /** Copies the tokens from the future to Redis. Resolves with their keys, or with undefined if that has failed. */
  copyFutureTokens(): Promise<readonly string[] | undefined>;
  /** Returns the longest ttl of these locks, and of the attempts that may become one. */
  longestTtlMs(): number;
}

/** Sends the reports of this instance, which renew its lease, and changes the failover state when they call for it. */
export class FailoverCoordinator {
  #locks: LocalLocks | undefined;
  /** The longest ttl and the highest token that this instance has used. */
  #ttlMs: number;
  #tokenSeen = 0;
  #refreshing: Promise<FailoverRecord> | undefined;
  #nextRefresh: Promise<FailoverRecord> | undefined;
  #cancelTimer: (() => void) | undefined;
  #stopped = false;
  /** The last epoch of DRAINING for which this instance has confirmed that no lock is only on Redis. */
  #drainedEpoch: number | undefined;
  /** The last epoch of DRAINING in which it could not confirm that. */
  #failedEpoch: number | undefined;
  /** The last wait for silent instances that it has logged. */
  #loggedWait: { readonly epoch: number; readonly untilMs: number } | undefined;
  readonly #gracePeriod: GracePeriod;
  readonly #silentInstances: SilentInstances;
  #expired: readonly SilentInstance[] = [];
  readonly #observers = new Set<(change: FailoverStateChange) => void>();

  constructor(
    readonly lease: FailoverLease,
    readonly guard: RestartGuard,
    private readonly minHolds: MinHolds,
    private readonly fallback: FallbackStore,
    private readonly health: RedisHealth,
    private readonly context: FailoverContext,
    /** Called after each successful read by the timer. */
    private readonly onRefresh?: (record: FailoverRecord) => void,
  ) {
    const { instance, ttlMs, settings, runtime } = context;
    this.#ttlMs = ttlMs;
    this.#gracePeriod = new GracePeriod(fallback, lease, { instance, leaseMs: settings.leaseMs, ttlMs }, runtime.clock);
    this.#silentInstances = new SilentInstances(runtime.clock);
  }

  /** Why no instance gets a new lock, if a change of state takes more than a moment. */
  get problem(): string | undefined {
    const { wait } = this.#silentInstances;
    if (wait && this.lease.record?.state === 'DRAINING') return describeWait(wait);
    if (!this.lease.mayMigrate) return undefined;
    return 'The change to PostgreSQL waits until all instances have moved their locks.';
  }

  /** Returns the error for a key that is requested while no store grants locks. */
  createMovingError(key: string): LockUnavailableError {
    const { reason, leaseMs, ttlMs } = this.lease.record!;
    const nowMs = this.context.runtime.clock.wall();
    const { wait } = this.#silentInstances;
    const withinMs = wait ? Math.max(wait.untilMs - nowMs, 1000) : withClockDrift(leaseMs + ttlMs);
    const seconds = Math.ceil(withinMs / 1000);
    const duration = wait
      ? `about ${seconds} s more, because an instance has crashed or is frozen`
      : `${seconds} s at most`;
    const moving = `locks are moving from one store to the other (${reason}), which takes ${duration}`;
    return failoverError(key, moving, nowMs + withinMs);
  }

  /** Call it before the first read. */
  attach(locks: LocalLocks): void {
    this.#locks = locks;
  }

  /** Calls `observer` with the present state and with each change. Returns the unsubscribe function. */
  observe(observer: (change: FailoverStateChange) => void): () => void {
    this.#observers.add(observer);
    if (this.lease.record) {
      const { state, epoch, reason } = this.lease.record;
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
    const refresh = (): void => void this.refresh().catch(() => undefined); // logged; the timer tries again
    this.fallback.onStateChange(refresh);
    await this.guard.start(refresh);
    await this.#readAndSchedule();
  }

  /** Checks Redis, but not before the first report, because replies fail until its servers are registered. */
  probe(): void {
    if (this.lease.record && !this.#stopped) void this.health.probe();
  }

  /** Copies the keys with a `minHold` to PostgreSQL, and stops. Both together take about `limitMs` at most. */
  async handOverAndStop(limitMs: number | undefined): Promise<void> {
    const { runtime, ttlMs, log } = this.context;
    // The log reports the keys that are left.
    const copied = this.minHolds.copyToPostgres(this.guard.registeredServers).catch(() => undefined);
    await (limitMs === undefined ? copied : waitAtMost(runtime, limitMs * HAND_OVER_SHARE, copied));
    const left = this.minHolds.findUncopied();
    if (left.size === 0) return this.stop();
    const longestMs = [...left.values()].reduce((longest, ms) => Math.max(longest, ms));
    // A failover waits for a ttl after the lease of a silent instance, which covers only such short times.
    const staysRegistered = longestMs <= ttlMs;
    log(describeUncopied([...left.keys()], longestMs, staysRegistered));
    return staysRegistered ? this.#stopReporting() : this.stop();
  }

  /** Stops the use of Redis. Then the other instances don't wait for this one any more. */
  async stop(): Promise<void> {
    await this.#stopReporting();
    await this.fallback.signOff(this.context.instance).catch(() => undefined); // others wait until its locks have expired
  }

  async #stopReporting(): Promise<void> {
    this.#stopped = true;
    this.#cancelTimer?.();
    this.lease.end();
    await this.#refreshing?.catch(() => undefined);
  }

  addToNextReport(ttlMs: number, fencingToken = 0): void {
    this.#ttlMs = Math.max(this.#ttlMs, Math.ceil(ttlMs));
    this.#gracePeriod.ttlUsed(ttlMs);
    this.#tokenSeen = Math.max(this.#tokenSeen, fencingToken);
  }

  /**
   * Reports, reads the failover state and changes it if necessary. Calls during a running read share the next one, so
   * that each read starts after its call. Rejects if PostgreSQL does not respond.
   */
  refresh(): Promise<FailoverRecord> {
    if (!this.#refreshing) return this.#nextRefresh ?? this.#startRefresh();
    const refresh = (): Promise<FailoverRecord> => this.#startRefresh();
    return (this.#nextRefresh ??= this.#refreshing.then(refresh, refresh));
  }

  /** Reads the failover state for an operation on this key, or throws a `LockUnavailableError`. */
  async readState(key: string): Promise<FailoverState> {
    try {
      const { state } = await this.refresh();
      // A blocked event loop can outlast the lease that this report has brought.
      return this.lease.hasRecentReport || this.#stopped ? state : (await this.refresh()).state;
    } catch (error) {
      if (this.lease.ignoresLease) return 'REDIS';
      const reason = `the failover state in PostgreSQL can't be read: ${fullMessageOf(error as Error)}`;
      throw failoverError(key, causedBy(error, reason));
    }
  }

  /** Like `readState`, and also throws if the other instances would not wait for a lock with this ttl. */
  async readStateForGrant(key: string, ttlMs: number): Promise<FailoverState> {
    const state = await this.readState(key);
    if (this.lease.covers(ttlMs) || this.context.settings.available) return state;
    const { failure } = this.#gracePeriod;
    throw failoverError(key, causedBy(failure, `the ttl can't be registered in PostgreSQL: ${messageOf(failure)}`));
  }

  async #readAndSchedule(): Promise<void> {
    this.probe();
    const record = await this.refresh().catch(() => undefined); // logged; the timer tries again
    if (record) this.onRefresh?.(record);
    this.#schedule();
  }

  #schedule(): void {
    this.#cancelTimer?.();
    if (this.#stopped) return;
    this.#cancelTimer = this.context.runtime.timers.start(() => void this.#readAndSchedule(), this.#choosePauseMs());
  }

  /** Returns the time until the next read: shorter if the report of this instance changes before, or has just changed. */
  #choosePauseMs(): number {
    const { settings, runtime } = this.context;
    const { record } = this.lease;
    const longestMs = settings.leaseMs / REFRESHES_PER_LEASE;
    const shortMs = Math.min(RECOUNT_MS * (0.5 + runtime.random.fraction() / 2), longestMs);
    if (record?.state === 'DRAINING' && this.#drainedEpoch !== record.epoch) return shortMs;
    // Short locks on the previous server end soon. Then its successor counts without a failover.
    if (record?.state === 'REDIS' && this.health.isFailing && this.guard.doubtedNodes > 0) return shortMs;
    const { certainForMs = longestMs } = this.health;
    if (certainForMs >= longestMs) return longestMs;
    return certainForMs < 0 ? Math.min(-certainForMs, longestMs) : shortMs;
  }

  #startRefresh(): Promise<FailoverRecord> {
    this.#nextRefresh = undefined;
    return (this.#refreshing = this.#reportAndChange().finally(() => (this.#refreshing = undefined)));
  }

  async #reportAndChange(): Promise<FailoverRecord> {
    try {
      if (this.#stopped) throw new FailureError(STORE_CLOSED);
      await this.#gracePeriod.update(this.#locks!.longestTtlMs());
      const sentAt = now(this.context.runtime.clock);
      const isFirst = !this.lease.record;
      const record = this.#update(await this.fallback.sendReport(this.#createReport()));
      if (this.#stopped) return record;
      this.lease.reportAccepted(sentAt);
      this.#expired = this.#silentInstances.update(record);
      const { doubtedNodes } = this.guard;
      await this.guard.update(record, this.#locks!);
      await this.#loadMinHolds();
      if (this.#stopped) return record;
      if (isFirst || doubtedNodes !== this.guard.doubtedNodes) this.probe();
      const next = nextTransition(record, this.lease.haveRedisLocksExpired, this.health.downReason);
      const latest = next ? await this.#changeState(record, next.to, next.reason) : record;
      // A lock that has moved already prevents the return to Redis. Then only the confirmations end DRAINING.
      return latest.epoch === record.epoch && record.state === 'DRAINING' ? await this.#drain(record) : latest;
    } catch (error) {
      this.#recordFailure(fullMessageOf(error as Error));
      throw error;
    }
  }

  async #changeState(record: FailoverRecord, to: FailoverState, reason: string): Promise<FailoverRecord> {
    const copiedKeys = record.state === 'BOTH' && to === 'REDIS' ? await this.#locks!.copyFutureTokens() : [];
    if (!copiedKeys) return record; // the next read tries again
    const next = this.#update(await this.fallback.changeState(record.epoch, to, reason, copiedKeys));
    if (next.state !== 'REDIS') return next;
    await this.#loadMinHolds();
    this.minHolds.copyToRedis().catch(() => undefined); // the next attempt at each key copies it
    return next;
  }

  /** If this fails, each grant asks PostgreSQL until the next report. */
  async #loadMinHolds(): Promise<void> {
    if (this.lease.record?.state !== 'REDIS' || !this.minHolds.needsLoad) return;
    await this.minHolds.load(this.guard.registeredServers).catch(() => undefined);
  }

  /**
   * Takes the locks of this instance on PostgreSQL, and confirms that. If that fails, the others wait until they expire.
   * Called at each read, because the connection may have been lost, or another instance may have signed off.
   */
  async #drain(record: FailoverRecord): Promise<FailoverRecord> {
    const { instance, log } = this.context;
    const { epoch } = record;
    try {
      if (!(await this.#locks!.reserve(epoch))) return record;
      const reason = 'no instance has locks only on Redis any more';
      const next = await this.fallback.confirmDrained(epoch, instance, reason);
      this.#drainedEpoch = epoch;
      if (next.epoch === epoch) this.#logSilentInstances(record);
      return this.#update(next);
    } catch (error) {
      if (this.#failedEpoch !== epoch) {
        log(`This instance can't confirm the change to PostgreSQL, which delays it: ${messageOf(error)}`);
      }
      this.#failedEpoch = epoch;
      return record;
    }
  }

  /** Logs the wait once, and again if it becomes longer. */
  #logSilentInstances({ epoch, leaseMs }: FailoverRecord): void {
    const { wait } = this.#silentInstances;
    const logged = this.#loggedWait;
    if (!wait || (logged?.epoch === epoch && wait.untilMs <= logged.untilMs + leaseMs)) return;
    this.#loggedWait = { epoch, untilMs: wait.untilMs };
    this.context.log(describeWait(wait));
  }

  #createReport(): InstanceReport {
    const { instance, settings, runtime } = this.context;
    const { record } = this.lease;
    const ownClock = Math.ceil(runtime.clock.wall()) * TOKENS_PER_MS + (record?.tokenLead ?? 0);
    return {
      instance,
      leaseMs: settings.leaseMs,
      ttlMs: this.#ttlMs,
      highestToken: Math.max(this.#tokenSeen, ownClock),
      redis: this.health.state,
      countsForMs: settings.leaseMs,
      expired: this.#expired,
      last: record,
      hasRedisLease: record?.state === 'REDIS' && this.lease.lasts,
    };
  }

  #update(record: FailoverRecord): FailoverRecord {
    const { log } = this.context;
    const { record: before, hasReadFailed } = this.lease;
    // The reply to a change can come from a row that has replaced a lost one. The next report repairs that row.
    if (before && record.epoch < before.epoch) throw new Error('its row was reset');
    this.lease.stateRead(record);
    if (before?.epoch !== record.epoch) {
      const { epoch, state, reason } = record;
      if (before || state !== 'REDIS') log(`The failover state is now ${state} (epoch ${epoch}): ${reason}`);
      this.#notify({ from: before?.state, to: state, epoch, reason });
      this.#schedule();
    }
    if (hasReadFailed) log('The failover state in PostgreSQL can be read again');
    return record;
  }

  #notify(change: FailoverStateChange): void {
    const { settings, log } = this.context;
    for (const observer of this.#observers) observer(change);
    // Rethrown, an error would look as if PostgreSQL did not respond. An asynchronous function can throw later.
    const call = async (): Promise<unknown> => settings.onStateChange(change) as unknown;
    call().catch((error: unknown) => log(`onStateChange threw: ${summaryOf(error)}`));
  }

  #recordFailure(reason: string): void {
    const { settings, log } = this.context;
    if (!this.lease.hasReadFailed && !this.#stopped) {
      const consequence = settings.available
        ? 'this instance continues with Redis, and a key can have two holders if others switch to PostgreSQL'
        : 'locks on Redis stop when the lease of this instance ends';
      log(`The failover state in PostgreSQL can't be read, so ${consequence}: ${reason}`);
    }
    this.lease.readFailed();
  }
}

function describeUncopied(keys: readonly string[], longestMs: number, staysRegistered: boolean): string {
  const which = keys.length === 1 ? `the key ${quote(keys[0]!)}` : `${keys.length} keys, such as ${quote(keys[0]!)},`;
  const effect = staysRegistered
    ? 'This instance stays registered, so a change to PostgreSQL waits until that time is over.'
    : 'If Redis fails in that time, such a key can be granted too early.';
  return (
    `This instance is stopping, and could not copy the \`minHold\` of ${which} to PostgreSQL. ` +
    `Only Redis has it, for up to ${formatDuration(longestMs)}. ${effect}`
  );
}
