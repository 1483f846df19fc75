import type { HeldLock } from '../holding/held-lock.js';
import type { Unit } from '../units/unit.js';
import { isOpen, type Keeper, type ObservedKeeper } from './keeper.js';
import { KeptKeys, type KeepingContext } from './kept-keys.js';

/** Knows which keys of one manager each keeper has. */
export class Keepers {
  /** For a lock that a keeper can get, the listener whose code has taken it. */
  readonly listenersOfLocks = new WeakMap<HeldLock, Unit>();
  readonly #keptKeys = new WeakMap<Keeper, KeptKeys>();
  #search: () => readonly ObservedKeeper[] = () => [];

  constructor(readonly context: KeepingContext) {}

  /** @param search returns the keepers of the running code that only the async context of another package shows */
  searchWith(search: () => readonly ObservedKeeper[]): void {
    this.#search = search;
  }

  /** Returns the open keepers that the async context of another package has for the running code. */
  findInContext(): ObservedKeeper[] {
    return this.#search().filter(isOpen);
  }

  /** The keeper must be open. */
  keptBy(keeper: Keeper): KeptKeys {
    return this.#keptKeys.getOrInsertComputed(keeper, () => new KeptKeys(keeper, this.context));
  }

  /** Returns the keys of `lender` if they include one of these. */
  findLent(lender: Keeper, keys: readonly string[]): KeptKeys | undefined {
    const kept = this.#keptKeys.get(lender);
    return kept && keys.some((key) => kept.lockOf(key)) ? kept : undefined;
  }

  /** A call that follows the end of a keeper at once must not find its key busy. Undefined if it need not wait. */
  awaitRelease(keys: readonly string[]): Promise<unknown> | undefined {
    const { releasing } = this.context;
    if (releasing.size === 0 || !keys.some((key) => releasing.has(key))) return undefined;
    return Promise.all(keys.flatMap((key) => releasing.get(key) ?? []));
  }
}
