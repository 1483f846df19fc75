import type { Random } from './runtime.js';

/** Pauses that double with each failure, up to a limit. */
export class Backoff {
  /** @param jitter the share of a pause that is random, so that instances don't retry together: from 0 to 1 */
  constructor(
    readonly firstMs: number,
    readonly longestMs: number,
    private readonly jitter = 0.5,
  ) {}

  /** @param earlierFailures 0 for the first pause. Without `random`, the pause has its full length. */
  pauseMs(earlierFailures: number, random?: Random): number {
    const fullMs = Math.min(this.longestMs, this.firstMs * 2 ** earlierFailures);
    return random ? fullMs * (1 - this.jitter + this.jitter * random.fraction()) : fullMs;
  }
}

export const RECONNECT_BACKOFF = new Backoff(50, 1000);
