import {
  LockBusyError,
  LockDoneError,
  type LockLostError,
  LockOptionsError,
  LockReentryError,
  LockShutdownError,
  toUnavailableError,
} from '../common/errors.js';
import { checkWorkName, parallelOption, refuseSeveralKeys, semaphoreOf, toKeys } from '../common/lock-key.js';
import { systemRuntime, type Runtime } from '../common/runtime.js';
import { withAuthority, withObserverAliases } from '../deprecated/fields.js';
import { upgradeStore } from '../deprecated/store-methods.js';
import type { LockStore } from '../stores/lock-store.js';
import { Acquirer, isFailedAttempt, repeatAfterSplitVote, type FailedAttempt, type Keys } from './acquirer.js';
import { CompletedWork } from './completed-work.js';
import { ForcedReleases } from './forced-releases.js';
import type { HeldLock, HeldLockContext } from './held-lock.js';
import type { JobHistory, JobStatus } from './job-history.js';
import { KeyCollector } from './key-collector.js';
import type { Election, LeaderCallbacks, LeaderElectionOptions } from './leader-election.js';
import {
  LockEventEmitter,
  LockEventReporter,
  type CallProgress,
  type CallTracer,
  type LockEventListener,
  type LockEventName,
} from './lock-events.js';
import {
  toLockHealth,
  toLockInfo,
  type LockHealth,
  type LockInfo,
  type LockPage,
  type LockQuery,
} from './lock-info.js';
import { LockWarnings } from './lock-warnings.js';
import type { Lock } from './lock.js';
import {
  SHARED_LOCKS_REMEDY,
  toDefaultSettings,
  toLockSettings,
  type LockDefaults,
  type LockOptions,
  type LockSettings,
  type ResumeOptions,
  type WithLockOptions,
} from './lock.options.js';
import { currentLock, findCurrentLock, ReentrantLock, runWithLock } from './reentrancy.js';
import type { WaitForKeys } from './semaphore.js';
import { Shutdown } from './shutdown.js';
import { StoreClient } from './store-client.js';
import { Waiters, type AttemptMaker } from './waiters.js';
import { Watchdog } from './watchdog.js';

/** Gets messages about events that no caller waits for, such as lost locks and failed renewals. */
export interface LockLog {
  /** Something that needs attention. */
  warn(message: string): void;
  /** Progress, such as waiting for work to end at a shutdown. Default: not logged. */
  info?(message: string): void;
}

/** Options for a manager that you create without Nest. */
export interface LockManagerOptions {
  /** Default options of all locks. */
  readonly defaults?: LockDefaults;
  /** Default: nothing is logged. */
  readonly log?: LockLog;
  /** The name of the manager in events. Default: `default`. */
  readonly name?: string;
  /** Traces calls of `withLock` and `@WithLock` methods. */
  readonly tracer?: CallTracer;
}

/** Only applications with semaphores load their code. */
let semaphoreModule: Promise<typeof import('./semaphore.js')> | undefined;
/** Only applications that transfer locks load this code. */
let transferModule: Promise<typeof import('./lock-transfer.js')> | undefined;

type Work<T> = (lock: Lock) => Promise<T> | T;

// docs/architecture.md shows the path of one `acquire`, from here to Redis and back.
/** Acquires, renews and releases locks. Inject it into your services, or create one for a store outside of Nest. */
export class LockManager {
  /** The name that was given to `forRoot({ name })`, or `default`. */
  readonly name: string;
  /** The default options of all locks: `forRoot({ defaults })`. */
  readonly defaults: LockDefaults;
  private readonly settings: LockSettings;
  private readonly tracer: CallTracer | undefined;
  private readonly events: LockEventEmitter;
  private readonly reporter: LockEventReporter;
  private readonly warnings: LockWarnings;
  private readonly forcedReleases: ForcedReleases;
  private readonly waiters: Waiters;
  /** Calls that wait for a slot of a semaphore. */
  private readonly slotWaiters: Waiters;
  private readonly shutdownState: Shutdown;
  private readonly completedWork: CompletedWork;
  private readonly acquirer: Acquirer;
  private readonly warn: (message: string) => void;
  private readonly info: (message: string) => void;
  private history: Promise<JobHistory> | undefined;

  /** @throws LockOptionsError if `defaults` are not valid lock options. */
  constructor(
    private readonly store: LockStore,
    options: LockManagerOptions = {},
    private readonly runtime: Runtime = systemRuntime,
  ) {
    this.store = store = upgradeStore(store);
    this.name = options.name ?? 'default';
    this.defaults = options.defaults ?? {};
    this.settings = toDefaultSettings(this.defaults);
    this.tracer = options.tracer;
    const warn = (this.warn = (message) => options.log?.warn(message));
    this.info = (message) => options.log?.info?.(message);
    this.events = new LockEventEmitter(warn);
    this.reporter = new LockEventReporter(this.events, this.name, runtime.clock);
    this.warnings = new LockWarnings(warn);
    this.forcedReleases = new ForcedReleases(store, runtime, warn);
    this.waiters = new Waiters(runtime, store);
    // These calls queue only in this process. The first one then waits for the keys of the slots.
    this.slotWaiters = new Waiters(runtime, { leaveQueue: () => undefined });
    this.shutdownState = new Shutdown(runtime, store, this.waiters, this.info);
    const client = new StoreClient(store);
    const watchdog = new Watchdog(runtime, (send) => client.batch(send));
    const listener = {
      onGranted: (lock: HeldLock) => void this.shutdownState.heldLocks.add(lock),
      onRenewed: (lock: HeldLock, isLate: boolean) => {
        this.warnings.clear(lock);
        this.reporter.renewed(lock, isLate);
      },
      onEnded: (lock: HeldLock, loss: LockLostError | undefined) => this.onEnded(lock, loss),
      onRequestFailed: (lock: HeldLock, request: 'renew' | 'release', error: unknown) => {
        if (request === 'renew') this.warnings.notRenewed(lock, error);
        else this.warnings.notReleased(lock, error);
      },
    };
    this.completedWork = new CompletedWork(store, runtime);
    const { completedWork } = this;
    const transfer: HeldLockContext['transfer'] = async (...args) => {
      const { transferLock } = await (transferModule ??= import('./lock-transfer.js'));
      return transferLock(store, runtime, ...args);
    };
    const { clock } = runtime;
    this.acquirer = new Acquirer(store, runtime, { client, watchdog, completedWork, listener, clock, transfer });
    store.observe?.(withObserverAliases(this.reporter));
  }

  /** Returns the innermost lock that the running code holds, inside of `withLock` or a `@WithLock` method. */
  static current(): Lock | undefined {
    return currentLock();
  }

  /** @internal Whether the store can remember work that is done: the option `once`. */
  get supportsOnce(): boolean {
    return this.completedWork.isSupported;
  }

  /** @internal Whether the store supports the option `mode: 'shared'`. */
  get supportsShared(): boolean {
    return this.store.shared !== undefined;
  }

  /** @internal The runs of scheduled jobs. */
  get jobHistory(): Promise<JobHistory> {
    return (this.history ??= this.loadHistory());
  }

  /**
   * Acquires a lock on one key or on several. Several keys are locked together: all or none, with one fencing token.
   * @throws LockBusyError if someone else holds a key, after `wait`; LockDoneError if the work of `once` is done;
   *   LockUnavailableError if the store can't decide; LockReentryError if the running code already holds a key;
   *   LockShutdownError; LockOptionsError; the reason of an aborted `signal`.
   */
  acquire(keys: string | readonly string[], options?: LockOptions): Promise<Lock> {
    try {
      const settings = toLockSettings(options, this.settings);
      return this.acquireWith(toKeys(keys), settings);
    } catch (error) {
      return Promise.reject(error as Error);
    }
  }

  /**
   * Like `acquire`, but returns null if someone else holds a key, or if the work of `once` is done. All other errors are
   * thrown.
   */
  async tryAcquire(keys: string | readonly string[], options?: LockOptions): Promise<Lock | null> {
    try {
      return await this.acquire(keys, options);
    } catch (error) {
      if (error instanceof LockBusyError || error instanceof LockDoneError) return null;
      throw error;
    }
  }

  /**
   * Continues a lock that another process has ended with `lock.transfer()`. The lock has the same fencing token, and is
   * renewed again. Release it when the work is done.
   * @throws LockTicketError if no lock waits for this ticket; LockUnavailableError if the store didn't answer, and then
   *   another call can use the ticket; LockDoneError if the work of `once` is done; LockShutdownError; LockOptionsError.
   */
  async resume(ticket: string, options?: ResumeOptions): Promise<Lock> {
    const { TransferredLock } = await (transferModule ??= import('./lock-transfer.js'));
    const lock = new TransferredLock(ticket, this.store, this.runtime.clock);
    const settings = lock.toSettings(options, this.settings);
    return this.acquireWith([lock.key], settings, () => lock.resume(this.acquirer, settings));
  }

  /**
   * Runs `work` under a lock and returns its result. The lock is released afterwards, also if `work` throws. If the
   * option `once` names work that is done, resolves with undefined.
   * @throws the error of `work`, before any error of the lock; LockLostError, with the result, if the lock was lost
   *   while `work` ran and returned normally (unless `onLost: 'ignore'`); everything that `acquire` throws.
   */
  withLock<T>(keys: string | readonly string[], work: Work<T>): Promise<T>;
  withLock<T>(
    keys: string | readonly string[],
    options: WithLockOptions & { readonly once: string },
    work: Work<T>,
  ): Promise<T | undefined>;
  withLock<T>(keys: string | readonly string[], options: WithLockOptions, work: Work<T>): Promise<T>;
  withLock<T>(
    keys: string | readonly string[],
    first: WithLockOptions | Work<T>,
    second?: Work<T>,
  ): Promise<T | undefined> {
    try {
      const [options, work] = typeof first === 'function' ? [undefined, first] : [first, second];
      if (typeof work !== 'function') {
        throw new LockOptionsError('work', work, 'give the function to run under the lock.');
      }
      const settings = toLockSettings(options, this.settings);
      const sortedKeys = toKeys(keys);
      if (!this.tracer) return this.runLocked(sortedKeys, settings, work);
      const call = { manager: this.name, keys: sortedKeys, label: settings.label };
      return this.tracer.trace(call, (progress) => this.runLocked(sortedKeys, settings, work, progress));
    } catch (error) {
      return Promise.reject(error as Error);
    }
  }

  /**
   * Takes part in the election of a leader: one instance at a time has the key, until it steps down, crashes or loses its
   * connection. Then another one becomes the leader. At a shutdown, the leader steps down.
   *
   * ```ts
   * await locks.elect('feed', {
   *   onLeadershipAcquired: (lock) => feed.start(lock.signal),
   *   onLeadershipLost: () => feed.stop(),
   * });
   * ```
   * @returns the election, without waiting until this instance is the leader
   * @throws LockOptionsError for an invalid key, option or callback; LockShutdownError.
   */
  elect(key: string, callbacks: LeaderCallbacks): Promise<Election>;
  elect(key: string, options: LeaderElectionOptions, callbacks: LeaderCallbacks): Promise<Election>;
  async elect(
    key: string,
    first: LeaderElectionOptions | LeaderCallbacks,
    second?: LeaderCallbacks,
  ): Promise<Election> {
    const options = second && (first as LeaderElectionOptions);
    // Only applications with an election load its code.
    const { LeaderElector } = await import('./leader-election.js');
    const { settings: defaults, runtime, shutdownState: shutdown, info, warn } = this;
    const acquire = this.acquireWith.bind(this);
    return new LeaderElector(key, options, second ?? (first as LeaderCallbacks), {
      defaults,
      runtime,
      shutdown,
      info,
      warn,
      acquire,
    });
  }

  /**
   * Returns whether someone holds the key. The answer can be outdated when you read it, so don't decide by it whether
   * to write.
   */
  async isLocked(key: string): Promise<boolean> {
    return (await this.inspect(key)).locked;
  }

  /**
   * Returns whether this work is done: the name that was given to the option `once`, together with this key.
   * @throws LockUnavailableError if the store can't tell.
   */
  async isDone(key: string, work: string): Promise<boolean> {
    return this.completedWork.isDone(toKeys(key)[0], checkWorkName(work), this.settings.ttlMs);
  }

  /**
   * Returns who holds the key, and for how long.
   * @throws LockUnavailableError if the store can't tell.
   */
  async inspect(key: string): Promise<LockInfo> {
    if (!this.store.inspect) throw this.unsupported('inspect');
    return toLockInfo(await this.store.inspect(toKeys(key)[0]));
  }

  /**
   * Lists held locks, page by page. It searches everything that the store contains, so use it for dashboards and not in
   * hot paths. Locks that are acquired or released in the meantime may be missing, and a key may occur twice.
   * @throws LockOptionsError for an invalid query; LockUnavailableError if the store can't tell.
   */
  async list(query: LockQuery = {}): Promise<LockPage> {
    if (!this.store.list) throw this.unsupported('list');
    // Loaded on demand, because most applications list no locks.
    const { toKeyQuery } = await import('./key-query.js');
    const { keys, cursor } = await this.store.list(toKeyQuery(query));
    return { locks: keys.map(toLockInfo), ...(cursor === undefined ? {} : { cursor }) };
  }

  /**
   * Releases the lock of another holder. The next waiting call gets the key, with a higher fencing token. The previous
   * holder notices the loss with its next renewal (`LockLostError` with the reason 'taken'), or without `autoRenew` at
   * the end of its ttl. Until then both work at the same time, and only guarded writes protect your data.
   * @param owner releases the lock only if this owner still holds it: the `owner` that `inspect` or `list` returned.
   *   Without it, this may release the lock of a later holder.
   * @param requestedBy who wants the release, for the logs of this process and of the holder. Default: a call of
   *   `forceRelease()`.
   * @returns whether there was a lock to release
   * @throws LockUnavailableError if the key may still be locked.
   */
  async forceRelease(key: string, owner?: string, requestedBy = 'a call of `forceRelease()`'): Promise<boolean> {
    if (!this.store.forceRelease) throw this.unsupported('forceRelease');
    const [checkedKey] = toKeys(key);
    const holder = owner ?? (await this.store.inspect?.(checkedKey))?.owner;
    if (holder !== undefined) await this.forcedReleases.record(holder, requestedBy);
    const isReleased = await this.store.forceRelease(checkedKey, owner);
    if (isReleased) this.warnings.releasedByForce(key, holder, requestedBy);
    return isReleased;
  }

  /**
   * Returns the `@Cron` and `@Interval` methods with `@WithLock`, with their last runs on all instances. A job that was
   * removed from the application stays in the list until 30 days after it was due.
   * @throws LockUnavailableError if the store can't tell.
   */
  async jobs(): Promise<readonly JobStatus[]> {
    return (await this.jobHistory).read();
  }

  /**
   * Removes a job from `jobs()` until it runs again, because it was removed from the application on purpose.
   * @returns whether there was a job with this name
   * @throws LockUnavailableError if the store doesn't answer.
   */
  async forgetJob(name: string): Promise<boolean> {
    return (await this.jobHistory).forget(name);
  }

  /**
   * Adds a listener for an event of this manager, and returns a function that removes it. Errors of the listener are
   * logged. The channels `nestjs-fenced-lock:<event>` of
   * `node:diagnostics_channel` have the events of all managers of the process.
   * @throws LockOptionsError for an unknown event.
   */
  on<N extends LockEventName>(name: N, listener: LockEventListener<N>): () => void {
    return this.events.on(name, listener);
  }

  /** @internal Returns `jobs()` as it was up to a minute ago. Never rejects. */
  async recentJobs(): Promise<readonly JobStatus[]> {
    return (await this.jobHistory).recent();
  }

  /** Returns the health of the store, of the locks that this process holds, and of scheduled jobs. Never rejects. */
  async health(): Promise<LockHealth> {
    const { heldLocks } = this.shutdownState;
    const lateRenewals = [...heldLocks].filter((lock) => lock.isLate).length;
    const [health, jobs] = await Promise.all([this.store.checkHealth?.(), this.recentJobs()]);
    const overdueJobs = jobs.filter(({ overdue }) => overdue).map(({ name }) => name);
    return toLockHealth(health && withAuthority(health), { held: heldLocks.size, lateRenewals, overdueJobs });
  }

  /**
   * Grants no more locks, and waits for the work under held locks while it renews them. Then it aborts the signals of
   * the remaining locks, releases them, and closes the connections that the store has opened.
   * @param timeoutMs resolves after this time at the latest, also if the store doesn't answer. Default 10 s.
   */
  shutdown(timeoutMs?: number): Promise<void> {
    this.slotWaiters.stop();
    return this.shutdownState.start(timeoutMs);
  }

  /** Only applications with scheduled jobs, and those that ask for them, load its code. */
  private async loadHistory(): Promise<JobHistory> {
    const { JobHistory: History } = await import('./job-history.js');
    return new History(this.store, this.runtime, this.shutdownState, this.warn);
  }

  private async runLocked<T>(
    keys: Keys,
    settings: LockSettings,
    work: Work<T>,
    progress?: CallProgress,
  ): Promise<T | undefined> {
    let lock: Lock;
    try {
      lock = await this.acquireWith(keys, settings);
    } catch (error) {
      if (error instanceof LockDoneError) return undefined;
      throw error;
    }
    progress?.granted(lock);
    let result: T;
    try {
      result = await runWithLock(lock, () => work(lock));
    } catch (error) {
      await lock.release();
      throw error;
    }
    // The work is done, also if the store can't remember that. So its result is returned.
    if (settings.once !== undefined) await lock.complete().catch((error) => this.warnings.notMarked(lock, error));
    await lock.release();
    if (lock.loss && settings.onLost === 'throw') throw lock.loss.withResult(result);
    return result;
  }

  /** @param resume makes an attempt to get a transferred lock, instead of a new one */
  private async acquireWith(
    keys: Keys,
    settings: LockSettings,
    resume?: () => Promise<HeldLock | FailedAttempt>,
  ): Promise<Lock> {
    settings.signal?.throwIfAborted();
    const ownLock = this.reenter(keys, settings);
    if (ownLock) return ownLock;
    if (keys.length > 1) {
      refuseSeveralKeys(keys, settings);
      if (!this.store.raiseFence) {
        const reason = 'it has no `raiseFence`, so it cannot lock several keys together.';
        throw new LockOptionsError('store', this.store, reason);
      }
    }
    if (settings.mode === 'shared' && !this.supportsShared) {
      throw new LockOptionsError('store', this.store, SHARED_LOCKS_REMEDY);
    }
    if (this.shutdownState.hasStarted) throw new LockShutdownError(keys[0]);
    this.shutdownState.workStarted();
    const startedAt = this.runtime.clock.monotonic();
    try {
      if (settings.once !== undefined) await this.completedWork.refuseDone(keys[0], settings.once, settings.ttlMs);
      const lock = await (resume ? this.acquireAtOnce(resume) : this.acquireKeys(keys, settings));
      // Nobody else can have done the work of a transferred lock.
      if (settings.once !== undefined && !resume) await this.refuseDoneAfterGrant(lock, settings.once);
      if (!this.shutdownState.hasStarted && !settings.signal?.aborted) {
        this.reporter.granted(lock, this.runtime.clock.monotonic() - startedAt);
        return lock;
      }
      await lock.release();
      settings.signal?.throwIfAborted();
      throw new LockShutdownError(lock.key);
    } catch (error) {
      this.reporter.refused({ keys, label: settings.label }, error, this.runtime.clock.monotonic() - startedAt);
      throw error;
    } finally {
      this.shutdownState.workEnded();
    }
  }

  private acquireKeys(keys: Keys, settings: LockSettings): Promise<HeldLock> {
    const { slots, waitMs, label } = settings;
    if (slots === undefined && waitMs === 0) return this.acquireAtOnce(() => this.acquirer.attempt(keys, settings));
    const onWait = (): void => this.reporter.waiting({ keys, label });
    return slots === undefined ? this.waitForKeys(keys, settings, onWait) : this.acquireSlot(keys, settings, onWait);
  }

  private async acquireSlot(keys: Keys, settings: LockSettings, onWait: () => void): Promise<HeldLock> {
    const { Semaphore } = await (semaphoreModule ??= import('./semaphore.js'));
    const waitForKeys: WaitForKeys = (...call) => this.waitForKeys(...call);
    const semaphore = new Semaphore(keys, settings, this.acquirer, this.runtime, onWait, waitForKeys);
    if (settings.waitMs === 0) return this.acquireAtOnce(() => semaphore.tryAll());
    return this.wait(this.slotWaiters, keys[0], settings, semaphore, semaphore.reportWait).catch(semaphore.rethrow);
  }

  /**
   * Another holder may have done the work since the first check. If the lease expires before the store answers, another
   * holder may do it now.
   */
  private async refuseDoneAfterGrant(lock: HeldLock, work: string): Promise<void> {
    try {
      await this.completedWork.refuseDone(lock.key, work, lock.ttlMs);
      if (!lock.held) {
        const reason = 'it answered whether the work is done after the lease had expired';
        throw toUnavailableError(lock.key, reason);
      }
    } catch (error) {
      await lock.release();
      throw error;
    }
  }

  /**
   * Returns a handle of the lock that the running code already holds, or undefined if it holds none of the keys.
   * @throws LockReentryError if the lock must not be shared, or doesn't have all the keys.
   */
  private reenter(keys: Keys, { reentrant, slots, mode }: LockSettings): Lock | undefined {
    const isRequested = (key: string): boolean => keys.includes(slots === undefined ? key : semaphoreOf(key));
    const outer = findCurrentLock(
      (lock): lock is HeldLock =>
        lock.held && this.shutdownState.heldLocks.has(lock as HeldLock) && lock.keys.some(isRequested),
    );
    if (!outer) return undefined;
    // A lock with parallel holders is only enough for a call that allows the same ones.
    const outerOption = parallelOption(outer);
    const isEnough = outerOption === undefined || outerOption === parallelOption({ slots, mode });
    const hasAll = slots !== undefined || keys.every((key) => outer.keys.includes(key));
    if (reentrant && isEnough && hasAll) return new ReentrantLock(outer);
    throw new LockReentryError(keys.find((key) => outer.keys.includes(key)) ?? keys[0]);
  }

  private waitForKeys(keys: Keys, settings: LockSettings, onWait: () => void): Promise<HeldLock> {
    const collector = new KeyCollector(keys, settings, this.acquirer, this.runtime, (key) =>
      this.waiters.onLocalRelease(key),
    );
    return this.wait(this.waiters, keys[0], settings, collector, onWait);
  }

  private async wait(
    waiters: Waiters,
    key: string,
    settings: LockSettings,
    collector: AttemptMaker,
    onWait: () => void,
  ): Promise<HeldLock> {
    // A shutdown ends only the waits that have begun.
    if (this.shutdownState.hasStarted) throw new LockShutdownError(key);
    try {
      return await waiters.wait(key, settings, collector, onWait);
    } catch (error) {
      // An attempt may still get the lock, which then has to be released before the store is closed.
      this.shutdownState.workStarted();
      void collector.cancel().finally(() => this.shutdownState.workEnded());
      throw error;
    }
  }

  /** Makes one attempt, and repeats it only after a split vote. */
  private async acquireAtOnce(attempt: () => Promise<HeldLock | FailedAttempt>): Promise<HeldLock> {
    const isSplitVote = (each: HeldLock | FailedAttempt): boolean => isFailedAttempt(each) && each.kind === 'splitVote';
    const outcome = await repeatAfterSplitVote(this.runtime, attempt, isSplitVote);
    if (isFailedAttempt(outcome)) throw outcome.error(0);
    return outcome;
  }

  private onEnded(lock: HeldLock, loss: LockLostError | undefined): void {
    this.shutdownState.lockEnded(lock);
    for (const key of lock.keys) this.waiters.onLocalRelease(key);
    this.reporter.ended(lock, loss);
    this.warnings.clear(lock);
    if (loss) this.warnings.lost(loss);
    if (loss?.reason === 'taken') this.forcedReleases.explainLoss(lock);
  }

  private unsupported(method: 'inspect' | 'list' | 'forceRelease'): LockOptionsError {
    return new LockOptionsError('store', this.store, `it has no \`${method}\`. Use a store that has it.`);
  }
}
