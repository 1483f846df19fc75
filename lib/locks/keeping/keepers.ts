import type { LockSettings } from '../lock.options.js';
import { isOpen, watchOf, type Keeper, type ObservedKeeper } from './keeper.js';
import { KeptKeys, type KeepingContext } from './kept-keys.js';
import type { Units } from '../units/unit.js';

/** Finds the keepers around the calls of one manager, and the keys of that manager which each of them has. */
export class Keepers {
  readonly #keptKeys = new WeakMap<Keeper, KeptKeys>();
  #search: () => readonly ObservedKeeper[] = () => [];

  constructor(readonly context: KeepingContext) {}

  /** @param search returns the keepers of the running code that only the async context of another package shows */
  searchWith(search: () => readonly ObservedKeeper[]): void {
    this.#search = search;
  }

  /** Returns the open keepers around a call, those in its arguments first. Must be called in its async context. */
  findAround(units: Units, { passedKeepers = [] }: Pick<LockSettings, 'passedKeepers'>): ObservedKeeper[] {
    const found = [...passedKeepers];
    for (const { keeper } of units) if (keeper) found.push(keeper);
    found.push(...this.#search());
    return found.filter(isOpen);
  }

  /**
   * Begins to watch the keepers around a call. Undefined if there are none.
   * It rejects with the refusal of a keeper that the lock must outlast, if nothing shows its end.
   */
  watchAround(units: Units, key: string, settings: LockSettings): Promise<KeptKeys[]> | undefined {
    if (settings.isElection || settings.slots !== undefined) return undefined;
    const open = this.findAround(units, settings);
    if (open.length === 0) return undefined;
    const watchOrRefuse = async (keeper: ObservedKeeper): Promise<Keeper | undefined> => {
      if (!keeper.refuse || settings.mode !== 'exclusive') return watchOf(keeper);
      try {
        return await keeper.watch!();
      } catch (cause) {
        throw Object.assign(keeper.refuse(key), keeper.watch && { cause });
      }
    };
    return Promise.all(open.map(watchOrRefuse)).then((keepers) =>
      [...new Set(keepers)].flatMap((keeper) => (keeper?.isOpen ? [this.keptBy(keeper)] : [])),
    );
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
