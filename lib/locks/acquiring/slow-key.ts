import type { FailedAttempt } from './acquirer.js';

/**
 * Finds the key of a list that others hold for longer than a reservation lasts. The call must keep that key while it
 * waits for the others, whatever their order, or it would never have them all.
 *
 * One timeout of a reservation is no proof, because a crowd of short calls causes it too. If these kept keys out of
 * order, they would wait in a circle, and cause further timeouts.
 */
export class SlowKey {
  #slowKey: string | undefined;
  #hasTimedOut = false;
  #holder: { readonly key: string; readonly owner: string | undefined; readonly since: number } | undefined;

  constructor(private readonly longestReservationMs: number) {}

  is(key: string): boolean {
    return key === this.#slowKey;
  }

  /** From the second timeout on, the key that the call waits for counts as slow. Several keys can share the blame. */
  timedOut(busyKey: string): void {
    this.#slowKey = this.#hasTimedOut ? busyKey : undefined;
    this.#hasTimedOut = true;
  }

  /** PostgreSQL names no owner in a refusal, so only its notifications show that a key has another holder. */
  releaseNoticed(): void {
    this.#holder = undefined;
  }

  /** A holder that outlasts each possible reservation is proof enough. Reserving other keys would only block them. */
  refused({ busyKey: key, owner }: FailedAttempt, now: number): void {
    const holder = this.#holder;
    if (holder?.key !== key || holder.owner !== owner) this.#holder = { key, owner, since: now };
    else if (now - holder.since > this.longestReservationMs) this.#slowKey = key;
  }
}
