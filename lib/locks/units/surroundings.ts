import { holdsAnyOf } from '../holding/reentrancy.js';
import { isOpen, watchOf, type Keeper, type ObservedKeeper } from '../keeping/keeper.js';
import type { Keepers } from '../keeping/keepers.js';
import type { KeptKeys } from '../keeping/kept-keys.js';
import type { LockSettings } from '../lock.options.js';
import { scopeOf, scopesOf, type LockScope } from './lock-scope.js';
import { Tie } from './tie.js';
import { awaitingUnits, currentUnits, NO_UNITS, type Unit, type Units } from './unit.js';

/** The context of the manager, which also identifies it. */
type Manager = LockScope['manager'] & { readonly keepers: Keepers };

/** The places in which a call has found keepers. Each search returns new objects for the same keepers. */
interface Found {
  readonly given: readonly ObservedKeeper[];
  readonly inEvents: readonly ObservedKeeper[];
  readonly ofSender: readonly ObservedKeeper[];
  /** The units that have begun an open keeper, and can be waiting for the call. */
  readonly begun: readonly { readonly unit: Unit; readonly keeper: ObservedKeeper }[];
}

const NO_TIES: readonly Tie[] = [];

/**
 * All that is around one call for a lock. Re-entry, lending, keeping, snapshots, the default wait and the search for
 * deadlocks read this one answer. It must be created in the async context of the call.
 */
export class Surroundings {
  /** An election has none, because it outlives the code that starts it. */
  readonly units: Units;
  /** The units that can be waiting for the call. */
  readonly awaiting: Units;
  /** The innermost work that has a key of the call, and can share it. For a listener, its sender is a stranger. */
  readonly holder: LockScope | undefined = undefined;
  /** The keys of a unit that only lends them, if they include one of the call. */
  readonly lent: KeptKeys | undefined = undefined;
  #ties = NO_TIES;

  /** @param canBorrow false for a call that continues a lock of another process */
  constructor(
    private readonly manager: Manager,
    private readonly keys: readonly string[],
    private readonly settings: LockSettings,
    private readonly canBorrow: boolean,
  ) {
    this.units = settings.isElection ? NO_UNITS : currentUnits();
    this.awaiting = awaitingUnits(this.units);
    for (const unit of this.units) {
      const canAwait = this.awaiting.includes(unit);
      const scope = scopeOf(unit);
      // A leader keeps its key, so its listeners have no end to wait for.
      if (scope && (canAwait || scope.lock.isElection) && this.#hasKey(scope)) this.holder = scope;
      const lender = canAwait && canBorrow ? unit.findLender?.(settings) : undefined;
      if (lender) this.lent = manager.keepers.findLent(lender, keys);
      if (this.holder ?? this.lent) return;
    }
  }

  /** One for each keeper around the call. Empty until `watchKeepers` has resolved. */
  get ties(): readonly Tie[] {
    return this.#ties;
  }

  /** The innermost unit around the call that other code has only started. That code is its sender. */
  get listener(): Unit | undefined {
    const last = this.awaiting.at(-1);
    return last?.isDetached ? last : undefined;
  }

  /** Whether `holder` still runs, and still has a key of the call. */
  get isStillHeld(): boolean {
    return this.holder !== undefined && scopesOf(this.units).includes(this.holder) && this.#hasKey(this.holder);
  }

  /**
   * Finds the keepers around the call, and begins to watch them. Undefined if there are none.
   * It rejects with the refusal of a keeper that the lock must outlast, if nothing shows its end.
   */
  watchKeepers(): Promise<void> | undefined {
    const { settings, awaiting } = this;
    if (!this.canBorrow || settings.isElection) return undefined;
    const inContext = this.manager.keepers.findInContext();
    const given = settings.passedKeepers ? [...settings.passedKeepers.filter(isOpen), ...inContext] : inContext;
    if (given.length === 0 && !this.units.some(leadsToKeeper)) return undefined;
    return this.#tie({
      given,
      inEvents: awaiting.flatMap(passedKeepersOf),
      ofSender: this.#findKeepersOfSender(),
      // A unit drops its keeper at its end.
      begun: awaiting.flatMap((unit) => (unit.keeper && isOpen(unit.keeper) ? [{ unit, keeper: unit.keeper }] : [])),
    });
  }

  #hasKey(scope: LockScope): boolean {
    return scope.manager === this.manager && holdsAnyOf(scope.handle, this.keys, this.settings);
  }

  #findKeepersOfSender(): ObservedKeeper[] {
    const { listener } = this;
    if (!listener) return [];
    const inContext = listener.runInParent?.(() => this.manager.keepers.findInContext()) ?? [];
    const begun = this.units.slice(this.awaiting.length).flatMap(({ keeper }) => keeper ?? []);
    return [...inContext, ...passedKeepersOf(listener), ...begun];
  }

  async #tie(found: Found): Promise<void> {
    // After the end of a listener, only units show which keepers its sender has.
    const withoutProof = this.listener?.isOpen === false ? 'assumed' : 'no';
    const [given, inEvents, ofSender, begun] = await Promise.all([
      Promise.all(found.given.map((keeper) => this.#watchOrRefuse(keeper))),
      Promise.all(found.inEvents.map(watchIfOpen)),
      Promise.all(found.ofSender.map(watchIfOpen)),
      Promise.all(found.begun.map(({ keeper }) => watchIfOpen(keeper))),
    ]);
    const keepers = new Set([...given, ...begun, ...inEvents, ...ofSender].filter((keeper) => keeper?.isOpen));
    this.#ties = Array.from(keepers, (keeper) => {
      // Only now does a unit have its runner, if the call was the first step of its callback.
      const units = found.begun.filter((_, index) => begun[index] === keeper).map(({ unit }) => unit);
      const innermost = begun[0] === keeper ? 'this one' : 'another one';
      const withoutUnit = ofSender.includes(keeper) ? 'proven' : withoutProof;
      return new Tie(keeper!, {
        isGiven: given.includes(keeper),
        isInEvent: inEvents.includes(keeper),
        keepsAllKeys: units.some(({ keepsOnlyWrites }) => !keepsOnlyWrites),
        innermost: begun.length > 0 ? innermost : 'none',
        ofSender: units.length > 0 ? 'no' : withoutUnit,
        runner: units.find(({ runner }) => runner)?.runner,
      });
    });
  }

  async #watchOrRefuse(keeper: ObservedKeeper): Promise<Keeper | undefined> {
    const { mode, slots } = this.settings;
    if (!keeper.refuse || mode !== 'exclusive' || slots !== undefined) return watchOf(keeper);
    try {
      return await keeper.watch!();
    } catch (cause) {
      throw Object.assign(keeper.refuse(this.keys[0]!), keeper.watch && { cause });
    }
  }
}

function leadsToKeeper(unit: Unit): boolean {
  return (unit.keeper !== undefined && isOpen(unit.keeper)) || passedKeepersOf(unit).length > 0;
}

function passedKeepersOf(unit: Unit): ObservedKeeper[] {
  return unit.findPassedKeepers?.().filter(isOpen) ?? [];
}

async function watchIfOpen(keeper: ObservedKeeper): Promise<Keeper | undefined> {
  return isOpen(keeper) ? watchOf(keeper) : undefined;
}
