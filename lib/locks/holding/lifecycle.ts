import { now, RENEWALS_PER_TTL, type Timestamp } from '../../common/deadline.js';
import { LockLostError, toNodeFailures, type LossReason } from '../../common/errors.js';
import { SHORTEST_BLOCK_MS } from '../../common/event-loop.js';
import { AVOID_BLOCKS, FailureError, withBlock } from '../../common/failure.js';
import { runInBackground } from '../../common/runtime.js';
import type { HoldingContext } from './holding-context.js';
import { KeyRetention } from './key-retention.js';
import type { Lease } from './lease.js';
import { Renewal, type LockEnder, type RenewableLock } from './renewal.js';
import { Timeout } from './watchdog.js';

/**
 * The life of a lock. Times are on the monotonic clock.
 *
 * ```text
 * held ──interrupt──▶ interrupted ──the work checks its lock──▶ lost
 * held, interrupted ──lose──▶ lost
 * held, interrupted, lost ──release──▶ released ──the ticket exists──▶ transferred
 * ```
 */
type LifecycleState =
  | { readonly name: 'held' | 'interrupted'; readonly loss?: undefined; readonly endedAt?: undefined }
  | {
      readonly name: 'lost';
      readonly loss: LockLostError;
      readonly endedAt: number;
      readonly retention: KeyRetention | undefined;
    }
  | Released;

interface Released {
  readonly name: 'released' | 'transferred';
  /** Set if the lock was lost before, or if the store has answered that it was. */
  readonly loss: LockLostError | undefined;
  /** When the release began, or when the loss before it was noticed. */
  readonly endedAt: number;
  /** When the key expires if the store never gets the release. */
  readonly expiresAt: number;
  /** Whether the lock was held until its release. */
  readonly result: Promise<boolean>;
}

/** Its last request can begin after a ttl. That request, and the release without marks, can each take a ttl as well. */
const MARKED_RELEASE_TTLS = 3;

const HELD: LifecycleState = { name: 'held' };
const INTERRUPTED: LifecycleState = { name: 'interrupted' };

/** What the life of a lock needs from its handle. */
export interface LivingLock extends RenewableLock {
  readonly isReported: boolean;
  toLostError(reason: LossReason, explanation?: string): LockLostError;
}

/** The call that has received a lock. */
export interface LockReceiver {
  /** Called once, when the lock is released or lost. After an abort by a shutdown, only the release counts. */
  lockSettled(): void;
  /** Called when a shutdown has aborted the lock. */
  lockStopped(): void;
}

/** Sends the request that ends a lock. Resolves with whether the store still had the lock. */
export type ReleaseSender = (keepForMs: number) => Promise<boolean>;

/** The state of a lock from its grant to its release or loss, and all changes of that state. */
export class Lifecycle<Held extends LivingLock> implements LockEnder {
  readonly renewal: Renewal<Held>;
  #state = HELD;
  #abortController: AbortController | undefined = undefined;
  #receiver: LockReceiver | undefined = undefined;
  #lossListeners: Set<() => void> | undefined = undefined;
  #stopWatchingLoss: (() => void) | undefined = undefined;

  constructor(
    private readonly lock: Held,
    private readonly lease: Lease,
    private readonly context: HoldingContext<Held>,
  ) {
    this.renewal = new Renewal(lock, lease, this, context);
  }

  start(at: Timestamp): void {
    const { client, listener, watchdog } = this.context;
    watchdog.watch(this.renewal, at);
    listener.onGranted(this.lock);
    this.#stopWatchingLoss = client.onLoss?.(this.lock, (reason = 'disconnected') =>
      runInBackground(() => this.abort(reason)),
    );
  }

  /**
   * Asks the work to stop for a shutdown. The lock is lost as soon as the work can know that: at once through its
   * signal, or else with its next check. Work that returns without knowing is complete, and a loss would repeat it.
   */
  interrupt(): void {
    if (this.#state === HELD) this.#state = INTERRUPTED;
    if (this.#abortController) this.abort('shutdown');
  }

  /** Call this before the work learns the state. Work that is told to stop may return early, so it is not complete. */
  deliverInterruption(): void {
    if (this.#state === INTERRUPTED) this.abort('shutdown');
  }

  withdrawInterruption(): void {
    if (this.#state === INTERRUPTED) this.#state = HELD;
  }

  /** Ends the lock now, whatever the store says. */
  abort(reason: LossReason, explanation?: string): void {
    if (!this.endIfExpired(now(this.context.clock))) this.lose(reason, explanation);
  }

  /** Reports the loss of a lock whose lease has expired. Returns whether the lock is lost or released. */
  endIfExpired(at: Timestamp): boolean {
    if (this.hasEnded) return true;
    const reason = this.endReason(at);
    if (reason) this.lose(reason);
    return reason !== undefined;
  }

  /** The lock must not have ended. */
  lose(reason: LossReason, explanation?: string): void {
    const { clock, listener } = this.context;
    const loss = explanation ? this.lock.toLostError(reason, explanation) : this.toLoss(reason);
    const keepsKey = reason === 'shutdown' && this.lock.autoRenew;
    const retention = keepsKey ? new KeyRetention(this.lock, this.lease, this.context) : undefined;
    this.#state = { name: 'lost', loss, endedAt: clock.monotonic(), retention };
    this.stopWatching();
    listener.onEnded(this.lock, loss);
    this.#lossListeners?.forEach((onLost) => onLost());
    this.#abortController?.abort(loss);
    if (reason === 'shutdown') this.#receiver?.lockStopped();
    else this.settle();
  }

  watchLoss(listener: () => void): () => void {
    const listeners = (this.#lossListeners ??= new Set()).add(listener);
    return () => void listeners.delete(listener);
  }

  stopRetainingKey(): void {
    if (this.#state.name === 'lost') this.#state.retention?.stop();
  }

  /**
   * No renewal starts after this. The answer of one in flight is ignored, since it was sent before the release.
   * @param hasMarks whether `send` is a `MarkedRelease`. Without its answer, the work may run again, so that is a loss.
   */
  release(send?: ReleaseSender, hasMarks = false): Promise<boolean> {
    const { lock, lease, context } = this;
    const at = now(context.clock);
    const wasHeld = !this.endIfExpired(at);
    // This comes second, because a listener of that loss may release the lock.
    if ('result' in this.#state) return this.#state.result;
    this.stopRetainingKey();
    // A lost lock is released as well, because a minority of nodes may still have it.
    const keepForMs = wasHeld && lock.isReported ? lease.keepForMs(at) : 0;
    const request = send ? send(keepForMs) : context.client.release(lock, keepForMs);
    const expiresAt = at.monotonic + lock.ttlMs;
    const result = this.awaitRelease(request, at, hasMarks);
    const { loss, endedAt = at.monotonic } = this.#state;
    this.#state = { name: 'released', loss, endedAt, expiresAt, result };
    this.stopWatching();
    return result;
  }

  markTransferred(): void {
    this.#state = { ...(this.#state as Released), name: 'transferred' };
  }

  settleWith(receiver: LockReceiver): void {
    this.#receiver = receiver;
    if (this.hasEnded) this.settle();
  }

  /** Returns the signal, which is created on demand, because most work never reads it. */
  openSignal(): AbortSignal {
    if (!this.#abortController) {
      this.deliverInterruption();
      this.#abortController = new AbortController();
      const { loss } = this;
      if (loss) this.#abortController.abort(loss);
    }
    return this.#abortController.signal;
  }

  /** Aborts the signal, but keeps the lock. */
  abortSignal(reason: LockLostError): void {
    (this.#abortController ??= new AbortController()).abort(reason);
  }

  get state(): LifecycleState {
    return this.#state;
  }

  get hasEnded(): boolean {
    return this.#state.endedAt !== undefined;
  }

  get isValid(): boolean {
    return !this.hasEnded && this.endReason(now(this.context.clock)) === undefined;
  }

  get remainingMs(): number {
    const at = now(this.context.clock);
    if (this.hasEnded || this.endReason(at)) return 0;
    return Math.min(this.lease.expiresAt(at) - at.monotonic, this.context.client.sessionRemainingMs);
  }

  /** Also returns an error if the lease has expired, but no timer has noticed that yet. */
  get loss(): LockLostError | undefined {
    const reason = this.hasEnded ? undefined : this.endReason(now(this.context.clock));
    return reason ? this.toLoss(reason) : this.#state.loss;
  }

  /** Why the lock is no longer valid, or undefined while it is. */
  private endReason(at: Timestamp): LossReason | undefined {
    return this.lease.endReason(at) ?? (this.context.client.sessionRemainingMs > 0 ? undefined : 'disconnected');
  }

  /** A blocked event loop can outlast the lease, or the session of the store. */
  private toLoss(reason: LossReason): LockLostError {
    const { lock } = this;
    const { client, watchdog } = this.context;
    const { blockedMs } = watchdog;
    const explain = (event: string, option: string): string =>
      `${withBlock(event, blockedMs).reason}. Stop the work and guard its writes with the fencing token. ${AVOID_BLOCKS}, or raise \`${option}\`.`;
    if (reason === 'expired' && blockedMs >= Math.max(SHORTEST_BLOCK_MS, lock.ttlMs / RENEWALS_PER_TTL))
      return lock.toLostError(reason, explain('its lease ran out before it was renewed', 'ttl'));
    if (reason === 'disconnected' && blockedMs >= SHORTEST_BLOCK_MS && Number.isFinite(client.sessionRemainingMs))
      return lock.toLostError(reason, explain('its session was not confirmed in time', 'sessionTimeout'));
    return lock.toLostError(reason);
  }

  private awaitRelease(request: Promise<boolean>, at: Timestamp, hasMarks: boolean): Promise<boolean> {
    return new Promise((resolve) => {
      let isPending = true;
      const finish = (isOwner: boolean, error?: unknown): void => {
        if (!isPending) return;
        isPending = false;
        timeout.cancel();
        resolve(this.finishRelease(isOwner, error));
      };
      const { watchdog } = this.context;
      const noAnswer = (): Error => new FailureError(withBlock('no answer in time', watchdog.blockedMs));
      const onTimeout = (): void => finish(false, hasMarks ? this.toLoss('expired') : noAnswer());
      const giveUpAt = at.monotonic + this.lock.ttlMs * (hasMarks ? MARKED_RELEASE_TTLS : 1);
      const timeout = new Timeout(watchdog, giveUpAt, onTimeout, at);
      request.then(finish, (error: unknown) => finish(false, error ?? 'unknown'));
    });
  }

  private finishRelease(isOwner: boolean, error: unknown): boolean {
    const { lock } = this;
    const { listener } = this.context;
    const released = this.#state as Released;
    // The loss of a lost lock has already been reported.
    const wasHeld = released.loss === undefined;
    if (wasHeld) {
      const reason = findLossAtRelease(isOwner, error);
      if (reason) this.#state = { ...released, loss: lock.toLostError(reason) };
      else if (error !== undefined) listener.onRequestFailed(lock, 'release', error);
      listener.onEnded(lock, this.#state.loss);
    }
    this.settle();
    return wasHeld && isOwner;
  }

  private stopWatching(): void {
    this.context.watchdog.unwatch(this.renewal);
    this.#stopWatchingLoss?.();
  }

  private settle(): void {
    this.#receiver?.lockSettled();
    this.#receiver = undefined;
  }
}

/** Returns the reason if the outcome of a release shows that the lock was lost before. */
function findLossAtRelease(isOwner: boolean, error: unknown): LossReason | undefined {
  if (error === undefined) return isOwner ? undefined : 'taken';
  if (error instanceof LockLostError) return error.reason;
  return toNodeFailures(error).some(({ wasDisconnected }) => wasDisconnected) ? 'disconnected' : undefined;
}
