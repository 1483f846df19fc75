import type { HeldLock } from '../holding/held-lock.js';
import { isReleased } from '../holding/reentrancy.js';
import type { Lock } from '../lock.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import type { Keeper, KeeperUser } from '../keeping/keeper.js';
import type { Runner } from './runners.js';
import { awaitingUnits, currentUnits, type Unit, type Units } from './unit.js';

/** Work under a lock, as the code that it calls or starts sees it. */
export class LockScope {
  #isDecorated = false;
  #claimedIn: Keeper | undefined = undefined;
  #committed: 'nothing' | 'other work' | 'a claim' = 'nothing';
  #acquired: readonly Lock[] | undefined = undefined;

  /**
   * @param handle what the work has received: `lock`, or another handle of it
   * @param manager the context of the lock manager, which also identifies it
   * @param runner awaits the work. Undefined for a leader.
   * @param keeperUser undefined if no keeper is around the call
   */
  constructor(
    readonly handle: Lock,
    readonly lock: HeldLock,
    readonly manager: { readonly shutdown: { readonly hasStarted: boolean } },
    readonly group: TaskGroup,
    readonly runner: Runner | undefined,
    readonly keeperUser: KeeperUser | undefined,
  ) {}

  /** True for a `@WithLock` method, and not for a callback of `withLock`. */
  get isDecorated(): boolean {
    return this.#isDecorated;
  }

  /** The keeper in which the work has last guarded its writes with its fencing token. `fencedTransaction` shows only its commit. */
  get claimedIn(): Keeper | undefined {
    return this.#claimedIn;
  }

  /** Whether the work has saved something that no keeper around it can undo. */
  get hasCommitted(): boolean {
    return this.#committed !== 'nothing' || this.hasCommittedClaim;
  }

  /** Whether that is so for its guarded writes. */
  get hasCommittedClaim(): boolean {
    return this.#claimedIn?.hasSucceeded ?? this.#committed === 'a claim';
  }

  /** The re-entered handles that the work has got from `acquire`, and still has. */
  get acquired(): Lock[] {
    return this.#acquired?.filter((handle) => !isReleased(handle)) ?? [];
  }

  decorated(): void {
    this.#isDecorated = true;
  }

  claimed(keeper: Keeper): void {
    this.#claimedIn = keeper;
    this.keeperUser?.claimed(keeper);
  }

  /** The work has committed a transaction of its own. */
  committed(what: 'other work' | 'a claim'): void {
    if (this.#committed !== 'a claim') this.#committed = what;
  }

  received(handle: Lock): void {
    this.#acquired = [...this.acquired, handle];
  }
}

/** The unit of a `LockScope`. It drops the scope when the work ends. */
export class LockUnit implements Unit {
  #scope: LockScope | undefined;
  #hasLostLock = false;

  constructor(scope: LockScope) {
    this.#scope = scope;
    scope.lock.enterScope();
  }

  get isOpen(): boolean {
    return this.#scope !== undefined;
  }

  get scope(): LockScope | undefined {
    return this.#scope;
  }

  get handle(): Lock | undefined {
    return this.#scope?.handle;
  }

  get keeperUser(): KeeperUser | undefined {
    return this.#scope?.keeperUser;
  }

  /** Whether the work has ended with a lost lock. Code that it has started may still run. */
  get hasLostLock(): boolean {
    return this.#hasLostLock;
  }

  end(): void {
    this.#hasLostLock = this.handle!.loss !== undefined;
    this.#scope = undefined;
  }
}

/** Returns undefined unless the unit is work under a lock that still runs. */
export function scopeOf(unit: Unit): LockScope | undefined {
  return unit instanceof LockUnit ? unit.scope : undefined;
}

/** Returns the scopes whose work still runs, the innermost first. */
export function scopesOf(units: Units = currentUnits()): LockScope[] {
  return units.map(scopeOf).filter((scope) => scope !== undefined);
}

/** Returns the scopes that the running code is a part of. The sender of an event is none of them for its listener. */
export function awaitingScopes(): LockScope[] {
  return scopesOf(awaitingUnits(currentUnits()));
}

/** Returns the innermost scope that `matches`. */
export function findScope(
  matches: (scope: LockScope) => boolean = () => true,
  units: Units = currentUnits(),
): LockScope | undefined {
  for (const unit of units) {
    const scope = scopeOf(unit);
    if (scope && matches(scope)) return scope;
  }
  return undefined;
}

/** Returns the scope of the scheduled run that the running code belongs to. */
export function findScopeOfRun(units: Units = currentUnits()): LockScope | undefined {
  return findScope(({ lock }) => lock.innerWork !== undefined, units);
}

/**
 * Returns the innermost lock of the running code, unless that code has released it. A lost lock is never skipped,
 * because a write that is guarded with the token of an outer lock would succeed.
 */
export function currentLock(): Lock | undefined {
  for (const unit of currentUnits()) {
    if (!(unit instanceof LockUnit)) continue;
    const { handle, hasLostLock } = unit;
    if (hasLostLock) return undefined;
    if (handle && (!isReleased(handle) || handle.loss)) return handle;
  }
  return undefined;
}

/** Returns the runners of the locked work and of the keepers in these units. */
export function runnersOf(units: Units): Runner[] {
  return units.flatMap((unit) => scopeOf(unit)?.runner ?? unit.runner ?? []);
}
