import type { Tie } from '../units/tie.js';
import { isWrite, type Access, type Keeper } from './keeper.js';

/** What the work of one call has done with its keepers. The async context of a statement shows whose it is. */
export class OwnUse {
  readonly #used = new Set<Keeper>();
  readonly #written = new Set<Keeper>();

  note(keeper: Keeper, access: Access): void {
    this.#used.add(keeper);
    if (isWrite(access)) this.#written.add(keeper);
  }

  hasUsed(keeper: Keeper): boolean {
    return this.#used.has(keeper);
  }

  hasWritten(keeper: Keeper): boolean {
    return this.#written.has(keeper);
  }

  /** Whether the outcome of this keeper decides about the work, so that it keeps the key. */
  dependsOn({ keeper, isCertain, isOfSender, lends }: Tie): boolean {
    if (isCertain || this.hasWritten(keeper)) return true;
    // A read can call a function that writes, and a rollback would lose the event, which nobody sends again.
    return isOfSender && (keeper.showsUse ? this.hasUsed(keeper) : lends === 'all');
  }
}
