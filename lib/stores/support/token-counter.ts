import type { Clock } from '../../common/runtime.js';
import { isFromFuture, timeOfToken } from '../../common/token-time.js';
import { tokenAfter } from '../lock-store.js';

/**
 * Gives out the tokens of a store in memory. One counter serves all keys, so that free keys need no memory. It follows
 * the clock in µs, to rise across restarts. Recent keys also have their own last token. So the counter can return to
 * the present after a clock was ahead, and only the keys of that time stay in the future.
 */
export class TokenCounter {
  #counter = 0;
  /** The highest token that was forgotten. */
  #floor = 0;
  #recent = new Map<string, number>();
  #older = new Map<string, number>();

  constructor(private readonly clock: Pick<Clock, 'wall'>) {}

  next(key: string): number {
    const wallMs = this.clock.wall();
    this.#counter = tokenAfter(this.#isFromFuture(this.#counter, wallMs) ? this.#floor : this.#counter, wallMs);
    const token = Math.max(this.#counter, this.#lastTokenOf(key) + 1);
    this.#recent.set(key, token);
    return token;
  }

  raise(key: string, token: number): void {
    this.#recent.set(key, Math.max(this.#lastTokenOf(key), token));
    if (!this.#isFromFuture(token, this.clock.wall())) this.#counter = Math.max(this.#counter, token);
  }

  /** Forgets the keys that had no token since the last call, unless their token lies in the future. */
  sweep(): void {
    const wallMs = this.clock.wall();
    let floor = this.#floor;
    for (const [key, token] of this.#older) {
      if (this.#recent.has(key)) continue;
      if (this.#isFromFuture(token, wallMs)) this.#recent.set(key, token);
      else floor = Math.max(floor, token);
    }
    this.#floor = floor;
    this.#counter = Math.max(this.#counter, floor);
    this.#older = this.#recent;
    this.#recent = new Map();
  }

  #lastTokenOf(key: string): number {
    return this.#recent.get(key) ?? this.#older.get(key) ?? 0;
  }

  #isFromFuture(token: number, wallMs: number): boolean {
    return isFromFuture(token, Math.max(wallMs, timeOfToken(this.#floor)));
  }
}
