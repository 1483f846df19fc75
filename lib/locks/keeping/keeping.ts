import type { Keys } from '../acquiring/acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { Completion } from '../holding/marked-release.js';
import type { LockSettings } from '../lock.options.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import { countHandle } from '../units/handles.js';
import type { LockScope } from '../units/lock-scope.js';
import type { Surroundings } from '../units/surroundings.js';
import type { Tie } from '../units/tie.js';
import { enterUnit, type Unit } from '../units/unit.js';
import { Borrowing } from './borrowing.js';
import { Handover } from './handover.js';
import type { Access, Keeper, KeeperUser, SenderLoan, Use } from './keeper.js';
import type { Keepers } from './keepers.js';
import { ListenerLoan } from './listener-loan.js';
import { OwnUse } from './own-use.js';
import { SnapshotCheck } from './snapshot-check.js';

/** The rest of a listener that has called `acquire`, which opens no scope. */
class AcquiringUnit implements Unit {
  #keeperUser: KeeperUser | undefined;

  constructor(keeperUser: KeeperUser) {
    this.#keeperUser = keeperUser;
  }

  get keeperUser(): KeeperUser | undefined {
    return this.#keeperUser;
  }

  get isOpen(): boolean {
    return this.#keeperUser !== undefined;
  }

  end(): void {
    this.#keeperUser = undefined;
  }
}

/**
 * All that one call has to do with kept keys: it borrows them, checks the snapshots of its keepers, and leaves its own
 * lock and marker to them. The methods are in the order of their calls. Without a keeper, they do nearly nothing.
 */
export class Keeping implements KeeperUser {
  #watching: Promise<void> | undefined = undefined;
  #borrowing: Borrowing | undefined = undefined;
  #acquiringUnit: AcquiringUnit | undefined = undefined;
  #loanOfSender: ListenerLoan | undefined = undefined;
  #endHandle: (() => void) | undefined = undefined;
  #ownUse: OwnUse | undefined = undefined;
  #snapshotCheck: SnapshotCheck | undefined = undefined;
  /** Says for each keeper whether it has got changes that its library sends later. */
  #changes: ReadonlyMap<Keeper, () => Use> | undefined = undefined;
  #handover: Handover | undefined = undefined;

  constructor(
    private readonly keepers: Keepers,
    private readonly around: Surroundings,
    private readonly keys: Keys,
    private readonly settings: LockSettings,
  ) {}

  /** Undefined if nothing can lend a key to the call. */
  get borrowing(): Borrowing | undefined {
    return this.#borrowing;
  }

  /** Undefined if no keeper is around the call. */
  get user(): KeeperUser | undefined {
    return this.#watching && this;
  }

  get loanOfSender(): SenderLoan | undefined {
    return this.#loanOfSender?.isPending ? this.#loanOfSender : undefined;
  }

  /** Must be called before the call awaits anything. */
  findKeepers(hasCallback: boolean): void {
    this.#watching = this.around.watchKeepers();
    if (!this.#watching) return;
    // The call can fail before it awaits this.
    this.#watching.catch(() => undefined);
    if (!hasCallback && this.around.listener) enterUnit((this.#acquiringUnit = new AcquiringUnit(this)));
  }

  /** Resolves with the group of a keeper that has a key. Undefined if the call has no keeper. */
  findGroup(): Promise<TaskGroup | undefined> | undefined {
    const groupOf = ({ keeper }: Tie): TaskGroup | undefined => this.keepers.keptBy(keeper).group;
    return this.#watching?.then(() => this.#openTies.map(groupOf).find((group) => group !== undefined));
  }

  /** Resolves when the call may ask for its keys. Undefined if it may do that at once. */
  prepare(hasCallback: boolean): Promise<unknown> | undefined {
    const { keepers, around, keys } = this;
    if (!this.#watching && !around.lent) return keepers.awaitRelease(keys);
    this.#borrowing = new Borrowing(keepers, around.lent, keys, this.settings);
    return this.#prepareTies(this.#borrowing, hasCallback);
  }

  /** For a call that has not got its lock. */
  refused(): void {
    this.#borrowing?.cancel();
    this.#acquiringUnit?.end();
  }

  granted(lock: HeldLock, hasCallback: boolean): void {
    // Such a lock can outlast the call, so no scope shows it to the listeners that the code around it awaits.
    if (!hasCallback || this.#watching) this.#endHandle = countHandle(this.around.units);
    const { listener } = this.around;
    if (!this.#watching || !listener) return;
    this.keepers.listenersOfLocks.set(lock, listener);
    const loan = lock.lenders && this.#borrowing!.lastLoan;
    if (!loan || !this.#isLentBySender(loan.kept.keeper, lock.lenders, listener)) return;
    const hasUsed = (keeper: Keeper): boolean => this.#ownUse?.hasUsed(keeper) === true;
    this.#loanOfSender = new ListenerLoan(this.keepers.context, loan, lock, this.settings, hasUsed);
  }

  /** A keeper that has ended while the call waited has none of its work. */
  workBegins(scope: LockScope): void {
    if (!this.#watching && !this.settings.keptBy) return;
    const ties = this.#openTies;
    this.#handover = this.#createHandover(scope, ties);
    this.#beginSnapshotCheck(scope.lock.lenders ?? [scope.lock]);
    this.#changes = new Map(
      ties.filter(({ isCertain }) => !isCertain).map(({ keeper }) => [keeper, keeper.watchChanges()]),
    );
    this.#snapshotCheck?.throwIfRefused();
  }

  used(keeper: Keeper, access: Access): void {
    (this.#ownUse ??= new OwnUse()).note(keeper, access);
    this.#snapshotCheck?.used(keeper, access);
  }

  claimed(keeper: Keeper): void {
    this.#snapshotCheck?.claimed(keeper);
  }

  /**
   * Call this when the work has returned or thrown.
   * @throws LockOptionsError if the work has depended on an old snapshot, even if it has caught that error
   */
  checkWork(): void {
    this.#changes?.forEach((readChanges, keeper) => {
      const use = readChanges();
      if (use === 'written') this.used(keeper, 'write');
      // A doubt is enough to keep the key, but not to refuse the work.
      else if (use === 'unknown') this.#ownUse!.note(keeper, 'write');
    });
    this.#snapshotCheck?.throwIfRefused();
  }

  workEnded(scope: LockScope): void {
    // A claim can show a keeper that the call has not seen before.
    if (scope.claimedIn) this.#handover ??= this.#createHandover(scope, []);
    this.#handover?.workEnded();
  }

  /** Returns false if no keeper decides about the marker, so that the call must save it itself. */
  passMarker(completion: Completion | undefined): boolean {
    return this.#handover?.passMarker(completion) ?? false;
  }

  /** Resolves when the store has confirmed a lock that a keeper has got. Undefined without a keeper. */
  confirmKept(): Promise<void> | undefined {
    return this.#handover?.confirmKept();
  }

  lockSettled(): void {
    this.#endHandle?.();
    this.#acquiringUnit?.end();
  }

  /** A slot has nothing to do with the data of a keeper. */
  get #openTies(): readonly Tie[] {
    return this.settings.slots === undefined ? this.around.ties.filter(({ keeper }) => keeper.isOpen) : [];
  }

  #isLentBySender(lender: Keeper, locks: readonly HeldLock[], listener: Unit): boolean {
    const tie = this.around.ties.find(({ keeper }) => keeper === lender);
    if (!tie?.isSenderAssumed) return tie?.isOfSender === true;
    // If the listener has taken the key itself, the keeper may be its own. It would then wait for itself.
    return locks.some((lock) => this.keepers.listenersOfLocks.get(lock) !== listener);
  }

  async #prepareTies(borrowing: Borrowing, hasCallback: boolean): Promise<void> {
    await this.#watching;
    const ties = this.#openTies;
    borrowing.addTies(ties);
    const locks = this.keys.map((key) => borrowing.findLender(key)?.lockOf(key));
    for (const { keeper } of ties) this.#noteKeysOfOthers(borrowing, keeper);
    // No `await` may come between the grant and the work, so the database is asked now.
    if (hasCallback) for (const { keeper } of this.#findOldSnapshots(locks)) await keeper.snapshot!.findLevel();
    await this.keepers.awaitRelease(this.keys);
  }

  /** A key that another unit lends was held before this keeper began. */
  #noteKeysOfOthers(borrowing: Borrowing, keeper: Keeper): void {
    for (const key of this.keys) {
      const lender = borrowing.findLender(key);
      if (lender && lender.keeper !== keeper) this.keepers.keptBy(keeper).noteBeforeSnapshot(lender.lockOf(key)!);
    }
  }

  #createHandover(scope: LockScope, ties: readonly Tie[]): Handover {
    return new Handover(this.keepers, scope, this.settings, ties, (this.#ownUse ??= new OwnUse()));
  }

  #beginSnapshotCheck(locks: readonly HeldLock[]): void {
    for (const { keeper } of this.#openTies.filter((tie) => tie.keeper.snapshot?.isUnused))
      for (const lock of locks) this.keepers.keptBy(keeper).noteBeforeSnapshot(lock);
    const old = this.#findOldSnapshots(locks);
    if (old.length === 0) return;
    // Parallel code can have sent the first statement while the call waited.
    for (const { keeper } of old) void keeper.snapshot!.findLevel();
    this.#snapshotCheck = new SnapshotCheck(this.keys[0], old);
  }

  /**
   * Returns the ties whose keeper can have read before one of these locks was granted.
   * @param locks has undefined for a key that the call has yet to get
   */
  #findOldSnapshots(locks: readonly (HeldLock | undefined)[]): Tie[] {
    const { allowOldSnapshot, mode } = this.settings;
    if (allowOldSnapshot || mode === 'shared') return [];
    return this.#openTies.filter(({ keeper, canAwait }) => {
      if (!canAwait || !keeper.snapshot || keeper.snapshot.isUnused) return false;
      return !locks.every((lock) => lock && this.keepers.keptBy(keeper).isOlderThanSnapshot(lock));
    });
  }
}
