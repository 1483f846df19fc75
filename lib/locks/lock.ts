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
  /** All keys, sorted and without duplicates. */
  abstract readonly keys: readonly string[];
  /**
   * Higher than the token of every earlier lock on any of the keys. It has up to 16 digits, so store it in a `bigint`
   * column, not in an `integer` one.
   * @throws LockOptionsError for a lock with `slots` or `mode: 'shared'`, because parallel holders would refuse each
   *   other's writes.
   */
  abstract readonly fencingToken: number;
  /**
   * Aborts with a `LockLostError` when the lock is lost, at the latest when its lease expires.
   * It also aborts when the callback of `withLock` or the `@WithLock` method throws, so that its other tasks stop.
   */
  abstract readonly signal: AbortSignal;
  /** Whether the lease is still valid by the clock of this process. While it is, nobody else can get the lock. */
  abstract readonly held: boolean;
  /** How long the lease is still valid, in ms. 0 after a loss or release. */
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

  /** @throws LockLostError if the lock is not held any more. */
  abstract assertHeld(): void;

  /**
   * Renews the lease now, for the ttl of the lock.
   * @throws LockLostError if the lock is lost; LockUnavailableError if the store didn't answer.
   */
  abstract renew(): Promise<void>;

  /**
   * Remembers that the work named by the option `once` is done, so that it doesn't run again. Call it before the
   * release. `withLock` and `@WithLock` do it for you.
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
