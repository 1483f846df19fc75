import type { Runtime } from '../../common/runtime.js';

/**
 * The order in which this process tries the slots of one semaphore: first those that the last survey has found free, and
 * last those that it has just tried. It outlives a search, so that the next one doesn't run into the same taken slots.
 * It is only a guess, and never refuses a call.
 */
export class SlotOrder {
  /** Indexes of slots. */
  #order: number[];
  /** The slots that the last survey has found free, and that no search has tried since. */
  #expectedFree = new Set<number>();

  constructor(
    slots: number,
    private readonly random: Runtime['random'],
  ) {
    // Each process begins at a random slot.
    const start = Math.floor(random.fraction() * slots);
    this.#order = Array.from({ length: slots }, (_, offset) => (start + offset) % slots);
  }

  get expectsFreeSlot(): boolean {
    return this.#expectedFree.size > 0;
  }

  /** Returns the candidate to try now. It moves to the end, so that parallel searches try different ones. */
  takeNext(candidates: ReadonlySet<number>): number {
    const position = this.#order.findIndex((slot) => candidates.has(slot));
    const [slot] = this.#order.splice(position, 1) as [number];
    this.#order.push(slot);
    this.#expectedFree.delete(slot);
    return slot;
  }

  /** The free slots come in a random order. Otherwise, all processes that have seen them would want the same one next. */
  surveyed(isFree: (slot: number) => boolean): void {
    const free: number[] = [];
    for (const slot of this.#order.filter(isFree)) {
      free.splice(Math.floor(this.random.fraction() * (free.length + 1)), 0, slot);
    }
    this.#order = [...free, ...this.#order.filter((slot) => !isFree(slot))];
    this.#expectedFree = new Set(free);
  }
}
