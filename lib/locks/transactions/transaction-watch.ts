/** A transaction of any database library. */
export interface ObservedTransaction {
  /** `unknown` if its library doesn't say it, or uses the same object for later transactions. */
  state(): 'open' | 'ended' | 'unknown';
  /** Returns the same watch for all objects that lead to this transaction. Missing if nothing shows its end. */
  readonly watch?: (() => Promise<TransactionWatch | undefined> | TransactionWatch | undefined) | undefined;
}

/** Work that has ended in a transaction. */
export interface UncommittedWork {
  /** Whether the transaction, or a savepoint around the work, was rolled back. */
  readonly isUndone: boolean;
}

/** What happens to one transaction of the application, from the first locked call in it until its end. */
export class TransactionWatch {
  #state: 'open' | 'committed' | 'rolled-back' = 'open';
  #writes = 0;
  readonly #work: { isUndone: boolean }[] = [];
  /** Each has the amount of work before it. */
  readonly #savepoints: { readonly name: unknown; readonly position: number }[] = [];
  readonly #listeners: (() => unknown)[] = [];
  #settled: Promise<unknown> | undefined;

  get isOpen(): boolean {
    return this.#state === 'open';
  }

  get hasCommitted(): boolean {
    return this.#state === 'committed';
  }

  /** The number of statements that may have changed data. It stays 0 if the library doesn't show its statements. */
  get writes(): number {
    return this.#writes;
  }

  /** Whether any work waits for the commit to save its marker. */
  get hasWork(): boolean {
    return this.#work.length > 0;
  }

  /** Resolves when the listeners have reacted to the end. Undefined before the end. */
  get settled(): Promise<unknown> | undefined {
    return this.#settled;
  }

  /** The transaction must be open. */
  onEnd(listener: () => unknown): void {
    this.#listeners.push(listener);
  }

  workEnded(): UncommittedWork {
    const work = { isUndone: this.#state === 'rolled-back' };
    this.#work.push(work);
    return work;
  }

  written(): void {
    this.#writes++;
  }

  savepointSet(name: unknown): void {
    this.#savepoints.push({ name, position: this.#work.length });
  }

  savepointReleased(name: unknown): void {
    this.#savepoints.length = Math.max(0, this.#indexOf(name));
  }

  /** An unknown savepoint is older than this watch, and so than all of its work. */
  rolledBackTo(name: unknown): void {
    const index = this.#indexOf(name);
    this.#undoFrom(this.#savepoints[index]?.position ?? 0);
    this.#savepoints.length = index + 1;
  }

  /** Only the first call counts. Resolves when the markers are saved and the keys are free. Never rejects. */
  end(hasCommitted: boolean): Promise<unknown> {
    if (!this.isOpen) return Promise.resolve(this.#settled);
    this.#state = hasCommitted ? 'committed' : 'rolled-back';
    if (!hasCommitted) this.#undoFrom(0);
    return (this.#settled = Promise.allSettled(this.#listeners.splice(0).map(async (listener) => listener())));
  }

  #indexOf(name: unknown): number {
    return this.#savepoints.map((savepoint) => savepoint.name).lastIndexOf(name);
  }

  #undoFrom(position: number): void {
    for (const work of this.#work.splice(position)) work.isUndone = true;
  }
}
