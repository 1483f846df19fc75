import type { LossReason } from '../../common/errors.js';
import { allTrue } from '../../common/promises.js';
import type { LockStore, RenewalRequest, SharedLocks } from '../../stores/lock-store.js';
import { answerRenewal } from '../../stores/support/answer-renewal.js';

/** What the store needs to know about a held lock. */
export interface StoredLock extends Pick<RenewalRequest, 'key' | 'owner' | 'hasEnded'> {
  readonly keys: readonly [string, ...string[]];
  /** The owner of each key, if several attempts acquired them. */
  readonly owners: readonly string[] | undefined;
  readonly ttlMs: number;
  readonly mode: 'exclusive' | 'shared';
}

export function ownerOf({ keys, owner, owners }: StoredLock, key: string): string {
  return owners?.[keys.indexOf(key)] ?? owner;
}

/** Takes the answers to the renewals of a held lock. */
export type LockRenewal = RenewalRequest & { readonly lock: StoredLock };

/** Returns the methods for locks with this `mode`. The lock manager has checked that the store supports it. */
export function methodsFor(store: LockStore, { mode }: Pick<StoredLock, 'mode'>): LockStore | SharedLocks {
  return mode === 'shared' ? store.shared! : store;
}

/** What a held lock needs from its store. */
export type LockClient = Pick<StoreClient, 'onLoss' | 'sessionRemainingMs' | 'renew' | 'renewAlone' | 'release'>;

/** The part of `Turns` that connects a release with the next call of this process. */
interface ReleasingTurns extends Pick<LockStore, 'release'> {
  letNextJoin(key: string): void;
}

/** Sends requests for held locks to the store. A lock over several keys needs one request for each key. */
export class StoreClient {
  /** While a batch is collected: its renewals, by ttl. */
  #batch: Map<number, LockRenewal[]> | undefined;

  constructor(
    private readonly store: LockStore,
    private readonly turns?: ReleasingTurns,
  ) {}

  /** Calls `onLost` when the store itself notices that the lock is lost. Undefined if the store can't notice. */
  get onLoss(): ((lock: StoredLock, onLost: (reason?: LossReason) => void) => () => void) | undefined {
    return this.store.onLoss ? this.#watchLoss : undefined;
  }

  /** How long the locks last without an answer of the store, in ms, if that does not depend on their ttl. */
  get sessionRemainingMs(): number {
    return this.store.sessionRemainingMs?.() ?? Number.POSITIVE_INFINITY;
  }

  /** Runs `send`, and sends all renewals that it requests together, if the store supports that. */
  batch(send: () => void): void {
    if (this.store.batch) this.store.batch(() => this.#collect(send));
    else this.#collect(send);
  }

  /** The store answers by calling `renewalAnswered` or `renewalFailed` of the renewal. */
  renew(renewal: LockRenewal): void {
    const { keys, ttlMs, mode } = renewal.lock;
    if (!this.#batch || !this.store.renewMany || keys.length > 1 || mode === 'shared')
      return this.#renewSingle(renewal);
    this.#batch.getOrInsertComputed(ttlMs, () => []).push(renewal);
  }

  /** Renews outside of any batch. Returns whether all keys were still held by this lock. */
  renewAlone(lock: StoredLock): Promise<boolean> {
    const methods = methodsFor(this.store, lock);
    return forEachKey(lock, (key, owner) => methods.renew(key, owner, lock.ttlMs));
  }

  /** @returns whether all keys were still held by this lock */
  release(lock: StoredLock, keepForMs: number): Promise<boolean> {
    const keepFor = keepForMs > 0 ? Math.ceil(keepForMs) : undefined;
    const isPlain = keepFor === undefined && lock.mode === 'exclusive' && lock.keys.length === 1;
    if (!isPlain) for (const key of lock.keys) this.turns?.letNextJoin(key);
    const methods = isPlain && this.turns ? this.turns : methodsFor(this.store, lock);
    return forEachKey(lock, (key, owner) => methods.release(key, owner, keepFor));
  }

  #collect(send: () => void): void {
    const batch = (this.#batch = new Map<number, LockRenewal[]>());
    try {
      send();
    } finally {
      this.#batch = undefined;
      for (const [ttlMs, renewals] of batch) {
        if (renewals.length === 1) this.#renewSingle(renewals[0]!);
        else this.store.renewMany?.(renewals, ttlMs);
      }
    }
  }

  #renewSingle(renewal: LockRenewal): void {
    answerRenewal(renewal, this.renewAlone(renewal.lock));
  }

  readonly #watchLoss = (lock: StoredLock, onLost: (reason?: LossReason) => void): (() => void) => {
    const { keys, owner, owners } = lock;
    const methods = methodsFor(this.store, lock);
    if (keys.length === 1) return methods.onLoss?.(keys[0], owner, onLost) ?? (() => undefined);
    const stops = keys.map((key, index) => methods.onLoss?.(key, owners?.[index] ?? owner, onLost));
    return () => stops.forEach((stop) => stop?.());
  };
}

/** @returns whether `send` returned true for every key */
function forEachKey(
  { keys, owner, owners }: StoredLock,
  send: (key: string, owner: string) => Promise<boolean>,
): Promise<boolean> {
  try {
    if (keys.length === 1) return send(keys[0], owner);
    return allTrue(keys.map((key, index) => send(key, owners?.[index] ?? owner)));
  } catch (error) {
    // A custom store may throw instead of returning a rejected promise.
    return Promise.reject(error as Error);
  }
}
