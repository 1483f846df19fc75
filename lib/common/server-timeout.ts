import { withBlock, type Failure } from './failure.js';
import { setImmediate, type Timers } from './runtime.js';

/**
 * A time limit is divided into this many timers, which run one after the other. A blocked event loop delays only the
 * timer that is running, so each block costs at most one of these parts, however long it lasts. With more steps, a login
 * with several round trips outlasts more blocks, but a process that is blocked again and again notices a silent server later.
 */
export const TIMEOUT_STEPS = 8;
/** Each timer is slightly late. That counts as waiting, or else the steps would add up to more than the limit. */
const USUAL_DELAY_MS = 10;

export interface ServerTimeoutOptions {
  /**
   * How many of the longest blocks don't count. Each one delays the move to another server in a busy process, so a single
   * request on an open connection gets few. Default: all.
   */
  readonly ignoredBlocks?: number;
  /** Whether the timer keeps the process alive. Default: true. */
  readonly keepAlive?: boolean;
  /** For a caller that has covered the first step with a timer of its own. */
  readonly waitedMs?: number;
}

/** For a request whose answer needs one read of its socket. */
export const ONE_REQUEST: ServerTimeoutOptions = { ignoredBlocks: 1 };

/**
 * The time limit for an answer of a server. While the event loop is blocked, this process neither reads an answer nor
 * sends the next request of an exchange, so that time doesn't count. The limit passes in steps, and a block uses up only
 * one of them. After the last step, the sockets are read once more, because timers run before that.
 */
export class ServerTimeout {
  #leftMs: number;
  #blockedMs = 0;
  /** The lengths of the blocks that don't count, longest first. */
  #ignored: number[] | undefined;
  /** Undefined after the end. */
  #cancelTimer: (() => void) | undefined;

  constructor(
    private readonly timers: Timers,
    private readonly limitMs: number,
    private readonly onTimeout: () => void,
    private readonly options: ServerTimeoutOptions = {},
  ) {
    const { waitedMs = 0 } = options;
    this.#leftMs = limitMs;
    this.#continueAfter(Math.min(waitedMs, this.#stepMs), Math.max(0, waitedMs - this.#stepMs));
  }

  /** Returns the reason of the timeout, with the time for which the event loop was blocked, if that matters. */
  explain(reason = `no answer within ${this.limitMs} ms`): Failure {
    return withBlock(reason, this.#blockedMs, this.limitMs / 2);
  }

  /** Times out after the sockets have been read, unless that brings the answer. */
  expireAfterReading(): void {
    setImmediate(() => {
      if (!this.#cancelTimer) return;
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
    if (lateMs > USUAL_DELAY_MS) this.#addBlock(lateMs);
    else if (lateMs > 0) this.#leftMs -= lateMs;
    if (this.#leftMs <= 0 && this.#cancelTimer) return this.expireAfterReading();
    const { eventLoop } = this.timers;
    const delayMs = Math.min(this.#stepMs, this.#leftMs);
    const dueAt = (eventLoop?.now() ?? 0) + delayMs;
    const onTimer = (): void => this.#continueAfter(delayMs, eventLoop?.timerFired(dueAt) ?? 0);
    this.#cancelTimer = this.timers.start(onTimer, delayMs, this.options.keepAlive ?? true);
  }

  #addBlock(ms: number): void {
    const { ignoredBlocks = TIMEOUT_STEPS } = this.options;
    this.#blockedMs += ms;
    this.#ignored = [...(this.#ignored ?? []), ms].sort((one, other) => other - one);
    if (this.#ignored.length > ignoredBlocks) this.#leftMs -= this.#ignored.pop()!;
  }
}
