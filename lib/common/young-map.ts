/** A small table is copied after this many entries. */
const COPY_AFTER = 256;

/**
 * A map for entries that come and go with each lock. V8 moves the table of a long-lived `Map` to the old generation. Each
 * table that it discards there keeps its entries alive, so each minor collection would copy the locks that have ended.
 */
export class YoungMap<K, V> {
  #entries = new Map<K, V>();
  #writes = 0;

  get size(): number {
    return this.#entries.size;
  }

  get(key: K): V | undefined {
    return this.#entries.get(key);
  }

  set(key: K, value: V): void {
    if (++this.#writes % COPY_AFTER === 0 && this.size < COPY_AFTER) this.#entries = new Map(this.#entries);
    this.#entries.set(key, value);
  }

  delete(key: K): void {
    this.#entries.delete(key);
  }

  values(): V[] {
    return [...this.#entries.values()];
  }
}
