import { msUntil } from '../../common/deadline.js';
import { LockBusyError, LockDoneError, LockReentryError } from '../../common/errors.js';
import { parallelOption } from '../../common/lock-key.js';
import type { Keys } from '../acquiring/acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import type { Tie } from '../units/tie.js';
import { currentUnits } from '../units/unit.js';
import type { Keepers } from './keepers.js';
import type { KeptKeys } from './kept-keys.js';
import { Loan } from './loan.js';

/** What the call for the lock does itself. */
export interface KeySource {
  readonly group: TaskGroup | undefined;
  /** Asks the store. */
  acquire(keys: Keys, settings: LockSettings): Promise<HeldLock>;
  /** Waits so that a shutdown can end the wait. */
  wait(lock: Promise<HeldLock>, stop: (reason: unknown) => void): Promise<HeldLock>;
  /** Ends the present wait with this error. */
  stop(reason: unknown): void;
}

const NOW_KEPT = new Error('A keeper around this call has got one of its keys.');

/** The keys of a keeper that lends to the call. A unit that only lends has no tie. */
interface Lender {
  readonly kept: KeptKeys;
  readonly tie?: Tie;
}

/** Gets the lock of a call whose keepers can have its keys already. */
export class Borrowing {
  #lenders: readonly Lender[];
  #reserved: Loan | undefined;
  #lastLoan: Loan | undefined;

  /** @param lent the keys of a unit that only lends them */
  constructor(
    private readonly keepers: Keepers,
    private readonly lent: KeptKeys | undefined,
    keys: Keys,
    settings: LockSettings,
  ) {
    this.#lenders = lent ? [{ kept: lent }] : [];
    // That unit can end before a call that it doesn't await has taken its next step.
    if (lent && keys.every((key) => lent.lockOf(key)) && !isTooWeak(lent, keys, settings))
      this.#reserved = this.#lend(keys);
  }

  /** The loan from which the call has got its last lock, if that lock is borrowed. */
  get lastLoan(): Loan | undefined {
    return this.#lastLoan;
  }

  addTies(ties: readonly Tie[]): void {
    const lending = ties.filter(({ keeper, lends }) => keeper.isOpen && lends !== 'none');
    this.#lenders = [...this.#lenders, ...lending.map((tie) => ({ kept: this.keepers.keptBy(tie.keeper), tie }))];
  }

  /** Returns the keys from which the call would borrow this one now. */
  findLender(key: string): KeptKeys | undefined {
    return this.#lenders.find((lender) => lender.kept.lockOf(key) && mayBorrow(lender, key))?.kept;
  }

  /** For a call that has not got its lock. */
  cancel(): void {
    void this.#reserved?.giveBack();
  }

  /** Borrows the keys that the keepers have, and acquires the others. */
  async acquire(keys: Keys, settings: LockSettings, source: KeySource): Promise<HeldLock> {
    const { clock } = this.keepers.context.runtime;
    const waitEndsAt = clock.monotonic() + settings.waitMs;
    const reserved = this.#reserved;
    this.#reserved = undefined;
    if (reserved) return this.#borrow(reserved, settings, source, waitEndsAt);
    if (this.lent && isTooWeak(this.lent, keys, settings)) await this.lent.keeper.end(true);
    for (let request = settings; ;) {
      const [first, ...others] = keys.filter((key) => !this.#lockOf(key));
      if (first === undefined) return this.#borrow(this.#lend(keys), settings, source, waitEndsAt);
      const isWhole = others.length + 1 === keys.length;
      // Later calls can borrow a further key too, so it is as strong as the kept ones. The borrowed lock has the marker.
      const mode = keys.some((key) => this.#lockOf(key)?.mode === 'shared') ? request.mode : 'exclusive';
      const further: LockSettings = { ...request, mode, once: undefined, markQuery: undefined };
      const lock = await this.#acquireUnlessKept([first, ...others], isWhole ? request : further, source);
      if (lock && isWhole) return lock;
      if (lock) await this.#keepFurther(lock, keys, source.group);
      request = { ...settings, waitMs: msUntil(clock, waitEndsAt) };
    }
  }

  /** @throws LockDoneError if an earlier call has done the work, whose marker waits for its keeper */
  refuseDone(keys: Keys, settings: LockSettings): void {
    const hasDone = (lender: Lender): boolean => mayBorrow(lender, keys[0]) && lender.kept.hasDone(keys, settings);
    if (this.#lenders.some(hasDone)) throw new LockDoneError(keys[0], settings.once!);
  }

  #lockOf(key: string): HeldLock | undefined {
    return this.findLender(key)?.lockOf(key);
  }

  /** Resolves with undefined if a keeper has got one of the keys meanwhile. */
  async #acquireUnlessKept(keys: Keys, settings: LockSettings, source: KeySource): Promise<HeldLock | undefined> {
    const isKept = (): boolean => keys.some((key) => this.#lockOf(key));
    const stops = this.#lenders.map(({ kept }) => kept.onLent(keys, () => isKept() && source.stop(NOW_KEPT)));
    try {
      return await source.acquire(keys, settings);
    } catch (error) {
      if (error === NOW_KEPT || (error instanceof LockBusyError && isKept())) return undefined;
      throw error;
    } finally {
      for (const stop of stops) stop();
    }
  }

  async #keepFurther(lock: HeldLock, keys: Keys, outer: TaskGroup | undefined): Promise<void> {
    const { context } = this.keepers;
    // The lock outlasts this call, so a shutdown needs a task of its own to end it.
    const task = { lock, indexInSet: 0 };
    const group = context.shutdown.add(task, currentUnits(), outer);
    lock.deliverTo({ lockSettled: () => group.remove(task), lockStopped: () => undefined });
    lock.enterScope();
    context.reporter.granted(lock, 0);
    const lenders = new Set(keys.map((key) => this.findLender(key)));
    for (const { kept, tie } of this.#lenders) if (lenders.has(kept) || tie?.isCertain) kept.keep(lock, group);
    const { loss } = lock;
    await lock.release();
    if (loss) throw loss;
  }

  #lend(keys: Keys): Loan {
    const lenders = keys.map((key) => this.#lockOf(key)!);
    const kept = this.findLender(keys[0])!;
    // A unit that only lends belongs to the call that has set the `minHold`.
    return new Loan(kept, keys, lenders, kept !== this.lent, this.keepers.context);
  }

  async #borrow(loan: Loan, settings: LockSettings, source: KeySource, waitEndsAt: number): Promise<HeldLock> {
    this.#lastLoan = loan;
    const stopped = new AbortController();
    const signal = settings.signal ? AbortSignal.any([settings.signal, stopped.signal]) : stopped.signal;
    try {
      return await source.wait(loan.toLock(settings, waitEndsAt, signal), (reason) => stopped.abort(reason));
    } catch (error) {
      await loan.giveBack();
      const waitedMs = Math.max(settings.ownWaitMs ?? settings.waitMs, settings.ttlMs);
      throw error instanceof LockReentryError ? new LockBusyError(loan.keys[0], undefined, waitedMs) : error;
    }
  }
}

function mayBorrow({ kept, tie }: Lender, key: string): boolean {
  return tie?.lends !== 'unreserved' || !kept.isReserved(key);
}

/** A lock with parallel holders is only enough for a call that allows the same ones. Any other would wait for its own unit. */
function isTooWeak(lent: KeptKeys, keys: Keys, settings: LockSettings): boolean {
  const options = keys.flatMap((key) => parallelOption(lent.lockOf(key) ?? {}) ?? []);
  return options.some((option) => option !== parallelOption(settings));
}
