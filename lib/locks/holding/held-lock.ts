import { now, RENEWALS_PER_TTL, type Timestamp } from '../../common/deadline.js';
import { LockLostError, LockOptionsError, renewalError, type LossReason } from '../../common/errors.js';
import { parallelOption } from '../../common/lock-key.js';
import { runInBackground, type Clock } from '../../common/runtime.js';
import type { Capabilities } from '../../stores/capabilities.js';
import type { CompletedWork } from '../completed-work.js';
import { Lease } from './lease.js';
import { Lock } from '../lock.js';
import type { LockSettings, TransferOptions } from '../lock.options.js';
import type { StoreClient, StoredLock } from './store-client.js';
import { Timeout, type TimerSlot, type Watchable, type Watchdog } from './watchdog.js';

/** What the store has granted. */
export interface Grant {
  readonly keys: readonly [string, ...string[]];
  readonly owner: string;
  /** The owner of each key, if several attempts acquired them. */
  readonly owners?: readonly string[] | undefined;
  readonly fencingToken: number;
  /** Read before the request was sent. The lease counts from here. */
  readonly sentAt: Timestamp;
}

/** Is notified about what happens to held locks. */
export interface HeldLockListener {
  onGranted(lock: HeldLock): void;
  /** @param isLate whether an earlier renewal was missing */
  onRenewed(lock: HeldLock, isLate: boolean): void;
  /** Called once, when the lock is released or lost. */
  onEnded(lock: HeldLock, loss: LockLostError | undefined): void;
  /** Called when a renewal or a release failed, unless a caller of `renew()` gets the error or the lock is lost. */
  onRequestFailed(lock: HeldLock, request: 'renew' | 'release', error: unknown): void;
  /** Called when work with `once` releases its lock before it is done. */
  onEarlyRelease(lock: HeldLock): void;
  /** Called once, if re-entered calls still hold the lock a whole ttl after the outer call has released it. */
  onOutlived(lock: HeldLock): void;
  /** Called once, if the lock is renewed for longer than its options suggest. */
  onLongHold?(lock: HeldLock): void;
}

/** What all locks of a manager share. */
export interface HeldLockContext {
  readonly client: StoreClient;
  readonly capabilities: Capabilities;
  readonly watchdog: Watchdog;
  readonly completedWork: CompletedWork;
  readonly clock: Clock;
  readonly listener: HeldLockListener;
  /** Ends the lock, and returns the ticket for the next process. */
  transfer(lock: HeldLock, settings: LockSettings, options: TransferOptions): Promise<string>;
}

const WORK_HAS_THROWN =
  'its work has thrown an error, so it is released. It was not lost. Stop the tasks that the work has started.';
const LEADER_STILL_WORKS =
  'its leader has stepped down a whole `ttl` ago. End both callbacks of the leader when the signal of the lock aborts.';

/** The calls that have re-entered a lock. */
interface Reentry {
  holders: number;
  /** The number of renewals when the outer call released the lock, if these calls still held it. */
  leftAtRenewal?: number;
  /** Whether the work of the outer call has thrown while these calls still held the lock. */
  hasOuterFailed?: true;
}

/** The release or the loss of a lock, or both. Times are on the monotonic clock. */
class Ending {
  loss: LockLostError | undefined = undefined;
  release: Promise<boolean> | undefined = undefined;
  releaseTimeoutAt = Number.POSITIVE_INFINITY;
  /** Set when the release has been sent. */
  failRelease: ((error: Error) => void) | undefined = undefined;

  /** @param noticedAt when the release began or the loss was noticed */
  constructor(readonly noticedAt: number) {}
}

/** A lock from its grant to its release or loss. A process may hold many, so rare state is in objects of its own. */
export class HeldLock extends Lock implements Watchable, StoredLock {
  readonly keys: readonly [string, ...string[]];
  readonly key: string;
  readonly owner: string;
  readonly owners: readonly string[] | undefined;
  /** What the store has granted. Events and logs also contain it for parallel holders, which have no fencing token. */
  readonly token: number;
  renewals = 0;
  /** Whether a caller has received this lock. Otherwise it is released without any events, and without `minHold`. */
  isReported = false;
  /** Set while work with `once` runs that will be marked as done. Without the mark, a release would let it run twice. */
  awaitsMark = false;
  isTransferred = false;
  /** Whether its work runs in a `LockScope`, as with `withLock`, so that the async context of that work has the lock. */
  hasScope = false;
  /** Set by the watchdog, as is `timerSlotIndex`. */
  timerSlot: TimerSlot | undefined = undefined;
  timerSlotIndex = 0;
  indexInSet = 0;
  readonly #lease: Lease;
  /** When the renewal in flight was sent. */
  #renewalSentAt: Timestamp | undefined = undefined;
  /** Callers of `renew()` that wait for the renewal in flight. They get its error, if it failed. */
  #renewalCallers: ((error: unknown) => void)[] | undefined = undefined;
  #ending: Ending | undefined = undefined;
  #abortController: AbortController | undefined = undefined;
  /** Whether a shutdown has asked the work to stop. The next check of the lock then reports its loss. */
  #isInterrupted = false;
  #reentry: Reentry | undefined = undefined;
  #onSettled: (() => void) | undefined = undefined;
  readonly #stopWatchingLoss: (() => void) | undefined;

  constructor(
    grant: Grant,
    private readonly settings: LockSettings,
    private readonly context: HeldLockContext,
    at: Timestamp,
  ) {
    super();
    this.keys = grant.keys;
    this.key = grant.keys[0];
    this.owner = grant.owner;
    this.owners = grant.owners;
    this.token = grant.fencingToken;
    this.#lease = new Lease(settings, grant.sentAt);
    context.watchdog.watch(this, at);
    context.listener.onGranted(this);
    this.#stopWatchingLoss = context.client.onLoss?.(this, (reason = 'disconnected') =>
      runInBackground(() => this.abort(reason)),
    );
  }

  get fencingToken(): number {
    const option = parallelOption(this);
    if (option === undefined) return this.token;
    const reason = `it has ${option}, and parallel holders would refuse each other's writes. Use a lock without it.`;
    throw new LockOptionsError('use of fencingToken of lock', this.key, reason);
  }

  get hasOnce(): boolean {
    return this.settings.once !== undefined;
  }

  override get slots(): number | undefined {
    return this.settings.slots;
  }

  override get mode(): 'exclusive' | 'shared' {
    return this.settings.mode;
  }

  get held(): boolean {
    this.#deliverInterruption();
    return this.#isValid;
  }

  get #isValid(): boolean {
    return !this.hasEnded && this.#endReason(now(this.context.clock)) === undefined;
  }

  get remaining(): number {
    this.#deliverInterruption();
    const at = now(this.context.clock);
    if (this.hasEnded || this.#endReason(at)) return 0;
    return Math.min(this.#lease.expiresAt(at) - at.monotonic, this.context.client.sessionRemainingMs);
  }

  /** Also returns an error if the lease has expired, but no timer has noticed that yet. */
  get loss(): LockLostError | undefined {
    const reason = this.hasEnded ? undefined : this.#endReason(now(this.context.clock));
    return reason ? this.toLostError(reason) : this.#ending?.loss;
  }

  get signal(): AbortSignal {
    if (!this.#abortController) {
      this.#deliverInterruption();
      this.#abortController = new AbortController();
      const { loss } = this;
      if (loss) this.#abortController.abort(loss);
    }
    return this.#abortController.signal;
  }

  get label(): string | undefined {
    return this.settings.label;
  }

  get autoRenew(): boolean {
    return this.settings.autoRenew;
  }

  get ttlMs(): number {
    return this.settings.ttlMs;
  }

  /** When the request that got the lock was sent. */
  get heldSince(): Timestamp {
    return this.#lease.heldSince;
  }

  /** How long the lock has been held, or was held until its release began or its loss was noticed, in ms. */
  get heldMs(): number {
    return (this.#ending?.noticedAt ?? this.context.clock.monotonic()) - this.#lease.heldSince.monotonic;
  }

  /** When the key is free if its release fails, in ms since 1970. */
  get freeAt(): number {
    const at = now(this.context.clock);
    const expiresAt = this.#ending?.releaseTimeoutAt ?? Number.POSITIVE_INFINITY;
    return at.wall + Math.max(expiresAt - at.monotonic, this.#lease.keepForMs(at));
  }

  /** Whether a successful renewal is overdue. */
  get isLate(): boolean {
    return this.#lease.isLate(now(this.context.clock));
  }

  get hasEnded(): boolean {
    return this.#ending?.loss !== undefined || this.#ending?.release !== undefined;
  }

  /** Whether the release has begun, also after a loss. */
  get isReleased(): boolean {
    return this.#ending?.release !== undefined;
  }

  get isElection(): boolean {
    return this.settings.isElection === true;
  }

  get isReentered(): boolean {
    return this.#reentry !== undefined && this.#reentry.holders > 0;
  }

  /** Keeps the lock for a re-entered call. Returns the release function of that call. */
  addHolder(): () => Promise<boolean> {
    const reentry = (this.#reentry ??= { holders: 0 });
    reentry.holders++;
    return async () => {
      if (--reentry.holders > 0 || reentry.leftAtRenewal === undefined) return this.#isValid;
      if (reentry.hasOuterFailed) this.abortRemainingWork();
      return this.release();
    };
  }

  /**
   * Aborts the signal before the release of work that has thrown, because other branches of a `Promise.all` still run.
   * The lock is not lost. Re-entered calls share the signal, so it aborts when the last of them has ended.
   */
  abortRemainingWork(): void {
    if (this.isReentered) return void (this.#reentry!.hasOuterFailed = true);
    this.#abortController ??= new AbortController();
    this.#abortController.abort(this.loss ?? this.toLostError('released', WORK_HAS_THROWN));
  }

  /** A lock is settled when it is released or lost. After an abort by a shutdown, only the release counts. */
  whenSettled(listener: () => void): void {
    this.#onSettled = listener;
    if (this.hasEnded) this.#settle();
  }

  assertHeld(): void {
    this.#deliverInterruption();
    this.#throwIfEnded();
  }

  async renew(): Promise<void> {
    this.assertHeld();
    const at = now(this.context.clock);
    const error = await new Promise<unknown>((resolve) => {
      const onTimeout = (): void => resolve(new Error('no answer in time'));
      const timeout = new Timeout(this.context.watchdog, this.#lease.expiresAt(at), onTimeout, at);
      (this.#renewalCallers ??= []).push((renewalError) => {
        timeout.cancel();
        resolve(renewalError);
      });
      if (!this.#renewalSentAt) this.#startRenewal(at);
    });
    const { remaining } = this;
    if (error !== undefined && remaining > 0) throw renewalError(this.key, error, remaining);
    this.assertHeld();
  }

  async complete(): Promise<void> {
    const { once } = this.settings;
    if (once === undefined) {
      throw new LockOptionsError('once', once, 'pass the name of the work when you acquire the lock.');
    }
    this.#throwIfEnded();
    const isOwner = await this.context.completedWork.add(this, once, this.settings);
    this.awaitsMark = false;
    if (isOwner) return;
    this.abort('taken');
    this.assertHeld();
  }

  /** Stores a mark under the first key, apart from that of `once`. Returns false if the lock is not held any more. */
  addMark(name: string): Promise<boolean> {
    return this.context.completedWork.add(this, name, { ...this.settings, aliases: [], usesFirstKeyOnly: true });
  }

  transfer(options: TransferOptions): Promise<string> {
    // Work that hands its lock over stops in this process, as a shutdown asks it to.
    this.#isInterrupted = false;
    return this.context.transfer(this, this.settings, options);
  }

  release(): Promise<boolean> {
    if (this.awaitsMark && this.#isValid) this.context.listener.onEarlyRelease(this);
    else if (this.isReentered) this.#reentry!.leftAtRenewal ??= this.renewals;
    else return this.#ending?.release ?? this.#sendRelease();
    return Promise.resolve(this.#isValid);
  }

  /** Like `release`, but `send` sends the request that ends the lock. */
  releaseWith(send: (keepForMs: number) => Promise<boolean>): Promise<boolean> {
    return this.#ending?.release ?? this.#sendRelease(send);
  }

  /** Frees the key despite `minHold`, for a caller whose work has never begun. */
  releaseUnused(): Promise<boolean> {
    return this.releaseWith(() => this.context.client.release(this, 0));
  }

  /** Returns the error for a caller that relies on this lock after it has ended. */
  toLostError(reason: LossReason, explanation?: string): LockLostError {
    // An election has no option `maxHold`.
    if (reason === 'max-hold' && this.isElection) explanation = LEADER_STILL_WORKS;
    return new LockLostError({ key: this.key, fencingToken: this.token }, reason, undefined, false, explanation);
  }

  /**
   * Asks the work to stop for a shutdown. The lock is lost as soon as the work can know that: at once through its
   * signal, or else with its next check. Work that returns without knowing is complete, and a loss would repeat it.
   */
  interrupt(): void {
    this.#isInterrupted = true;
    if (this.#abortController) this.abort('shutdown');
  }

  /** Ends the lock now, whatever the store says. */
  abort(reason: LossReason): void {
    if (!this.#endIfExpired(now(this.context.clock))) this.#lose(reason);
  }

  dueAt(at: Timestamp): number {
    if (this.#ending?.failRelease) return this.#ending.releaseTimeoutAt;
    const expiresAt = this.#lease.expiresAt(at);
    return this.autoRenew ? Math.min(expiresAt, this.#lease.renewalDueAt(at)) : expiresAt;
  }

  toleranceMs(at: Timestamp): number {
    if (!this.autoRenew || this.#renewalSentAt || this.#ending?.failRelease) return 0;
    // Only a renewal may be early. A lease never ends before its time.
    return this.#lease.renewalDueAt(at) < this.#lease.expiresAt(at) ? this.#lease.renewalToleranceMs : 0;
  }

  onDue(at: Timestamp): void {
    if (this.#ending?.failRelease) return this.#ending.failRelease(new Error('no answer in time'));
    if (this.#endIfExpired(at) || !this.autoRenew) return;
    if (this.#lease.renewalDueAt(at) - at.monotonic > this.#lease.renewalToleranceMs) return;
    if (this.#renewalSentAt) this.#lease.scheduleRenewal(at);
    else this.#startRenewal(at);
  }

  renewalAnswered(isOwner: boolean): void {
    const sentAt = this.#renewalSentAt;
    this.#renewalSentAt = undefined;
    // After a release or a loss, the answer changes nothing.
    if (sentAt && !this.hasEnded) {
      if (isOwner) this.#extendLease(sentAt);
      else this.#lose('taken');
    }
    this.#answerRenewalCallers(undefined);
  }

  renewalFailed(error: unknown): void {
    this.#renewalSentAt = undefined;
    if (!this.hasEnded) {
      const at = now(this.context.clock);
      this.#lease.scheduleRetry(at);
      this.context.watchdog.reschedule(this, at);
      if (!this.#renewalCallers && !this.#endIfExpired(at)) this.context.listener.onRequestFailed(this, 'renew', error);
    }
    this.#answerRenewalCallers(error ?? 'unknown');
  }

  /** Work that is told to stop may return early, so from here on it must not count as complete. */
  #deliverInterruption(): void {
    if (this.#isInterrupted) this.abort('shutdown');
  }

  #throwIfEnded(): void {
    if (this.#endIfExpired(now(this.context.clock))) throw this.#ending?.loss ?? this.toLostError('released');
  }

  /** Why the lock is no longer valid, or undefined while it is. */
  #endReason(at: Timestamp): LossReason | undefined {
    return this.#lease.endReason(at) ?? (this.context.client.sessionRemainingMs > 0 ? undefined : 'disconnected');
  }

  /** Reports the loss of a lock whose lease has expired. Returns whether the lock is lost or released. */
  #endIfExpired(at: Timestamp): boolean {
    if (this.hasEnded) return true;
    const reason = this.#endReason(at);
    if (reason) this.#lose(reason);
    return reason !== undefined;
  }

  #startRenewal(sentAt: Timestamp): void {
    // This does not reschedule the lock in the watchdog, because the answer usually arrives before the next renewal is
    // due.
    this.#lease.scheduleRenewal(sentAt);
    this.#renewalSentAt = sentAt;
    this.context.client.renew(this);
  }

  #extendLease(sentAt: Timestamp): void {
    const { isLate } = this;
    this.renewals++;
    if (this.#lease.becomesLongWith(sentAt)) this.context.listener.onLongHold?.(this);
    if (this.#lease.extend(sentAt)) this.context.watchdog.reschedule(this);
    this.context.listener.onRenewed(this, isLate);
    if (this.#reentry?.leftAtRenewal === this.renewals - RENEWALS_PER_TTL - 1) this.context.listener.onOutlived(this);
  }

  #settle(): void {
    this.#onSettled?.();
    this.#onSettled = undefined;
  }

  #answerRenewalCallers(error: unknown): void {
    const callers = this.#renewalCallers;
    this.#renewalCallers = undefined;
    callers?.forEach((answer) => answer(error));
  }

  #lose(reason: LossReason): void {
    this.#ending ??= new Ending(this.context.clock.monotonic());
    const loss = (this.#ending.loss = this.toLostError(reason));
    this.context.watchdog.unwatch(this);
    this.#stopWatchingLoss?.();
    this.context.listener.onEnded(this, loss);
    this.#abortController?.abort(loss);
    if (reason !== 'shutdown') this.#settle();
  }

  /** No renewal starts after this. The answer of one in flight is ignored, since it was sent before the release. */
  #sendRelease(send?: (keepForMs: number) => Promise<boolean>): Promise<boolean> {
    const { client, clock, listener, watchdog } = this.context;
    const at = now(clock);
    const wasHeld = !this.#endIfExpired(at);
    const ending = (this.#ending ??= new Ending(at.monotonic));
    // A listener of that loss may have released the lock.
    return (ending.release ??= new Promise((resolve) => {
      let isPending = true;
      const finish = (isOwner: boolean, error?: unknown): void => {
        if (!isPending) return;
        isPending = false;
        watchdog.unwatch(this);
        if (error === undefined && !isOwner) ending.loss ??= this.toLostError('taken');
        // The loss of a lost lock has already been reported.
        if (error !== undefined && wasHeld) listener.onRequestFailed(this, 'release', error);
        if (wasHeld) listener.onEnded(this, ending.loss);
        this.#settle();
        resolve(wasHeld && isOwner);
      };
      // A lost lock is released as well, because a minority of nodes may still have it.
      const keepForMs = wasHeld && this.isReported ? this.#lease.keepForMs(at) : 0;
      const request = send ? send(keepForMs) : client.release(this, keepForMs);
      const fail = (error: unknown): void => finish(false, error ?? 'unknown');
      request.then(finish, fail);
      ending.releaseTimeoutAt = at.monotonic + this.settings.ttlMs;
      ending.failRelease = fail;
      if (!wasHeld) watchdog.watch(this, at);
      this.#stopWatchingLoss?.();
    }));
  }
}

/** Keeps `withLock` from marking the work of `once` as done, for work that has failed without an error. */
export function leaveUndone(lock: Lock): void {
  if (lock instanceof HeldLock) lock.awaitsMark = false;
}
