import { RECONNECT_BACKOFF } from '../../common/backoff.js';
import type { Deadline } from '../../common/deadline.js';
import type { Runtime } from '../../common/runtime.js';

interface Undo {
  readonly send: () => Promise<unknown>;
  readonly end: Deadline;
}

/**
 * Releases the keys that failed attempts may have got. In an outage, every attempt fails. If each repeated its own
 * release, the load would grow for a whole ttl. So one is repeated at a time, and the others follow when it succeeds.
 */
export class UndoQueue {
  #waiting: Undo[] = [];
  #failures = 0;
  /** Set from a failure until a retry has succeeded, or nothing is left. */
  #cancelRetry: (() => void) | undefined;
  #isClosed = false;

  constructor(private readonly runtime: Runtime) {}

  /** Calls `send` until it resolves, or until `end`, when the lock expires. */
  add(send: () => Promise<unknown>, end: Deadline): void {
    if (this.#isClosed) return;
    if (this.#cancelRetry) return void this.#waiting.push({ send, end });
    send().catch(() => {
      this.#waiting.push({ send, end });
      if (!this.#cancelRetry) this.#scheduleRetry();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRetry?.();
  }

  #scheduleRetry(): void {
    if (this.#isClosed) return;
    const { timers, random } = this.runtime;
    this.#cancelRetry = timers.start(() => void this.#retry(), RECONNECT_BACKOFF.pauseMs(this.#failures++, random));
  }

  async #retry(): Promise<void> {
    this.#waiting = this.#waiting.filter(({ end }) => end.remaining > 0);
    const first = this.#waiting.shift();
    try {
      await first?.send();
    } catch {
      // It goes last, because the server may refuse only this key.
      this.#waiting.push(first!);
      return this.#scheduleRetry();
    }
    this.#failures = 0;
    this.#cancelRetry = undefined;
    for (const { send, end } of this.#waiting.splice(0)) this.add(send, end);
  }
}
