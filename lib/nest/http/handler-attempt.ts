/**
 * One subscription of the interceptors to a route handler, and what they do with its result. A *level* is a position
 * in the chain: 0 is the outermost interceptor, and the handler has the last one.
 */
export class HandlerAttempt {
  /** The outermost level that has got the result, or a value that is made from it. */
  #reachedLevel = Number.POSITIVE_INFINITY;
  /** The levels whose caller has stopped waiting for them. */
  readonly #abandonedLevels = new Set<number>();
  #hasFailed = false;
  #hasTimedOut = false;
  #onResult: (() => void) | undefined;

  constructor(private readonly handlerLevel: number) {}

  /** Whether an interceptor has got the result, or still waits for it. */
  get isAwaited(): boolean {
    return this.#reachedLevel < this.handlerLevel || !this.#abandonedLevels.has(this.handlerLevel);
  }

  /** Whether an interceptor has failed after it had got the result. */
  get hasFailed(): boolean {
    return this.#hasFailed;
  }

  /** Whether an interceptor has begun another attempt because it had given up on this one, which may have succeeded. */
  get hasTimedOut(): boolean {
    return this.#hasTimedOut;
  }

  /** Calls `listener` when the handler passes on its first value. Only the first listener counts. */
  onResult(listener: () => void): void {
    this.#onResult ??= listener;
  }

  levelSubscribed(level: number): void {
    this.#hasTimedOut ||= this.#abandonedLevels.has(level);
  }

  levelAnswered(level: number): void {
    if (level === this.handlerLevel && this.#reachedLevel > level) this.#onResult?.();
    if (level === this.handlerLevel || level >= this.#reachedLevel) {
      this.#reachedLevel = Math.min(this.#reachedLevel, level - 1);
    }
  }

  levelFailed(level: number): void {
    if (level >= this.#reachedLevel) this.#hasFailed = true;
  }

  levelAbandoned(level: number): void {
    this.#abandonedLevels.add(level);
  }
}
