import { EventLoop } from '../common/event-loop.js';
import { setImmediate, type Clock, type Random, type Runtime, type Timers } from '../common/runtime.js';

interface ManualTimer {
  readonly dueAt: number;
  readonly callback: () => void;
}

let runtimes = 0;

const settle = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

/**
 * A clock with timers that only the test advances. Pass the same one to the store and to the manager:
 *
 * ```ts
 * const runtime = new ManualRuntime();
 * const locks = new LockManager(new MemoryStore(runtime), {}, runtime);
 * const lock = await locks.acquire('a', { ttl: '30s', autoRenew: false });
 * await runtime.advance(30_000);
 * lock.held;                                                       // false
 * ```
 */
export class ManualRuntime implements Runtime {
  readonly clock: Clock = { monotonic: () => this.#monotonic, wall: () => this.#wall };
  readonly timers: Timers = {
    start: (callback, delayMs) => this.#start(callback, delayMs),
    eventLoop: new EventLoop(() => this.#monotonic),
  };
  readonly random: Random;
  readonly #timers = new Set<ManualTimer>();
  #monotonic = 0;
  #wall: number;

  /**
   * @param startAt the first time of the wall clock, in ms if it is a number. Default: the present time
   * @param seed the same seed returns the same random numbers
   */
  constructor(startAt: Date | number = Date.now(), seed = 1) {
    this.#wall = Number(startAt);
    // Ids must differ between runtimes with the same seed, because a test can simulate two machines with two runtimes.
    const name = `manual-${++runtimes}`;
    let ids = 0;
    this.random = { fraction: fractions(seed), id: () => `${name}-${++ids}` };
  }

  /** @internal */
  get pendingTimers(): number {
    return this.#timers.size;
  }

  /**
   * Advances both clocks by `ms` and runs the timers that are due. Promises and I/O callbacks settle before each timer,
   * and also with 0.
   */
  async advance(ms: number): Promise<void> {
    const end = this.#monotonic + ms;
    await settle();
    for (let timer = this.#next(end); timer; timer = this.#next(end)) {
      this.#timers.delete(timer);
      this.#pass(timer.dueAt - this.#monotonic);
      timer.callback();
      await settle();
    }
    this.#pass(end - this.#monotonic);
  }

  /** Simulates a blocked or stopped process: both clocks advance by `ms`, but timers run with the next `advance()`. */
  pause(ms: number): void {
    this.#pass(ms);
  }

  /**
   * Sets the wall clock forward by `ms`, as after a suspended machine, or back with a negative number.
   * @internal
   */
  skewWall(ms: number): void {
    this.#wall += ms;
  }

  #pass(ms: number): void {
    if (ms <= 0) return; // an overdue timer must not set the clock back
    this.#monotonic += ms;
    this.#wall += ms;
  }

  #start(callback: () => void, delayMs: number): () => void {
    const timer = { dueAt: this.#monotonic + Math.max(1, delayMs), callback }; // at least 1 ms, like setTimeout
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  #next(end: number): ManualTimer | undefined {
    let next: ManualTimer | undefined;
    for (const timer of this.#timers) {
      if (timer.dueAt <= end && (!next || timer.dueAt < next.dueAt)) next = timer;
    }
    return next;
  }
}

/** Returns a generator of pseudorandom numbers, uniform in [0, 1): a Weyl sequence with a hash. */
function fractions(seed: number): () => number {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x9e3779b9) >>> 0;
    let bits = Math.imul(state ^ (state >>> 16), 0x21f0aaad);
    bits = Math.imul(bits ^ (bits >>> 15), 0x735a2d97);
    return ((bits ^ (bits >>> 15)) >>> 0) / 2 ** 32;
  };
}
