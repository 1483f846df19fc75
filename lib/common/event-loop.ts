/** A busy machine delays timers by less than this. */
export const SHORTEST_BLOCK_MS = 250;
/** For so long after its end, a block counts as the cause of a failure. */
const RECENT_MS = 1000;

/** Learns from late timers that the event loop was blocked. A block may have begun before its timer was due. */
export class EventLoop {
  #blockMs = 0;
  #blockEndedAt = Number.NEGATIVE_INFINITY;

  /** @param now the monotonic clock that the timers follow */
  constructor(readonly now: () => number) {}

  /** The least length of a block that has just ended, or 0. */
  get recentBlockMs(): number {
    return this.now() - this.#blockEndedAt < RECENT_MS ? this.#blockMs : 0;
  }

  /** Returns how late the timer is. */
  timerFired(dueAt: number): number {
    const lateMs = this.now() - dueAt;
    if (lateMs >= Math.max(SHORTEST_BLOCK_MS, this.recentBlockMs)) {
      this.#blockMs = lateMs;
      this.#blockEndedAt = dueAt + lateMs;
    }
    return lateMs;
  }
}
