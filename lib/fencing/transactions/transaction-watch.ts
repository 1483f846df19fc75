import { Keeper, type ObservedKeeper } from '../../locks/units/keeper.js';

/** A transaction of any database library. */
export type ObservedTransaction = ObservedKeeper<TransactionWatch>;

/** What happens to one transaction of the application, from the first locked call in it until its end. */
export class TransactionWatch extends Keeper {
  readonly #savepoints: { readonly name: unknown; readonly workCount: number }[] = [];

  savepointSet(name: unknown): void {
    this.#savepoints.push({ name, workCount: this.workCount });
  }

  savepointReleased(name: unknown): void {
    this.#savepoints.length = Math.max(0, this.#indexOf(name));
  }

  /** An unknown savepoint is older than this watch, and so than all of its work. */
  rolledBackTo(name: unknown): void {
    const index = this.#indexOf(name);
    this.undoWorkAfter(this.#savepoints[index]?.workCount ?? 0);
    this.#savepoints.length = index + 1;
  }

  #indexOf(name: unknown): number {
    return this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
  }
}
