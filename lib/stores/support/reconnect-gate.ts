import { Backoff } from '../../common/backoff.js';
import { pause, waitAtMost } from '../../common/promises.js';
import type { Runtime } from '../../common/runtime.js';

/** Short, because renewals wait for it. */
const BACKOFF = new Backoff(50, 300);
/** One broken connection is normal, so the next request is not delayed. */
const FAILURES_BEFORE_PAUSE = 2;
/** The part of its time limit for which a request is delayed at most. */
const WAITING_SHARE = 1 / 3;

/**
 * The backoff for a client that opens a connection whenever a request needs one. While connections keep failing, one
 * request tries after a pause. The others wait for it, and share its failure. So the number of connections doesn't
 * depend on the number of calls.
 */
export class ReconnectGate {
  #failures = 0;
  /** On the monotonic clock. */
  #retryAt = 0;
  /** Rejects if the connection has failed again. */
  #probe: Promise<unknown> | undefined;

  constructor(
    private readonly runtime: Runtime,
    private readonly isConnectionError: (error: unknown) => boolean,
  ) {}

  send<T>(request: () => Promise<T>, limitMs: number): Promise<T> {
    if (this.#failures < FAILURES_BEFORE_PAUSE) return this.#track(request);
    const { runtime } = this;
    const mostMs = limitMs * WAITING_SHARE;
    if (this.#probe) {
      return Promise.race([this.#probe, waitAtMost(runtime, mostMs, this.#probe)]).then(() => this.#track(request));
    }
    const pauseMs = Math.max(0, Math.min(mostMs, this.#retryAt - runtime.clock.monotonic()));
    const result = pause(runtime, pauseMs)
      .then(() => this.#track(request))
      .finally(() => (this.#probe = undefined));
    this.#probe = result.catch((error: unknown) => {
      if (this.isConnectionError(error)) throw error;
    });
    this.#probe.catch(() => undefined); // there may be no other request
    return result;
  }

  async #track<T>(request: () => Promise<T>): Promise<T> {
    const before = this.#failures;
    try {
      const result = await request();
      this.#failures = 0;
      return result;
    } catch (error) {
      if (!this.isConnectionError(error)) this.#failures = 0;
      // Requests that fail together count once.
      else if (this.#failures === before) {
        const { clock, random } = this.runtime;
        this.#retryAt = clock.monotonic() + BACKOFF.pauseMs(this.#failures++, random);
      }
      throw error;
    }
  }
}
