interface Entry<T> {
  readonly rank: number;
  readonly value: T;
}

/** A priority queue that returns the value with the lowest rank first. Each change takes logarithmic time. */
export class MinHeap<T> {
  readonly #entries: Entry<T>[] = [];

  /** Undefined if the heap is empty. */
  get lowestRank(): number | undefined {
    return this.#entries[0]?.rank;
  }

  push(value: T, rank: number): void {
    const entries = this.#entries;
    let index = entries.length;
    while (index > 0) {
      const parent = Math.floor((index - 1) / 2);
      if (this.#rankAt(parent) <= rank) break;
      entries[index] = entries[parent]!;
      index = parent;
    }
    entries[index] = { rank, value };
  }

  pop(): T | undefined {
    const entries = this.#entries;
    const first = entries[0];
    const last = entries.pop();
    if (!last || last === first) return first?.value;
    let index = 0;
    for (;;) {
      const left = 2 * index + 1;
      const child = this.#rankAt(left + 1) < this.#rankAt(left) ? left + 1 : left;
      if (this.#rankAt(child) >= last.rank) break;
      entries[index] = entries[child]!;
      index = child;
    }
    entries[index] = last;
    return first!.value;
  }

  #rankAt(index: number): number {
    return this.#entries[index]?.rank ?? Number.POSITIVE_INFINITY;
  }
}
