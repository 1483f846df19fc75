import { AsyncResource } from 'node:async_hooks';
import { msUntil } from '../../common/deadline.js';
import { LockBusyError, LockShutdownError, type LockError } from '../../common/errors.js';
import type { Keys } from '../acquiring/acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import { isReleased } from '../holding/reentrancy.js';
import type { LockCallContext } from '../lock-call-context.js';
import type { LockSettings } from '../lock.options.js';
import { isOpen } from './keeper.js';
import { findScope } from './lock-scope.js';
import { currentUnits, type Unit, type Units } from './unit.js';

/** Returns the innermost unit that says what becomes of a refusal, such as a listener, unless it has ended. */
export function findHandler(units: Units = currentUnits()): Unit | undefined {
  const handler = units.find((unit) => unit.waitsByDefault !== undefined);
  return handler?.isOpen ? handler : undefined;
}

/** Whether a call waits without having asked for it, because nobody would repeat it. */
export function waitsByDefault({ hasOwnWait }: LockSettings, handler = findHandler()): boolean {
  return handler?.waitsByDefault === true && !hasOwnWait;
}

/** The locks that handlers have taken. No unit shows who has one from `acquire`. */
const handlerOfLock = new WeakMap<HeldLock, Unit>();

/**
 * A call for a lock that a handler makes. If nobody would repeat it, it waits without a limit. But a caller that holds a
 * lock or is inside of a keeper may await it, while the holder of its key waits for that caller. So it then ends after one ttl.
 */
export class HandlerCall {
  readonly settings: LockSettings;
  #cancelTimer: (() => void) | undefined;
  #timeout: LockError | undefined;

  /** @param stop ends the wait of the call with this error */
  constructor(
    private readonly context: LockCallContext,
    private readonly handler: Unit,
    private readonly keys: Keys,
    given: LockSettings,
    private readonly stop: (error: LockError) => void,
  ) {
    this.settings = waitsByDefault(given, handler) ? this.#withoutLimit(given) : given;
  }

  throwIfTimedOut(): void {
    if (this.#timeout) throw this.#timeout;
  }

  granted(lock: HeldLock): void {
    this.#cancelTimer?.();
    handlerOfLock.set(lock, this.handler);
  }

  refused(error: unknown): void {
    this.#cancelTimer?.();
    this.handler.callRefused?.(error, this.settings);
  }

  abandoned(): void {
    this.handler.callAbandoned?.(new LockShutdownError(this.keys[0]));
  }

  #withoutLimit(given: LockSettings): LockSettings {
    const { clock, timers } = this.context.runtime;
    const startedAt = clock.monotonic();
    // The `wait` of the module is meant to make calls wait longer, so it never shortens this one.
    const limitMs = Math.max(given.ttlMs, given.waitMs);
    const caller = new AsyncResource('LockCall');
    const onLimit = (): void => {
      if (caller.runInAsyncScope(() => this.#isCallerHolding(startedAt))) this.#timeOut(limitMs);
    };
    const onMustWait = (): void => {
      this.#cancelTimer ??= timers.start(onLimit, msUntil(clock, startedAt + limitMs));
      given.onMustWait?.();
    };
    return { ...given, waitMs: Number.POSITIVE_INFINITY, onMustWait };
  }

  #isCallerHolding(startedAt: number): boolean {
    const { handler } = this;
    const { keepers, shutdown } = this.context;
    // A leader keeps its key anyway, so nobody waits for the end of its work.
    if (findScope(({ handle, lock }) => !lock.isElection && !isReleased(handle) && !handle.loss)) return true;
    const mayBelongToCaller = (lock: HeldLock): boolean =>
      lock.heldSince.monotonic <= startedAt && (handler.canBeAwaitedByParent || handlerOfLock.get(lock) === handler);
    // No unit shows who has a lock from `acquire`, or one that a keeper in an argument has.
    const isUnseen = (lock: HeldLock): boolean => !lock.hasScope || keepers.hasKept(lock);
    const unseen = [...shutdown.heldLocks].filter((lock) => isUnseen(lock) && !lock.isElection && !lock.loss);
    if (unseen.some(mayBelongToCaller)) return true;
    const passed = handler.findPassedKeepers?.() ?? [];
    return passed.some(isOpen) || keepers.findAround(currentUnits(), this.settings).length > 0;
  }

  #timeOut(waitedMs: number): void {
    const failure = this.keys.map((key) => this.context.waiters.lastFailureOf(key)).find(Boolean);
    this.#timeout = failure?.error(waitedMs) ?? new LockBusyError(this.keys[0], undefined, waitedMs);
    this.stop(this.#timeout);
  }
}
