import type { LockLostError } from '../common/errors.js';
import type { TransferOptions } from './lock.options.js';

/**
 * A lock over one key or several. It is released at the end of an `await using` block, or by `release()`.
 *
 * ```ts
 * await using lock = await locks.acquire('report');
 * ```
 */
export abstract class Lock implements AsyncDisposable {
  /** The first key, in sorted order. */
  abstract readonly key: string;
  /**
   * All keys, sorted and without duplicates. If a template has encoded a value, the key without that encoding follows at
   * the end.
   */
  abstract readonly keys: readonly string[];
  /**
   * Higher than the token of every earlier lock on any of the keys. It has up to 16 digits, so store it in a `bigint`
   * column, not in an `integer` one. After the store has lost its data, tokens rise only if the clocks are correct.
   * @throws LockOptionsError for a lock with `slots` or `mode: 'shared'`, because parallel holders would refuse each
   *   other's writes.
   */
  abstract readonly fencingToken: number;
  /**
   * Aborts with a `LockLostError` when this process learns that the lock is lost, at the latest when the lock expires.
   * It also aborts when the callback of `withLock` or the `@WithLock` method throws, so that its other tasks stop.
   */
  abstract readonly signal: AbortSignal;
  /**
   * Whether this process still holds the lock, as far as it knows. It reads its own clock, and doesn't ask the store.
   * So the key can have a second holder while this is true, for example after the store has lost its data, or after a
   * release by force. docs/safety.md lists the cases. Protect important data with a guarded write.
   */
  abstract readonly held: boolean;
  /** The time until the lock expires unless it is renewed, in ms. 0 after a known loss or a release. */
  abstract readonly remaining: number;

  /** The option `slots`. Undefined for a lock without it. */
  get slots(): number | undefined {
    return undefined;
  }

  /** The option `mode`. */
  get mode(): 'exclusive' | 'shared' {
    return 'exclusive';
  }

  /** Why the lock was lost. Undefined while it is held, and after a normal release. */
  abstract readonly loss: LockLostError | undefined;

  /**
   * Call it between whole steps of the work.
   * @throws LockLostError if `held` is false. For a scheduled run that `catchUp` will repeat, it also throws as soon as a
   *   shutdown has begun, unless an inner lock or a `fencedTransaction` of that run is open.
   */
  abstract assertHeld(): void;

  /**
   * Renews the lock now, for its ttl.
   * @throws LockLostError if the lock is lost; LockUnavailableError if the store didn't answer.
   */
  abstract renew(): Promise<void>;

  /**
   * Saves the completion marker for the `once` name. Later calls are skipped for as long as the store has that marker.
   * Call it before the release. `withLock` and `@WithLock` do it for you.
   * @throws LockLostError if the lock is lost; LockUnavailableError if the store didn't answer. Then the work may run
   *   again. LockOptionsError if the lock was acquired without `once`.
   */
  abstract complete(): Promise<void>;

  /**
   * Ends the lock in this process, and keeps the key locked for another process that continues the work. That process
   * passes the returned ticket to `locks.resume()`. For this process, the lock is released.
   * @returns a ticket, which works once. Treat it as a secret, because every process that has it can resume the lock.
   * @throws LockLostError if the lock is lost; LockUnavailableError if the store didn't answer, and then the lock is not
   *   held any more; LockOptionsError for an invalid option, for a lock on several keys, with `slots` or
   *   `mode: 'shared'`, for the lock of a leader or of an outer call, and for a store that can't transfer locks, such as PostgreSQL.
   */
  abstract transfer(options: TransferOptions): Promise<string>;

  /**
   * Releases the lock. Further calls do nothing. It never rejects, so it can't hide an error of the work under the
   * lock.
   * @returns whether the lock was held until now. False if it had been lost, or if the store didn't answer: then the
   *   key is free after its ttl.
   */
  abstract release(): Promise<boolean>;

  /** Releases the lock at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.release().then(() => undefined);
  }
}
