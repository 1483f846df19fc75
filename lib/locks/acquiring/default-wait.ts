import { LockBusyError, type LockError } from '../../common/errors.js';
import { formatDuration } from '../../common/format-duration.js';
import { END_OF_DEFAULT_WAIT } from '../../common/lock-advice.js';
import { slotKeys } from '../../common/lock-key.js';
import type { FailedAttempt, Keys } from './acquirer.js';
import { isReleased } from '../holding/reentrancy.js';
import type { LockCallContext } from '../lock-call-context.js';
import type { LockSettings } from '../lock.options.js';
import { findScope } from '../units/lock-scope.js';
import type { Surroundings } from '../units/surroundings.js';
import { findHandler, hasHandle, type Unit } from '../units/unit.js';

/** For how many ttls one holder may keep the key, if other work can be waiting for the call. */
const TTLS_OF_A_HOLDER = 10;
/** A transaction keeps a connection and its rows, so it waits less. But it outlasts the pause of Redis after a restart. */
const TTLS_OF_A_HOLDER_IN_TRANSACTION = 1;
const TTLS_OF_AN_OUTAGE_IN_TRANSACTION = 2;
const LOOKS_PER_TTL = 4;

/** Whether a call waits without having asked for it, because nobody would repeat it. */
export function waitsByDefault({ hasOwnWait }: LockSettings, handler = findHandler()): boolean {
  return handler?.waitsByDefault === true && !hasOwnWait;
}

/** The code that outlasts its handler can be a timer, whose calls must build no backlog. So each waits for only one ttl. */
export function afterEndOfHandler(settings: LockSettings): LockSettings {
  return { ...settings, waitMs: Math.max(settings.waitMs, settings.ttlMs) };
}

/**
 * The wait of a call that nobody would repeat. It has a limit only if other work can be waiting for the call, because
 * that can be a deadlock which no lock shows, as with a row or the only slot of a worker. See docs/messages.md#calls-that-wait.
 */
export class DefaultWait {
  readonly settings: LockSettings;
  readonly #startedAt: number;
  #looks = 0;
  #holder = '';
  /** How many looks have found that holder again. Timers can be late, but never early. */
  #looksAtHolder = 0;
  #looksAtOutage = 0;
  #cancelTimer: (() => void) | undefined;
  #endWarning: (() => void) | undefined;
  #timeout: LockError | undefined;
  #hasEnded = false;

  /** @param stop ends the wait of the call with this error */
  constructor(
    private readonly context: LockCallContext,
    private readonly around: Surroundings,
    private readonly handler: Unit,
    private readonly keys: Keys,
    private readonly given: LockSettings,
    private readonly stop: (error: LockError) => void,
  ) {
    this.#startedAt = context.runtime.clock.monotonic();
    const onMustWait = (): void => {
      if (!this.#cancelTimer) this.#begin();
      given.onMustWait?.();
    };
    this.settings = { ...given, waitMs: Number.POSITIVE_INFINITY, ownWaitMs: given.waitMs, onMustWait };
  }

  throwIfTimedOut(): void {
    if (this.#timeout) throw this.#timeout;
  }

  end(): void {
    this.#hasEnded = true;
    this.#cancelTimer?.();
    this.#endWarning?.();
  }

  #begin(): void {
    this.#holder = this.#holderIn(this.#lastFailure);
    this.#lookLater();
  }

  #lookLater(): void {
    if (this.#hasEnded) return;
    this.#cancelTimer = this.context.runtime.timers.start(
      () => this.#look(),
      Math.ceil(this.given.ttlMs / LOOKS_PER_TTL),
    );
  }

  #look(): void {
    const failure = this.#lastFailure;
    this.#count(failure);
    this.#lookLater();
    if (++this.#looks < LOOKS_PER_TTL) return;
    const waitedMs = Math.round(this.context.runtime.clock.monotonic() - this.#startedAt);
    const toError = (ms: number): LockError => failure?.error(ms) ?? new LockBusyError(this.keys[0], undefined, ms);
    // The log has its own lines for an outage.
    if (failure?.kind !== 'unavailable') this.#endWarning ??= this.#warn(toError(0));
    // The `wait` of the module is meant to make calls wait longer, so it never shortens this one.
    if (waitedMs < this.given.waitMs || !this.#isOverLimit()) return;
    const error = toError(waitedMs);
    // The usual advice for a key of this process names the likely mistakes.
    const isForeign = error instanceof LockBusyError && !error.heldByThisProcess;
    this.#timeout = isForeign ? error.replaceAdvice(END_OF_DEFAULT_WAIT) : error;
    this.stop(this.#timeout);
  }

  #count(failure: FailedAttempt | undefined): void {
    if (failure?.kind === 'unavailable') return void this.#looksAtOutage++;
    const holder = this.#holderIn(failure);
    this.#looksAtHolder = holder === this.#holder ? this.#looksAtHolder + 1 : 0;
    this.#holder = holder;
    this.#looksAtOutage = 0;
  }

  get #lastFailure(): FailedAttempt | undefined {
    const { slots } = this.given;
    for (const key of slots === undefined ? this.keys : slotKeys(this.keys[0], slots)) {
      const failure = this.context.waiters.lastFailureOf(key);
      if (failure) return failure;
    }
    return undefined;
  }

  /** Stays the same if the store names no single holder, unless a call of this process gets the key. */
  #holderIn(failure: FailedAttempt | undefined): string {
    const { semaphores, waiters } = this.context;
    const { slots } = this.given;
    if (slots === undefined) return `${waiters.grantsOf(failure?.busyKey ?? this.keys[0])} ${failure?.owner}`;
    return String(semaphores.grantsOf(this.keys));
  }

  #isOverLimit(): boolean {
    const [holderTtls, outageTtls] = [this.#looksAtHolder / LOOKS_PER_TTL, this.#looksAtOutage / LOOKS_PER_TTL];
    if (holderTtls >= TTLS_OF_A_HOLDER && this.#canBlockOtherWork()) return true;
    if (holderTtls < TTLS_OF_A_HOLDER_IN_TRANSACTION && outageTtls < TTLS_OF_AN_OUTAGE_IN_TRANSACTION) return false;
    return this.around.ties.some(({ keeper, canAwait }) => canAwait && keeper.isOpen);
  }

  #canBlockOtherWork(): boolean {
    const units = this.around.awaiting;
    // A leader keeps its key anyway, so nobody waits for the end of its work.
    if (findScope(({ handle, lock }) => !lock.isElection && !isReleased(handle) && !handle.loss, units)) return true;
    const blocksWorker = (unit: Unit): boolean =>
      (unit === this.handler ? unit.limitsFirstWait : unit.occupiesWorker) === true;
    return units.some((unit) => (unit.isOpen && blocksWorker(unit)) || hasHandle(unit) || unit.findLender?.({}));
  }

  #warn(error: LockError): () => void {
    const who = this.handler.describe?.() ?? 'a listener, a message or a queue job';
    const situation = error instanceof LockBusyError ? error.situation : error.fullMessage;
    const message = `A call of ${who} has waited for ${formatDuration((this.#looks * this.given.ttlMs) / LOOKS_PER_TTL)}, and goes on waiting. ${situation} For its limit, see docs/messages.md#calls-that-wait.`;
    return this.context.warnings.waitsForLong(error instanceof LockBusyError ? error.key : this.keys[0], message);
  }
}
