/**
 * Runs one attempt of this process at a time for each lock. Calls that wait share the refusal of an attempt, so any
 * number of calls for a taken key costs only two requests. PostgreSQL also needs that because it grants a session a lock
 * that it already has.
 */
export class KeyedMutex<T> {
  readonly #running = new Map<string, { readonly kind: unknown; readonly outcome: Promise<T | void> }>();

  constructor(private readonly isRefusal: (outcome: T) => boolean) {}

  /**
   * Runs `attempt`, unless `answerLocally` returns an outcome or the attempt of another call is refused. Only attempts
   * of the same `kind` share a refusal. All share a failure.
   */
  async run(lock: string, kind: unknown, answerLocally: () => T | undefined, attempt: () => Promise<T>): Promise<T> {
    // An attempt that started before this call may have been refused before the key was released.
    for (let startedAfterCall = false; ; startedAfterCall = true) {
      const answer = answerLocally();
      if (answer) return answer;
      const running = this.#running.get(lock);
      if (!running) return this.#start(lock, kind, attempt());
      const outcome = await running.outcome;
      if (outcome && startedAfterCall && running.kind === kind && this.isRefusal(outcome)) return outcome;
    }
  }

  /** Delays attempts at this lock until `promise` has settled. */
  block<R>(lock: string, promise: Promise<R>): Promise<R> {
    void this.#start(lock, undefined, settled(promise));
    return promise;
  }

  isIdle(lock: string): boolean {
    return !this.#running.has(lock);
  }

  async whenIdle(lock: string): Promise<void> {
    const running = this.#running.get(lock);
    if (running) await settled(running.outcome);
  }

  #start<R extends T | void>(lock: string, kind: unknown, promise: Promise<R>): Promise<R> {
    const outcome = promise.finally(() => this.#running.delete(lock));
    this.#running.set(lock, { kind, outcome });
    return outcome;
  }
}

/** Resolves when `promise` has settled, successfully or not. */
export function settled(promise: Promise<unknown>): Promise<void> {
  const ignore = (): void => undefined;
  return promise.then(ignore, ignore);
}
