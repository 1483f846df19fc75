import { startPause, type Runtime } from '../../common/runtime.js';
import {
  isFailedAttempt,
  type Acquirer,
  type KeyGrant,
  type Keys,
  type FailedAttempt,
  type WaitingCall,
} from './acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';

/**
 * Nobody else can get a reserved key, so the call releases it if the other keys take longer. Together with the
 * requests, this is less than 2 s.
 */
const LONGEST_RESERVATION_MS = 1800;
/** A reserved key is not renewed until the call has all keys. */
const RESERVATIONS_PER_TTL = 2;

/**
 * Makes the attempts of one waiting call. A call for several keys waits for one key at a time. When it gets that key,
 * it reserves it for a short time while it waits for the next one. If it requested all keys at once, it would hardly
 * ever succeed while other calls keep taking one of them.
 */
export class KeyCollector {
  #reserved: readonly KeyGrant[] = [];
  readonly #released = new Set<string>();
  #isFirstKeyBusy = false;
  /** On the monotonic clock. */
  #reservedUntil = 0;
  #cancelTimer: (() => void) | undefined;
  #attempt: Promise<unknown> | undefined;
  #isCancelled = false;

  constructor(
    readonly keys: Keys,
    private readonly settings: LockSettings,
    private readonly acquirer: Acquirer,
    private readonly runtime: Runtime,
    /** Called when a reserved key was released. */
    private readonly onRelease: (key: string) => void,
  ) {}

  /** Whether the call has had this key and released it again. Then it doesn't wait behind other calls a second time. */
  hadKey(key: string): boolean {
    return this.#released.has(key);
  }

  /** @param call missing for an attempt that joins no queue. Only for a single key. */
  attempt(call?: WaitingCall): Promise<HeldLock | FailedAttempt> {
    if (this.keys.length === 1) {
      const attempt = this.acquirer.attempt(this.keys, this.settings, call);
      this.#attempt = attempt;
      return attempt;
    }
    // The attempt may need the reserved keys, so none is released before it has ended.
    this.#cancelTimer?.();
    const collected = { reserved: this.#reserved, isFirstKeyBusy: this.#isFirstKeyBusy };
    this.#isFirstKeyBusy = true;
    const attempt = this.acquirer.attempt(this.keys, this.settings, call, collected).then((outcome) => {
      this.#attempt = undefined;
      this.#reserve((isFailedAttempt(outcome) && outcome.reserved) || []);
      return outcome;
    });
    return (this.#attempt = attempt);
  }

  /** Resolves when no attempt can bring a lock any more, and all reserved keys are released. */
  async cancel(): Promise<void> {
    this.#isCancelled = true;
    this.#cancelTimer?.();
    await this.#attempt;
    await this.#releaseReserved();
  }

  #reserve(reserved: readonly KeyGrant[]): void {
    const { clock, random } = this.runtime;
    if (this.#reserved.length === 0) {
      const longestMs = Math.min(LONGEST_RESERVATION_MS, this.settings.ttlMs / RESERVATIONS_PER_TTL);
      // Random, so that two calls that each have a key of the other give up at different times.
      this.#reservedUntil = clock.monotonic() + longestMs * (0.5 + random.fraction() / 2);
    }
    this.#reserved = reserved;
    if (reserved.length === 0 || this.#isCancelled) return;
    // The busy key may be held for long. If every call reserved the free key for that time, nobody else would get it.
    // Once the call has got a busy key, a reservation pays off.
    if (this.#released.size === 0) return void this.#releaseReserved();
    const leftMs = Math.max(0, this.#reservedUntil - clock.monotonic());
    this.#cancelTimer = startPause(this.runtime, () => void this.#releaseReserved(), leftMs);
  }

  async #releaseReserved(): Promise<void> {
    const reserved = this.#reserved;
    if (reserved.length === 0) return;
    this.#reserved = [];
    for (const { key } of reserved) this.#released.add(key);
    await this.acquirer.release(reserved);
    for (const { key } of reserved) this.onRelease(key);
  }
}
