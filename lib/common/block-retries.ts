import type { Timers } from './runtime.js';

/**
 * Decides whether a step is repeated after its time has run out. That is for limits which `ServerTimeout` doesn't
 * control, such as the timer of a client library or the expiry of a key. They also run while the event loop is blocked,
 * so only another try shows whether the server is to blame.
 */
export class BlockRetries {
  #count = 0;

  /** @param most after so many retries, a process that is blocked again and again reports the failure, too */
  constructor(
    private readonly timers: Timers,
    private readonly most: number,
  ) {}

  /** Call this when the time has run out. Returns whether to try again, and counts that retry. */
  take(): boolean {
    const followsBlock = (this.timers.eventLoop?.recentBlockMs ?? 0) > 0;
    return followsBlock && this.#count++ < this.most;
  }

  /** Call this when the step has succeeded. */
  reset(): void {
    this.#count = 0;
  }
}
