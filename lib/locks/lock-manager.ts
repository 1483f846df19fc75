import { LockBusyError, LockDoneError, LockOptionsError, type LockLostError } from '../common/errors.js';
import { checkWorkName, toKeys } from '../common/lock-key.js';
import { systemRuntime, type Runtime } from '../common/runtime.js';
import { withAuthority, withObserverAliases } from '../deprecated/fields.js';
import { upgradeStore } from '../deprecated/store-methods.js';
import type { LockStore } from '../stores/lock-store.js';
import { Acquirer } from './acquirer.js';
import { CompletedWork } from './completed-work.js';
import { ForcedReleases } from './forced-releases.js';
import type { HeldLock, HeldLockContext } from './held-lock.js';
import type { JobHistory, JobStatus } from './job-history.js';
import type { Election, LeaderCallbacks, LeaderElectionOptions } from './leader-election.js';
import { LeaderElector } from './leader-election.js';
import { LockCall, type LockCallContext } from './lock-call.js';
import {
  LockEventEmitter,
  LockEventReporter,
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
import { findScope } from './lock-scope.js';
import { transferLock, TransferredLock } from './lock-transfer.js';
import { LockWarnings, type LockLog } from './lock-warnings.js';
import type { Lock } from './lock.js';
import {
  toDefaultSettings,
  toLockSettings,
  type LockDefaults,
  type LockOptions,
  type LockSettings,
  type ResumeOptions,
  type WithLockOptions,
} from './lock.options.js';
import { DEFAULT_SHUTDOWN_TIMEOUT_MS, Shutdown } from './shutdown.js';
import { StoreClient } from './store-client.js';
import { Waiters } from './waiters.js';
import { Watchdog } from './watchdog.js';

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
  /** @internal */
  readonly shutdownState: Shutdown;
  private readonly completedWork: CompletedWork;
  private readonly context: LockCallContext;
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
    const warn = (message: string): void => options.log?.warn(message);
    const log = { warn, info: (message: string) => options.log?.info?.(message) };
    this.events = new LockEventEmitter(warn);
    this.reporter = new LockEventReporter(this.events, this.name, runtime.clock);
    this.warnings = new LockWarnings(warn);
    this.forcedReleases = new ForcedReleases(store, runtime, warn);
    this.waiters = new Waiters(runtime, store);
    // These calls queue only in this process. The first one then waits for the keys of the slots.
    const slotWaiters = new Waiters(runtime, { leaveQueue: () => undefined });
    this.shutdownState = new Shutdown(runtime, store, log);
    const client = new StoreClient(store);
    const watchdog = new Watchdog(runtime, (send) => client.batch(send));
    const listener = {
      onGranted: (lock: HeldLock) => void this.shutdownState.heldLocks.add(lock),
      onRenewed: (lock: HeldLock, isLate: boolean) => {
        this.warnings.clear(lock);
        this.reporter.renewed(lock, isLate);
      },
      onEarlyRelease: (lock: HeldLock) => this.warnings.releasedEarly(lock),
      onOutlived: (lock: HeldLock) => this.warnings.outlived(lock),
      onEnded: (lock: HeldLock, loss: LockLostError | undefined) => this.onEnded(lock, loss),
      onRequestFailed: (lock: HeldLock, request: 'renew' | 'release', error: unknown) => {
        if (request === 'renew') this.warnings.notRenewed(lock, error);
        else this.warnings.notReleased(lock, error);
      },
    };
    this.completedWork = new CompletedWork(store, runtime);
    const { completedWork } = this;
    const transfer: HeldLockContext['transfer'] = (...args) => transferLock(store, runtime, ...args);
    const { clock } = runtime;
    const acquirer = new Acquirer(store, runtime, { client, watchdog, completedWork, listener, clock, transfer });
    const { settings: defaults, waiters, shutdownState: shutdown, reporter, warnings } = this;
    this.context = {
      store,
      runtime,
      defaults,
      log,
      acquirer,
      completedWork,
      waiters,
      slotWaiters,
      shutdown,
      reporter,
      warnings,
    };
    store.observe?.(withObserverAliases(this.reporter));
  }

  /** Returns the innermost lock that the running code holds, inside of `withLock` or a `@WithLock` method. */
  static current(): Lock | undefined {
    return findScope(({ handle }) => handle.held)?.handle;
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
      return new LockCall(this.context, toKeys(keys), settings).acquire();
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
    const lock = new TransferredLock(ticket, this.store, this.runtime.clock);
    const settings = lock.toSettings(options, this.settings);
    return new LockCall(this.context, [lock.key], settings, lock).acquire();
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
      const call = new LockCall(this.context, sortedKeys, settings);
      if (!this.tracer) return call.run(work);
      const traced = { manager: this.name, keys: sortedKeys, label: settings.label };
      return this.tracer.trace(traced, (progress) => call.run(work, progress));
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
    return new LeaderElector(key, options, second ?? (first as LeaderCallbacks), this.context);
  }

  /**
   * Returns whether someone holds the key. The answer can be outdated when you read it, so don't decide by it whether
   * to write.
   */
  async isLocked(key: string): Promise<boolean> {
    return (await this.inspect(key)).locked;
  }

  /**
   * Returns whether this work is done: the name that was given to the option `once`, together with its keys. A single key
   * that is not in an array also finds work under several keys of which it is the first in sorted order.
   * @throws LockUnavailableError if the store can't tell.
   */
  async isDone(key: string | readonly string[], work: string): Promise<boolean> {
    const settings = { ttlMs: this.settings.ttlMs, usesFirstKeyOnly: typeof key === 'string' };
    return this.completedWork.isDone(toKeys(key), checkWorkName(work), settings);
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
   * Grants locks only to work that already runs under one, and waits for that work. Shortly before the timeout, it aborts
   * the signals of the remaining locks. The key of work that does not stop stays taken until its lease expires. Then it
   * closes the connections that the store has opened.
   * @param timeoutMs resolves after this time at the latest, also if the store doesn't answer. Default 10 s.
   */
  shutdown(timeoutMs?: number): Promise<void> {
    return this.shutdownState.close(timeoutMs ?? DEFAULT_SHUTDOWN_TIMEOUT_MS);
  }

  /** Only applications with scheduled jobs, and those that ask for them, load its code. */
  private async loadHistory(): Promise<JobHistory> {
    const { JobHistory: History } = await import('./job-history.js');
    return new History(this.store, this.runtime, this.shutdownState, this.context.log.warn);
  }

  private onEnded(lock: HeldLock, loss: LockLostError | undefined): void {
    this.shutdownState.heldLocks.delete(lock);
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
