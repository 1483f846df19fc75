import { runInBackground, type Clock, type Timers } from './runtime.js';

export interface DeadlineTimerOptions {
  /** Whether the timer keeps the process alive. Default false. */
  readonly keepAlive?: boolean;
  /** The delay for a deadline that is nearer, or has passed. Default 0. */
  readonly shortestDelayMs?: number;
  /** The delay for a deadline that is further away. Default: no limit. */
  readonly longestDelayMs?: number;
}

/**
 * One timer for many deadlines. It fires once, at the earliest of them, and forgets the others. So `onDue` must find
 * out what is due, and schedule the next deadline.
 */
export class DeadlineTimer {
  #firesAt = Number.POSITIVE_INFINITY;
  /** Later than `#firesAt` if that deadline had passed when it was scheduled. */
  #expectedAt = Number.POSITIVE_INFINITY;
  #cancelTimer: (() => void) | undefined = undefined;

  constructor(
    private readonly runtime: { readonly clock: Pick<Clock, 'monotonic'>; readonly timers: Timers },
    private readonly onDue: () => void,
    private readonly options: DeadlineTimerOptions = {},
  ) {}

  /** The least time for which the event loop has been blocked until now, or was blocked a moment ago. */
  get blockedMs(): number {
    const { clock, timers } = this.runtime;
    const overdueMs = this.#cancelTimer ? clock.monotonic() - this.#expectedAt : 0;
    return Math.max(overdueMs, timers.eventLoop?.recentBlockMs ?? 0);
  }

  /** Makes the timer fire at `dueAt` on the monotonic clock, unless it fires earlier. Infinity means never. */
  schedule(dueAt: number): void {
    if (dueAt >= this.#firesAt) return;
    this.cancel();
    const { keepAlive = false, shortestDelayMs = 0, longestDelayMs = Number.POSITIVE_INFINITY } = this.options;
    const now = this.runtime.clock.monotonic();
    const delayMs = Math.min(Math.max(shortestDelayMs, Math.ceil(dueAt - now)), longestDelayMs);
    this.#firesAt = Math.min(dueAt, now + longestDelayMs);
    this.#expectedAt = now + delayMs;
    this.#cancelTimer = this.runtime.timers.start(this.#fire, delayMs, keepAlive);
  }

  /** Fires now if a blocked event loop has made the timer late. */
  fireIfDue(): void {
    if (this.#firesAt <= this.runtime.clock.monotonic()) runInBackground(this.#fire);
  }

  /** Forgets all deadlines. */
  cancel(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    this.#firesAt = Number.POSITIVE_INFINITY;
  }

  readonly #fire = (): void => {
    this.runtime.timers.eventLoop?.timerFired(this.#expectedAt);
    this.cancel();
    this.onDue();
  };
}
