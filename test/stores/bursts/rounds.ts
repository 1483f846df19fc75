import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import type { Timers } from '../../../lib/common/runtime.js';

export const ROUND_MS = 10;
/** A request can wait on its server for a lock whose holder needs the next round. */
const BLOCKED_AFTER_MS = 1000;

/**
 * Timers that count rounds of the network instead of real time. A round ends when the servers have answered. So on a
 * busy machine, no more timeouts, retries and regular checks fall into a burst than on an idle one.
 */
export class Rounds implements Timers {
  readonly #timers = new Set<{ readonly round: number; readonly callback: () => void }>();
  readonly #waitingConnections = new Set<object>();
  #round = 0;
  #isStopped = false;

  start(callback: () => void, delayMs: number): () => void {
    const timer = { round: this.#round + Math.max(1, Math.ceil(delayMs / ROUND_MS)), callback };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.start(resolve, ms));
  }

  requestSent(connection: object): void {
    this.#waitingConnections.add(connection);
  }

  requestEnded(connection: object): void {
    this.#waitingConnections.delete(connection);
  }

  /** Resolves after `stop()`. */
  async run(): Promise<void> {
    while (!this.#isStopped) {
      await sleep(ROUND_MS);
      await this.#untilAnswered();
      this.#round++;
      for (const timer of this.#timers) {
        if (timer.round > this.#round) continue;
        this.#timers.delete(timer);
        timer.callback();
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
  }

  async #untilAnswered(): Promise<void> {
    // Requests and replies that have arrived while this process was busy are read first.
    await setImmediate();
    for (let ms = 0; this.#waitingConnections.size > 0 && ms < BLOCKED_AFTER_MS; ms++) await sleep(1);
    this.#waitingConnections.clear();
  }
}
