import { withBlock } from './event-loop.js';
import { setImmediate, type Timers } from './runtime.js';

/** More steps let an exchange outlast more blocks. With fewer, a busy process notices a silent server sooner. */
export const TIMEOUT_STEPS = 8;
/** Each timer is slightly late. That counts as waiting, or else the steps would add up to more than the limit. */
const USUAL_DELAY_MS = 10;

/**
 * The time limit for an answer of a server. While the event loop is blocked, this process neither reads an answer nor
 * sends the next request of an exchange, so that time doesn't count. The limit passes in steps, and a block uses up only
 * one of them. After the last step, the sockets are read once more, because timers run before that.
 */
export class ServerTimeout {
  #leftMs: number;
  #blockedMs = 0;
  /** Undefined after the end. */
  #cancelTimer: (() => void) | undefined;

  /**
   * @param keepAlive whether the timer keeps the process alive
   * @param waitedMs for a caller that has covered the first step with a timer of its own
   */
  constructor(
    private readonly timers: Timers,
    private readonly limitMs: number,
    private readonly onTimeout: () => void,
    private readonly keepAlive = true,
    waitedMs = 0,
  ) {
    this.#leftMs = limitMs;
    this.#continueAfter(Math.min(waitedMs, this.#stepMs), Math.max(0, waitedMs - this.#stepMs));
  }

  /** Returns the reason of the timeout, with the time for which the event loop was blocked, if that matters. */
  explain(reason = `no answer within ${this.limitMs} ms`): string {
    return withBlock(reason, this.#blockedMs, this.limitMs / 2);
  }

  /** Times out before the last step, if `isSilent` returns true after the sockets have been read. */
  expireIf(isSilent: () => boolean): void {
    setImmediate(() => {
      if (!this.#cancelTimer || !isSilent()) return;
      this.cancel();
      this.onTimeout();
    });
  }

  cancel(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  get #stepMs(): number {
    return Math.ceil(this.limitMs / TIMEOUT_STEPS);
  }

  #continueAfter(stepMs: number, lateMs: number): void {
    this.#leftMs -= stepMs;
    if (lateMs > USUAL_DELAY_MS) this.#blockedMs += lateMs;
    else if (lateMs > 0) this.#leftMs -= lateMs;
    if (this.#leftMs <= 0 && this.#cancelTimer) return this.expireIf(() => true);
    const { eventLoop } = this.timers;
    const delayMs = Math.min(this.#stepMs, this.#leftMs);
    const dueAt = (eventLoop?.now() ?? 0) + delayMs;
    const onTimer = (): void => this.#continueAfter(delayMs, eventLoop?.timerFired(dueAt) ?? 0);
    this.#cancelTimer = this.timers.start(onTimer, delayMs, this.keepAlive);
  }
}
