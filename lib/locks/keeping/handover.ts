import type { HeldLock } from '../holding/held-lock.js';
import type { Completion } from '../holding/marked-release.js';
import type { LockSettings } from '../lock.options.js';
import type { LockScope } from '../units/lock-scope.js';
import type { Tie } from '../units/tie.js';
import type { Keeper, Use } from './keeper.js';
import type { Keepers } from './keepers.js';
import type { OwnUse } from './own-use.js';
import { PendingMarker } from './pending-marker.js';

/** Passes the lock and the completion marker of one call to its keepers, when its work has ended. */
export class Handover {
  /** Says for each tie what any code has done with its keeper during the work. */
  readonly #readUses: ReadonlyMap<Tie, () => Use>;
  /** The keepers whose outcome decides about the marker. */
  readonly #deciders: Keeper[] = [];
  /** The locks that are left to keepers which would not notice their loss. */
  #unconfirmed: readonly HeldLock[] = [];

  /** Call this when the work begins. */
  constructor(
    private readonly keepers: Keepers,
    private readonly scope: LockScope,
    private readonly settings: LockSettings,
    private readonly ties: readonly Tie[],
    private readonly ownUse: OwnUse,
  ) {
    this.#readUses = new Map(ties.map((tie) => [tie, tie.keeper.watchUse()]));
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
    const { scope, settings, ownUse } = this;
    const ties = this.ties.filter((tie) => ownUse.dependsOn(tie));
    const uses = scope.hasCommitted ? ties.map((tie) => this.#useOf(tie)) : [];
    const hasOnlyCommitted = scope.hasCommitted && uses.every((use) => use === 'unused');
    if (settings.mode === 'shared' || (scope.hasCommittedClaim && hasOnlyCommitted)) return;
    for (const { keeper, reservesKeys } of ties) this.#keep(keeper, locks, reservesKeys);
    // A claim makes the next holder wait for the end of its keeper. But nothing takes a completion marker back.
    const claimed = scope.claimedIn?.isOpen && settings.once !== undefined ? scope.claimedIn : undefined;
    if (claimed) this.#keep(claimed, locks, false);
    const isSavedElsewhere = hasOnlyCommitted || (scope.hasCommittedClaim && !uses.includes('written'));
    const deciders = claimed ? [claimed] : isSavedElsewhere ? [] : this.#findDeciders(ties);
    // Work that its caller doesn't await can end after the success of the keeper.
    this.#deciders.push(...deciders.filter(({ hasSucceeded }) => !hasSucceeded));
  }

  #useOf(tie: Tie): Use {
    return this.ownUse.hasWritten(tie.keeper) ? 'written' : this.#readUses.get(tie)!();
  }

  #keep(keeper: Keeper, locks: readonly HeldLock[], reservesKeys: boolean): void {
    if (!keeper.isOpen) return;
    const { lock: ownLock, group } = this.scope;
    for (const lock of locks) this.keepers.keptBy(keeper).keep(lock, group, reservesKeys ? ownLock.keys : []);
    this.#unconfirmed = locks;
  }

  /** Returns the keepers in which the work has written. If it shows no write, the nearest one may have it anyway. */
  #findDeciders(ties: readonly Tie[]): Keeper[] {
    const keepers = ties.map(({ keeper }) => keeper);
    const written = keepers.filter((keeper) => this.ownUse.hasWritten(keeper));
    return written.length > 0 ? written : keepers.slice(0, 1);
  }
}
