import { LockOptionsError } from '../../common/errors.js';
import type { Keeper, Snapshot } from './keeper.js';

const OLD_SNAPSHOT =
  'that transaction reads from a snapshot, as under `REPEATABLE READ` and on MongoDB, so it can miss what the last holder has saved. ' +
  'Take the lock first, and then begin the transaction. Or begin it with `READ COMMITTED`. ' +
  "If the method doesn't depend on what it reads, give it `allowOldSnapshot: true`. See docs/guarded-transactions.md#old-snapshots.";

/**
 * Refuses work that uses a keeper whose snapshot can be older than its lock. That happens at the first use, because
 * nothing shows earlier whether the work will make a claim, or begin a transaction of its own.
 */
export class SnapshotCheck {
  readonly #used = new Set<Snapshot>();
  #refusal: Error | undefined;

  constructor(
    private readonly key: string,
    private readonly snapshots: Map<Keeper, Snapshot>,
  ) {
    for (const snapshot of snapshots.values()) if (!snapshot.showsUse) this.#used.add(snapshot);
  }

  /** After a claim, the database reports a snapshot that is too old. */
  claimed(keeper: Keeper): void {
    this.snapshots.delete(keeper);
  }

  /** @throws LockOptionsError if that use must not happen */
  used(keeper: Keeper): void {
    const snapshot = this.snapshots.get(keeper);
    if (!snapshot) return;
    this.#used.add(snapshot);
    this.throwIfRefused();
  }

  /** Also call this after the work, because the work can catch the error, and its library can wrap it. */
  throwIfRefused(): void {
    if (!this.#used.values().some(({ hasSnapshot }) => hasSnapshot)) return;
    throw (this.#refusal ??= new LockOptionsError('call in a transaction for the key', this.key, OLD_SNAPSHOT));
  }
}
