/** Belongs to one `IndexedSet` at most. */
export interface Indexed {
  /** Only the set writes it. */
  indexInSet: number;
}

/** Without spare gaps, a small set would be compacted at nearly every change. */
const SPARE_GAPS = 64;

/**
 * A set in the order of insertion, for members that come and go with each lock.
 *
 * A `Set` replaces its table every few changes. The discarded tables of a long-lived one keep their members alive until
 * the next full garbage collection, so each minor collection would have to copy the locks that have ended.
 */
export class IndexedSet<T extends Indexed> implements Iterable<T> {
  readonly #members: (T | undefined)[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(member: T): void {
    if (this.#members[member.indexInSet] === member) return;
    member.indexInSet = this.#members.push(member) - 1;
    this.#size++;
  }

  delete(member: T): void {
    if (this.#members[member.indexInSet] !== member) return;
    this.#members[member.indexInSet] = undefined;
    this.#size--;
    if (this.#members.length > 2 * this.#size + SPARE_GAPS) this.#compact();
  }

  /** Iterates over a copy, so the set may change meanwhile. */
  [Symbol.iterator](): Iterator<T> {
    return this.#members.filter((member) => member !== undefined).values();
  }

  #compact(): void {
    let next = 0;
    for (const member of this.#members) {
      if (!member) continue;
      member.indexInSet = next;
      this.#members[next++] = member;
    }
    this.#members.length = next;
  }
}
