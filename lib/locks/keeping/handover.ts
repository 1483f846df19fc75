import type { HeldLock } from '../holding/held-lock.js';
import type { Completion } from '../holding/marked-release.js';
import type { LockSettings } from '../lock.options.js';
import type { Keeper, Use } from './keeper.js';
import type { Keepers } from './keepers.js';
import { PendingMarker, type KeptKeys } from './kept-keys.js';
import type { LockScope } from '../units/lock-scope.js';

/** Passes the lock and the completion marker of one call to its keepers, when its work has ended. */
export class Handover {
  readonly #around: readonly KeptKeys[];
  readonly #readUses: readonly (() => Use)[];
  /** The keepers whose outcome decides about the marker. */
  readonly #deciders: Keeper[] = [];
  /** The locks that are left to keepers which would not notice their loss. */
  #unconfirmed: readonly HeldLock[] = [];

  /** Call this when the work begins. A keeper that has ended while the call waited has none of that work. */
  constructor(
    private readonly keepers: Keepers,
    private readonly scope: LockScope,
    private readonly settings: LockSettings,
    around: readonly KeptKeys[],
  ) {
    this.#around = around.filter(({ keeper }) => keeper.isOpen);
    this.#readUses = this.#around.map(({ keeper }) => keeper.watchUse(scope));
  }

  /** Also for work that has thrown, because its caller may catch the error, and save what it has written. */
  workEnded(): void {
    const { handle, lock, group } = this.scope;
    const { keptBy } = this.settings;
    if (lock.hasEnded) return;
    if (handle === lock) this.#passToKeepersAround([...new Set(lock.lenders ?? [lock])]);
    if (keptBy && !keptBy.hasSucceeded) this.#deciders.push(keptBy);
    if (!keptBy?.isOpen) return;
    this.keepers.keptBy(keptBy).keep(lock, group);
    if (keptBy.awaitsRelease) this.#unconfirmed = [];
  }

  /** Returns false if no keeper decides about the marker, so that the call must save it itself. */
  passMarker(completion: Completion | undefined): boolean {
    if (this.#deciders.length === 0) return false;
    const { lock, hasCommitted } = this.scope;
    const marker = new PendingMarker(lock, this.settings, completion, this.#deciders);
    for (const keeper of this.#deciders) if (keeper.isOpen) this.keepers.keptBy(keeper).addMarker(marker);
    const [decider] = this.#deciders;
    const reportRepeat = (): unknown => marker.isUndone && this.keepers.context.warnings.repeatsSavedWork(lock);
    if (hasCommitted && decider !== this.settings.keptBy) decider!.onEnd(reportRepeat);
    return true;
  }

  /** A release shows whether the store still had the lock. Without one, a renewal must show that before the work is saved. */
  async confirmKept(): Promise<void> {
    await Promise.all(this.#unconfirmed.filter((lock) => !lock.hasEnded).map((lock) => lock.requestRenewal()));
  }

  #passToKeepersAround(locks: readonly HeldLock[]): void {
    const { scope, settings } = this;
    const uses = scope.hasCommitted ? this.#readUses.map((readUse) => readUse()) : [];
    const hasOnlyCommitted = scope.hasCommitted && uses.every((use) => use === 'unused');
    if (settings.mode === 'shared' || (scope.hasCommittedClaim && hasOnlyCommitted)) return;
    // A claim makes the next holder wait for the end of its keeper. But nothing takes a completion marker back.
    const claimed = scope.claimedIn?.isOpen && settings.once !== undefined ? scope.claimedIn : undefined;
    const around = claimed ? [this.keepers.keptBy(claimed), ...this.#around] : this.#around;
    for (const kept of around) for (const lock of locks) kept.keep(lock, scope.group);
    if (around.some(({ keeper }) => keeper.isOpen)) this.#unconfirmed = locks;
    const innermost = around[0]?.keeper;
    const isSavedElsewhere = !claimed && (hasOnlyCommitted || (scope.hasCommittedClaim && !uses.includes('written')));
    // Work that its caller doesn't await can end after the success of the keeper.
    if (innermost && !innermost.hasSucceeded && !isSavedElsewhere) this.#deciders.push(innermost);
  }
}
