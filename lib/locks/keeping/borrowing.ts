import { msUntil } from '../../common/deadline.js';
import { LockBusyError, LockDoneError, LockReentryError } from '../../common/errors.js';
import { parallelOption } from '../../common/lock-key.js';
import type { Keys } from '../acquiring/acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import { findAwaitingKeepers } from '../units/awaiting.js';
import type { Keeper, Snapshot } from './keeper.js';
import type { Keepers } from './keepers.js';
import type { KeptKeys } from './kept-keys.js';
import { Loan } from './loan.js';
import { SnapshotCheck } from './snapshot-check.js';
import { currentUnits } from '../units/unit.js';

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

/** Gets the lock of a call whose keepers can have its keys already. */
export class Borrowing {
  #around: readonly KeptKeys[];
  #reserved: Loan | undefined;

  /** @param lent the keys of a unit that only lends them */
  constructor(
    private readonly keepers: Keepers,
    private readonly lent: KeptKeys | undefined,
    keys: Keys,
    settings: LockSettings,
  ) {
    this.#around = lent ? [lent] : [];
    // That unit can end before a call that it doesn't await has taken its next step.
    if (lent && keys.every((key) => lent.lockOf(key)) && !isTooWeak(lent, keys, settings))
      this.#reserved = this.#lend(keys);
  }

  addKeepers(around: readonly KeptKeys[]): void {
    this.#around = [...this.#around, ...around];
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
      const further: LockSettings = { ...request, mode, once: undefined };
      const lock = await this.#acquireUnlessKept([first, ...others], isWhole ? request : further, source);
      if (lock && isWhole) return lock;
      if (lock) await this.#keepFurther(lock, source.group);
      request = { ...settings, waitMs: msUntil(clock, waitEndsAt) };
    }
  }

  /** For a call with a callback, in its async context. Undefined if its work may read from any snapshot. */
  async createSnapshotCheck(keys: Keys, settings: LockSettings): Promise<SnapshotCheck | undefined> {
    if (settings.allowOldSnapshot || settings.mode === 'shared') return undefined;
    // A listener of `emit` only has the async context of its sender's transaction.
    const awaiting = await findAwaitingKeepers(this.keepers, currentUnits(), settings);
    const snapshots = new Map<Keeper, Snapshot>();
    for (const kept of this.#around) {
      const { keeper } = kept;
      // A key that another unit lends was held before this keeper began.
      const isOlderThanLock = keys.some((key) => (this.#keeperOf(key) ?? kept) === kept);
      if (keeper.findSnapshot && isOlderThanLock && awaiting.includes(keeper))
        snapshots.set(keeper, await keeper.findSnapshot());
    }
    return new SnapshotCheck(keys[0], snapshots);
  }

  /** @throws LockDoneError if an earlier call has done the work, whose marker waits for its keeper */
  refuseDone(keys: Keys, settings: LockSettings): void {
    if (this.#around.some((kept) => kept.hasDone(keys, settings))) throw new LockDoneError(keys[0], settings.once!);
  }

  #keeperOf(key: string): KeptKeys | undefined {
    return this.#around.find((kept) => kept.lockOf(key));
  }

  #lockOf(key: string): HeldLock | undefined {
    return this.#keeperOf(key)?.lockOf(key);
  }

  /** Resolves with undefined if a keeper has got one of the keys meanwhile. */
  async #acquireUnlessKept(keys: Keys, settings: LockSettings, source: KeySource): Promise<HeldLock | undefined> {
    const isKept = (): boolean => keys.some((key) => this.#lockOf(key));
    const stops = this.#around.map((kept) => kept.onLent(keys, () => isKept() && source.stop(NOW_KEPT)));
    try {
      return await source.acquire(keys, settings);
    } catch (error) {
      if (error === NOW_KEPT || (error instanceof LockBusyError && isKept())) return undefined;
      throw error;
    } finally {
      for (const stop of stops) stop();
    }
  }

  async #keepFurther(lock: HeldLock, outer: TaskGroup | undefined): Promise<void> {
    const { context } = this.keepers;
    // The lock outlasts this call, so a shutdown needs a task of its own to end it.
    const task = { lock, indexInSet: 0 };
    const group = context.shutdown.add(task, currentUnits(), outer);
    lock.deliverTo({ lockSettled: () => group.remove(task), lockStopped: () => undefined });
    lock.enterScope();
    context.reporter.granted(lock, 0);
    for (const kept of this.#around) kept.keep(lock, group);
    const { loss } = lock;
    await lock.release();
    if (loss) throw loss;
  }

  #lend(keys: Keys): Loan {
    const lenders = keys.map((key) => this.#lockOf(key)!);
    const kept = this.#keeperOf(keys[0])!;
    // A unit that only lends belongs to the call that has set the `minHold`.
    return new Loan(kept, keys, lenders, kept !== this.lent, this.keepers.context);
  }

  async #borrow(loan: Loan, settings: LockSettings, source: KeySource, waitEndsAt: number): Promise<HeldLock> {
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

/** A lock with parallel holders is only enough for a call that allows the same ones. Any other would wait for its own unit. */
function isTooWeak(lent: KeptKeys, keys: Keys, settings: LockSettings): boolean {
  const options = keys.flatMap((key) => parallelOption(lent.lockOf(key) ?? {}) ?? []);
  return options.some((option) => option !== parallelOption(settings));
}
