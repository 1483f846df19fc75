import { msUntil } from '../../common/deadline.js';
import { LockBusyError } from '../../common/errors.js';
import { keysOfSlot, slotKeys } from '../../common/lock-key.js';
import { afterPromises, runInBackground } from '../../common/runtime.js';
import type { Stoppable } from './abort-listeners.js';
import { isFailedAttempt, type FailedAttempt, type Keys } from './acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import { KeyCollector } from './key-collector.js';
import { comparerOf, type LockSettings } from '../lock.options.js';
import { allTaken, isUnknown, type SlotContext } from './slot-finder.js';
import { strategyKindOf } from './wait-strategy.js';
import type { Wait, Waiters } from './waiters.js';

export interface SlotCaller {
  readonly settings: LockSettings;
  /** Called once, if the call gets no slot at once. */
  readonly onWait: () => void;
  /** Gets attempts that outlive the call. What they bring has to be released before the store is closed. */
  readonly waitFor: (attempts: Promise<unknown>) => void;
}

interface QueueContext extends SlotContext {
  readonly waiters: Waiters;
  search(settings: LockSettings, isNeeded: () => boolean): Promise<HeldLock | FailedAttempt>;
  /** The queue is not used again after this. */
  onEmpty(): void;
}

interface SlotCall extends SlotCaller, Stoppable {
  /** Its position in the order of arrival. */
  readonly number: number;
  readonly resolve: (lock: HeldLock) => void;
  cancelTimer?: () => void;
}

interface SlotWait extends Wait {
  readonly collector: KeyCollector;
  /** The number of the last call that may use its place in the queue of the store. */
  readonly lastCall: number;
}

const WITHOUT_LIMITS = { waitMs: Number.POSITIVE_INFINITY, maxWaiting: Number.POSITIVE_INFINITY, signal: undefined };

/**
 * The calls of this process that wait for one semaphore. A slot goes to the first call, whichever request has got it.
 *
 * At first, each call has a search for a free slot, up to the number of slots. When one fails, the queue waits for each
 * slot instead, like a call without `slots`. Such a wait only serves calls that came before it began, so none overtakes an
 * earlier call that another instance has in the queue of the store.
 */
export class SlotQueue {
  readonly #calls = new Set<SlotCall>();
  /** Calls whose `onWait` was not called yet. */
  readonly #unreported = new Set<SlotCall>();
  /** Calls whose time is over. They only wait for the answer to a request. */
  readonly #overdue = new Set<SlotCall>();
  readonly #searches = new Set<Promise<void>>();
  readonly #waits = new Map<string, SlotWait>();
  /** Set while the queue waits for each slot. */
  #waiting: { readonly settings: LockSettings; readonly keys: readonly string[] } | undefined;
  /** The outcome of the last search, if it failed and no slot was granted since. */
  #failure: FailedAttempt | undefined;
  /** Until the store has answered, nothing shows that the slots are taken. */
  #isAnswered = false;
  #arrivals = 0;
  #grants = 0;
  #isScheduled = false;

  constructor(
    private readonly spellings: Keys,
    private readonly context: QueueContext,
  ) {}

  get grants(): number {
    return this.#grants;
  }

  private get key(): string {
    return this.spellings[0];
  }

  join(caller: SlotCaller): Wait {
    const { settings } = caller;
    const { size } = this.#calls;
    if (size >= settings.maxWaiting) throw new LockBusyError(this.key, undefined, 0, { waiting: size });
    const { promise: lock, resolve, reject } = Promise.withResolvers<HeldLock>();
    const stop = (reason: unknown): void => {
      this.#leave(call);
      reject(reason);
    };
    const call: SlotCall = { ...caller, number: ++this.#arrivals, resolve, stop };
    const mustWait = this.#waiting !== undefined || size >= settings.slots!;
    const refusal = mustWait ? this.context.waiters.limit.admit(call, this.key, this.#latestFailure) : undefined;
    if (refusal) throw refusal;
    this.#calls.add(call);
    this.context.waiters.signals.add(settings.signal, call);
    this.#startTimer(call, this.context.runtime.clock.monotonic() + settings.waitMs);
    if (mustWait) call.onWait();
    else {
      this.#unreported.add(call);
      this.#send();
    }
    return { lock, stop: (reason) => call.stop(reason) };
  }

  get #first(): SlotCall | undefined {
    return this.#calls.values().next().value;
  }

  /** The waits have newer answers than the last search. */
  get #latestFailure(): FailedAttempt | undefined {
    const [key] = this.#waits.keys();
    return (key === undefined ? undefined : this.context.waiters.lastFailureOf(key)) ?? this.#failure;
  }

  #leading(count: number): SlotCall[] {
    return this.#calls.values().take(Math.max(0, count)).toArray();
  }

  #startTimer(call: SlotCall, dueAt: number): void {
    const { clock, timers } = this.context.runtime;
    const onTimer = (): void => {
      if (clock.monotonic() < dueAt) return this.#startTimer(call, dueAt);
      this.#overdue.add(call);
      // A last look, because notifications can be lost.
      if (call === this.#first && this.#searches.size === 0) this.#search(call.settings);
      this.#endOverdue();
    };
    call.cancelTimer = timers.start(onTimer, msUntil(clock, dueAt), true);
  }

  /** Starts the searches or waits that are missing. */
  #send(): void {
    const first = this.#first;
    if (!first || this.#calls.size <= this.#searches.size) return;
    if (this.#waiting) {
      for (const [index, key] of this.#waiting.keys.entries())
        if (!this.#waits.has(key)) this.#waitFor(keysOfSlot(this.spellings, index), this.#waiting.settings);
    } else {
      for (const { settings } of this.#leading(first.settings.slots!).slice(this.#searches.size))
        this.#search(settings);
    }
  }

  /** After all settled promises: a call may release its slot at once, and several calls may give up together. */
  #sendSoon(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    afterPromises(() => {
      this.#isScheduled = false;
      runInBackground(() => this.#send());
    });
  }

  #search(settings: LockSettings): void {
    const onEnd = (handle: (call: SlotCall | undefined) => void): void => {
      const call = this.#leading(this.#searches.size).find((each) => fits(settings, each.settings));
      this.#searches.delete(search);
      this.#isAnswered = true;
      handle(call);
      this.#endOverdue();
      this.#sendSoon();
    };
    const search: Promise<void> = this.context
      .search(settings, () => this.#calls.size > 0)
      .then(
        (outcome) =>
          onEnd((call) =>
            isFailedAttempt(outcome) ? this.#onFailure(outcome, call) : this.#serve(call, outcome, settings),
          ),
        (error: unknown) => onEnd((call) => call?.stop(error)),
      );
    this.#searches.add(search);
  }

  #onFailure(failure: FailedAttempt, call: SlotCall | undefined): void {
    this.#failure = failure;
    if (failure.kind === 'permanent') return call?.stop(failure.error(call.settings.waitMs));
    // The last look is more recent than what the waits know.
    if (call && this.#searches.size === 0 && this.#overdue.has(call)) call.stop(failure.error(call.settings.waitMs));
    const settings = this.#first?.settings;
    if (!settings) return;
    this.#waiting ??= { settings: { ...settings, ...WITHOUT_LIMITS }, keys: slotKeys(this.key, settings.slots!) };
    for (const each of this.#unreported) {
      this.#unreported.delete(each);
      const refusal = this.context.waiters.limit.admit(each, this.key, failure);
      if (refusal) each.stop(refusal);
      else runInBackground(each.onWait);
    }
  }

  #waitFor(keys: Keys, settings: LockSettings): void {
    const [key] = keys;
    const { acquirer, runtime, waiters } = this.context;
    const collector = new KeyCollector(keys, settings, acquirer, runtime, (each) => waiters.onLocalRelease(each));
    const lastCall = strategyKindOf(waiters) === 'queue' ? this.#arrivals : Number.POSITIVE_INFINITY;
    const wait = { ...waiters.wait(key, settings, collector, () => undefined), collector, lastCall };
    this.#waits.set(key, wait);
    const end = (): SlotCall | undefined =>
      this.#waits.get(key) === wait && this.#waits.delete(key) ? this.#first : undefined;
    wait.lock.then(
      (lock) => this.#serve(end(), lock, settings),
      (error: unknown) => end()?.stop(error),
    );
  }

  /** @param settings those with which the lock was requested */
  #serve(call: SlotCall | undefined, lock: HeldLock, settings: LockSettings): void {
    if (!call) return void lock.release();
    this.#failure = undefined;
    this.#grants++;
    call.resolve(isHeldAlike(settings, call.settings) ? lock : this.context.acquirer.reassign(lock, call.settings));
    this.#leave(call);
  }

  #endOverdue(): void {
    if (this.#overdue.size === 0 || !this.#isAnswered) return;
    const searching = this.#leading(this.#searches.size);
    const latest = [...this.#waits.keys()].map((key) => this.context.waiters.lastFailureOf(key));
    const failures = (latest.length > 0 ? latest : [undefined]).flatMap((each) => each ?? this.#failure ?? []);
    for (const call of this.#overdue) {
      if (searching.includes(call)) continue;
      const { slots, waitMs } = call.settings;
      call.stop((failures.find(isUnknown) ?? allTaken(this.key, slots!, failures)).error(waitMs));
    }
  }

  #leave(call: SlotCall): void {
    if (!this.#calls.delete(call)) return;
    this.#overdue.delete(call);
    this.#unreported.delete(call);
    call.cancelTimer?.();
    this.context.waiters.limit.remove(call);
    this.context.waiters.signals.remove(call.settings.signal, call);
    const first = this.#first;
    if (!first || (this.#waiting && !fits(this.#waiting.settings, first.settings))) this.#waiting = undefined;
    const attempts = first ? [] : [...this.#searches];
    // The oldest wait comes first.
    for (const [key, wait] of this.#waits) {
      if (this.#waiting && first!.number <= wait.lastCall) break;
      this.#waits.delete(key);
      wait.stop(undefined);
      attempts.push(wait.collector.cancel());
    }
    if (attempts.length > 0) call.waitFor(Promise.allSettled(attempts));
    if (first) this.#sendSoon();
    else this.context.onEmpty();
  }
}

const hasSameLease = comparerOf('lease');
const isHeldAlike = comparerOf('holding');

/** Whether a slot that was requested with the settings of one call can serve another one. */
function fits(one: LockSettings, other: LockSettings): boolean {
  return hasSameLease(one, other) && (one.autoRenew || isHeldAlike(one, other));
}
