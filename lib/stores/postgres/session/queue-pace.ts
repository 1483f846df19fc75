/** More than half of them must be long, so that a few pauses of the process or the server don't count. */
const SAMPLES = 7;

/** Measures how fast a queue advances, from the moment it fills until it is empty again. */
export class QueuePace {
  /** How long the latest queries waited at the front of the queue, in ms. */
  readonly #samples: number[] = [];
  #advancedAt = 0;
  /** The median of the samples. 0 while there are too few. */
  msPerQuery = 0;

  /** Call this when the first query leaves the queue. Times are on the monotonic clock. */
  advanced(queuedAt: number, now: number, isEmptyNow: boolean): void {
    const samples = this.#samples;
    samples.push(now - Math.max(queuedAt, this.#advancedAt));
    if (isEmptyNow) samples.length = 0;
    else if (samples.length > SAMPLES) samples.shift();
    this.#advancedAt = now;
    this.msPerQuery = samples.toSorted((one, other) => other - one)[Math.floor(SAMPLES / 2)] ?? 0;
  }
}
