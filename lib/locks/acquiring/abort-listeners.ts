export interface Stoppable {
  stop(reason: unknown): void;
}

/** Stops calls when their signal aborts. Adds one listener to each, because Node searches all of them for each new one. */
export class AbortListeners {
  readonly #calls = new Map<AbortSignal, Set<Stoppable>>();

  add(signal: AbortSignal | undefined, call: Stoppable): void {
    if (!signal) return;
    this.#calls.getOrInsertComputed(signal, () => new Set()).add(call);
    signal.addEventListener('abort', this.#onAbort);
  }

  remove(signal: AbortSignal | undefined, call: Stoppable): void {
    const calls = signal && this.#calls.get(signal);
    if (!calls) return;
    calls.delete(call);
    if (calls.size > 0) return;
    this.#calls.delete(signal);
    signal.removeEventListener('abort', this.#onAbort);
  }

  readonly #onAbort = ({ target }: Event): void => {
    const signal = target as AbortSignal;
    for (const call of [...(this.#calls.get(signal) ?? [])]) call.stop(signal.reason);
  };
}
