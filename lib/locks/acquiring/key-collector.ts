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
import { SlowKey } from './slow-key.js';

/**
 * Nobody else can get a reserved key, so the call releases it if the other keys take longer. Together with the
 * requests, this is less than 2 s.
 */
const LONGEST_RESERVATION_MS = 1800;
/** A reserved key is not renewed until the call has all keys. */
const RESERVATIONS_PER_TTL = 2;

/**
 * The order in which the waiting calls of one process get a key:
 * - `reserving`: the call has had the key before, and other keys stay idle until it gets this one again.
 * - `returning`: the call has had the key before, so it doesn't wait behind new calls a second time.
 * - `new`: all other calls.
 */
export const PRIORITIES = ['reserving', 'returning', 'new'] as const;
export type Priority = (typeof PRIORITIES)[number];

/**
 * Makes the attempts of one waiting call. A call for several keys waits for one key at a time, and meanwhile reserves
 * the keys that sort before that one for a short time. If it needed all keys to be free at once, it would hardly ever
 * succeed while other calls keep taking one of them.
 */
export class KeyCollector {
  #reserved: readonly KeyGrant[] = [];
  readonly #released = new Set<string>();
  readonly #longestReservationMs: number;
  readonly #slowKey: SlowKey;
  #releases: Promise<unknown> | undefined;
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
    /** Called when the call has given a key back. */
    private readonly onRelease: (key: string) => void,
  ) {
    this.#longestReservationMs = Math.min(LONGEST_RESERVATION_MS, settings.ttlMs / RESERVATIONS_PER_TTL);
    this.#slowKey = new SlowKey(this.#longestReservationMs);
  }

  priorityAt(key: string): Priority {
    if (!this.#released.has(key)) return 'new';
    return this.#reserved.length > 0 ? 'reserving' : 'returning';
  }

  /** Must be called when the key that the call waits for may have been released. */
  releaseNoticed(): void {
    this.#slowKey.releaseNoticed();
  }

  /** @param call missing for an attempt that joins no queue. */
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
      if (isFailedAttempt(outcome)) this.#onFailure(outcome);
      else this.#reserved = [];
      return outcome;
    });
    return (this.#attempt = attempt);
  }

  /** Resolves when no attempt can bring a lock any more, and all keys are released. */
  async cancel(): Promise<void> {
    this.#isCancelled = true;
    this.#cancelTimer?.();
    await this.#attempt;
    this.#endReservation();
    await this.#releases;
  }

  #onFailure(failure: FailedAttempt): void {
    const { busyKey, grants = [] } = failure;
    this.#slowKey.refused(failure, this.runtime.clock.monotonic());
    const kept = grants.filter(({ key }) => this.#mayReserve(key, busyKey));
    this.#release(grants.filter((grant) => !kept.includes(grant)));
    this.#reserve(kept, busyKey);
  }

  #mayReserve(key: string, busyKey: string): boolean {
    // A reader can join other readers ahead of its queue, and then asks for all its keys again.
    if (this.settings.mode === 'shared') return false;
    // The busy key may be held for long. If every call reserved its free keys for that time, nobody else would get them.
    // So a call gives its keys back once. If it then gets the busy key, a reservation pays off.
    if (!this.#released.has(this.keys[0])) return false;
    // Calls that keep only the keys before the busy one never wait in a circle, also beside sorted nested locks.
    return key < busyKey || this.#slowKey.is(key);
  }

  #reserve(grants: readonly KeyGrant[], busyKey: string): void {
    const { clock, random } = this.runtime;
    if (this.#reserved.length === 0) {
      // Random, so that two calls that each have a key of the other give up at different times.
      this.#reservedUntil = clock.monotonic() + this.#longestReservationMs * (0.5 + random.fraction() / 2);
    }
    this.#reserved = grants;
    if (grants.length === 0 || this.#isCancelled) return;
    const onTimeout = (): void => {
      this.#slowKey.timedOut(busyKey);
      this.#endReservation();
    };
    this.#cancelTimer = startPause(this.runtime, onTimeout, Math.max(0, this.#reservedUntil - clock.monotonic()));
  }

  #endReservation(): void {
    const reserved = this.#reserved;
    this.#reserved = [];
    this.#release(reserved);
  }

  #release(grants: readonly KeyGrant[]): void {
    if (grants.length === 0) return;
    for (const { key } of grants) this.#released.add(key);
    const released = this.acquirer.release(grants, this.settings).then(() => {
      for (const { key } of grants) this.onRelease(key);
    });
    this.#releases = this.#releases?.then(() => released) ?? released;
  }
}
