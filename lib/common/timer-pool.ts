/** Enough for a request to each node of a quorum. */
const MOST_IDLE = 8;
/** An idle timer stays in the list of Node until it is due. So it must be short, because nothing else removes it. */
export const LONGEST_POOLED_MS = 1000;

interface PooledTimer {
  readonly delayMs: number;
  readonly timeout: NodeJS.Timeout;
  /** Undefined while the timer is idle. */
  use: { readonly callback: () => void } | undefined;
}

/**
 * Uses cancelled timers again. Nearly each request starts a timer and cancels it a moment later, and Node restarts a
 * timer much faster than it creates one. An idle timer keeps neither the process nor its last callback alive.
 */
export class TimerPool {
  readonly #idle: PooledTimer[] = [];

  constructor(
    private readonly create: (callback: () => void, delayMs: number) => NodeJS.Timeout,
    private readonly clear: (timeout: NodeJS.Timeout) => void,
  ) {}

  /** Returns the cancel function. */
  start(callback: () => void, delayMs: number, keepAlive: boolean): () => void {
    const timer = this.#restartIdle(delayMs) ?? this.#createTimer(delayMs);
    const use = (timer.use = { callback });
    if (keepAlive) timer.timeout.ref();
    else timer.timeout.unref();
    return () => {
      if (timer.use === use) this.#cancel(timer);
    };
  }

  #restartIdle(delayMs: number): PooledTimer | undefined {
    const index = this.#idle.findIndex((timer) => timer.delayMs === delayMs);
    if (index < 0) return undefined;
    const timer = this.#takeIdle(index);
    timer.timeout.refresh();
    return timer;
  }

  #takeIdle(index: number): PooledTimer {
    const timer = this.#idle[index]!;
    const last = this.#idle.pop()!;
    if (last !== timer) this.#idle[index] = last;
    return timer;
  }

  #createTimer(delayMs: number): PooledTimer {
    const timer: PooledTimer = { delayMs, timeout: this.create(() => this.#fire(timer), delayMs), use: undefined };
    return timer;
  }

  /** A timer that has fired is never used again, because its callback may change its async context. */
  #fire(timer: PooledTimer): void {
    const { use } = timer;
    timer.use = undefined;
    if (use) use.callback();
    else this.#takeIdle(this.#idle.indexOf(timer));
  }

  #cancel(timer: PooledTimer): void {
    timer.use = undefined;
    if (!isTimerOfNode(timer.timeout)) return this.clear(timer.timeout);
    timer.timeout.unref();
    if (this.#idle.push(timer) > MOST_IDLE) this.clear(this.#idle.shift()!.timeout);
  }
}

/** Fake timers can be installed before this package is loaded. A test would count an idle one, or remove it unnoticed. */
function isTimerOfNode(timeout: NodeJS.Timeout): boolean {
  return '_idleNext' in timeout;
}
