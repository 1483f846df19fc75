import { Backoff } from '../../common/backoff.js';
import { msUntil } from '../../common/deadline.js';
import { LockShutdownError } from '../../common/errors.js';
import { pause } from '../../common/promises.js';
import { NestedWait } from '../deadlocks/nested-wait.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { TransferredLock } from '../holding/lock-transfer.js';
import type { Completion } from '../holding/marked-release.js';
import type { Keeping } from '../keeping/keeping.js';
import { encodedFirst } from '../key-spellings.js';
import type { LockCallContext } from '../lock-call-context.js';
import type { LockSettings } from '../lock.options.js';
import { OnceCall } from '../once-call.js';
import type { Reuse } from '../reuse.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import type { Surroundings } from '../units/surroundings.js';
import type { Unit } from '../units/unit.js';
import { isFailedAttempt, repeatAfterSplitVote, type FailedAttempt, type Keys } from './acquirer.js';
import { afterEndOfHandler, DefaultWait, waitsByDefault } from './default-wait.js';
import { KeyCollector } from './key-collector.js';
import { MARKS_FOUND, type MarkQuery } from './mark-query.js';
import { checkSlotKey } from './semaphore.js';
import type { Wait } from './waiters.js';

/** What a request needs from its call. */
export interface RequestingCall {
  readonly keys: Keys;
  readonly around: Surroundings;
  readonly keeping: Keeping;
  /** Undefined until the call has joined the shutdown. */
  readonly group: TaskGroup | undefined;
  /** Whether code under another lock has started it. */
  readonly isNested: boolean;
  readonly reuse: Reuse | undefined;
}

/** For a store that grants locks which the call can't use, or then can't tell whether their work is done. */
const UNUSED_GRANT_BACKOFF = new Backoff(50, 250);

/** Gets the keys of one call, from a keeper or from the store. It waits as the call asks, until something stops it. */
export class KeyRequest {
  /** They have the default wait, if the call gets one. */
  readonly settings: LockSettings;
  readonly #keys: Keys;
  readonly #defaultWait: DefaultWait | undefined;
  #once: OnceCall | undefined = undefined;
  #stopWaiting: ((reason: unknown) => void) | undefined = undefined;
  #isRefused = false;
  #hasReportedWait = false;
  #unusedGrants = 0;

  /**
   * @param handler the listener, message or queue job that makes the call
   * @param transferred the lock to continue, instead of a new one
   */
  constructor(
    private readonly context: LockCallContext,
    private readonly call: RequestingCall,
    settings: LockSettings,
    handler: Unit | undefined,
    private readonly transferred: TransferredLock | undefined,
  ) {
    this.#keys = call.keys;
    this.settings = settings;
    if (!handler || !waitsByDefault(settings, handler)) return;
    const stop = (error: unknown): void => this.#stopWaiting?.(error);
    if (handler.isOpen) this.#defaultWait = new DefaultWait(context, call.around, handler, call.keys, settings, stop);
    this.settings = this.#defaultWait?.settings ?? afterEndOfHandler(settings);
  }

  /** Whether a shutdown has refused the call. */
  get isRefused(): boolean {
    return this.#isRefused;
  }

  get isStopped(): boolean {
    return this.#isRefused || this.settings.signal?.aborted === true;
  }

  /** Resolves with the first grant, or with the next one after an unused grant. */
  acquire(waitEndsAt: number): Promise<HeldLock> {
    const { clock } = this.context.runtime;
    const settings =
      this.#unusedGrants === 0 ? this.settings : { ...this.settings, waitMs: msUntil(clock, waitEndsAt) };
    if (this.call.reuse) return this.call.reuse.follow(this.#acquireKeys(settings));
    if (settings.once === undefined) return this.#acquireKeys(settings);
    const endsAt = clock.monotonic() + settings.waitMs;
    this.#once = new OnceCall(this.context, encodedFirst(this.#keys, settings), settings, {
      borrowing: this.call.keeping.borrowing,
      isTransferred: this.transferred !== undefined,
      acquire: (request) => this.#acquireKeys(request),
      waitMs: () => msUntil(clock, endsAt),
      backOff: (failures) => this.#backOff(failures, endsAt),
      stopWaiting: (reason) => this.#stopWaiting?.(reason),
    });
    return this.#once.acquire();
  }

  /** After an unused grant, resolves with whether the call may ask again: once in any case, and then until its wait ends. */
  async grantWasUnused(waitEndsAt: number): Promise<boolean> {
    const earlierGrants = this.#unusedGrants++;
    if (earlierGrants === 0) return true;
    if (msUntil(this.context.runtime.clock, waitEndsAt) === 0) return false;
    await this.#backOff(earlierGrants - 1, waitEndsAt);
    return true;
  }

  /** Returns what lets the release mark the work as done. Undefined if the marks need requests of their own. */
  toCompletion(onUnmarked: (error: unknown) => void): Completion | undefined {
    return this.#once?.toCompletion(onUnmarked);
  }

  /** For a shutdown. */
  refuse(): void {
    this.#isRefused = true;
    this.#stopWaiting?.(new LockShutdownError(this.#keys[0]));
  }

  /** Must be called when the call has its lock, or has failed. */
  end(): void {
    this.#defaultWait?.end();
  }

  throwIfStopped(): void {
    this.settings.signal?.throwIfAborted();
    if (this.#isRefused) throw new LockShutdownError(this.#keys[0]);
    this.#defaultWait?.throwIfTimedOut();
  }

  askStore(keys: Keys, settings: LockSettings): Promise<HeldLock> {
    const { transferred } = this;
    const { acquirer, semaphores, shutdown } = this.context;
    const { slots, waitMs } = settings;
    this.throwIfStopped();
    if (transferred) return this.#attemptOnce(() => transferred.resume(acquirer, settings));
    if (slots === undefined && waitMs === 0)
      return this.#attemptOnce(() => acquirer.attempt(keys, settings), settings.markQuery);
    if (slots === undefined) return this.#waitForKeys(keys, settings);
    for (const key of keys) checkSlotKey(key, slots);
    if (waitMs === 0) return this.#attemptOnce(() => semaphores.search(keys, settings));
    const waitFor = (attempts: Promise<unknown>): void => shutdown.waitFor(attempts, this.call.group);
    return this.#wait(semaphores.wait(keys, { settings, onWait: () => this.#reportWait(), waitFor }));
  }

  #acquireKeys(settings: LockSettings): Promise<HeldLock> {
    const { keeping, group } = this.call;
    const { borrowing } = keeping;
    if (!borrowing) return this.askStore(this.#keys, settings);
    this.throwIfStopped();
    return borrowing.acquire(this.#keys, settings, {
      group,
      acquire: (keys, request) => this.askStore(keys, request),
      wait: (lock, stop) => this.#wait({ lock, stop }),
      stop: (reason) => this.#stopWaiting?.(reason),
    });
  }

  #waitForKeys(keys: Keys, settings: LockSettings): Promise<HeldLock> {
    const { acquirer, deadlocks, runtime, waiters } = this.context;
    const { around, isNested } = this.call;
    const mayBlockKeys = isNested || around.ties.length > 0 || around.awaiting.some((unit) => unit.findLender?.({}));
    const nested = mayBlockKeys ? new NestedWait(this.context, keys, settings, around) : undefined;
    const onWait = (): void => {
      this.#reportWait();
      if (nested) deadlocks.add(nested);
    };
    const collector = new KeyCollector(keys, settings, acquirer, runtime, (key) => waiters.onLocalRelease(key));
    const { lock, stop } = waiters.wait(keys[0], settings, collector, onWait);
    return this.#wait({ lock: nested ? nested.follow(lock, stop) : lock, stop }, collector);
  }

  #reportWait(): void {
    // A call for a slot waits only if all slots are taken. For a key, the `Waiter` decides that.
    if (this.settings.slots !== undefined) this.settings.onMustWait?.();
    this.#once?.waitBegan();
    this.call.reuse?.waitBegan((reason) => this.#stopWaiting?.(reason));
    if (this.#hasReportedWait) return;
    this.#hasReportedWait = true;
    this.context.reporter.waiting({ keys: this.#keys, label: this.settings.label });
  }

  async #wait({ lock, stop }: Wait, collector?: KeyCollector): Promise<HeldLock> {
    this.#stopWaiting = stop;
    try {
      return await lock;
    } catch (error) {
      // An attempt may still get the lock, which then has to be released before the store is closed.
      if (collector) this.context.shutdown.waitFor(collector.cancel(), this.call.group);
      throw error;
    } finally {
      this.#stopWaiting = undefined;
    }
  }

  /** Makes one attempt, and repeats it only after a split vote. */
  async #attemptOnce(attempt: () => Promise<HeldLock | FailedAttempt>, markQuery?: MarkQuery): Promise<HeldLock> {
    let outcome = await attempt();
    if (isSplitVote(outcome)) outcome = await repeatAfterSplitVote(this.context.runtime, attempt, isSplitVote, outcome);
    if (isFailedAttempt(outcome)) throw markQuery?.found ? MARKS_FOUND : outcome.error(0);
    return outcome;
  }

  #backOff(failures: number, waitEndsAt: number): Promise<void> {
    const { runtime } = this.context;
    this.settings.onMustWait?.();
    const pauseMs = UNUSED_GRANT_BACKOFF.pauseMs(failures, runtime.random);
    return pause(runtime, Math.min(pauseMs, msUntil(runtime.clock, waitEndsAt)));
  }
}

function isSplitVote(outcome: HeldLock | FailedAttempt): boolean {
  return isFailedAttempt(outcome) && outcome.kind === 'splitVote';
}
