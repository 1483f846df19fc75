import { LockOptionsError } from '../../common/errors.js';
import type { Tie } from '../units/tie.js';
import { isWrite, type Access, type Keeper } from './keeper.js';

const OLD_SNAPSHOT =
  'that transaction reads from a snapshot, as under `REPEATABLE READ`, under `SERIALIZABLE` of PostgreSQL, and on MongoDB, so it can miss what the last holder has saved. ' +
  'Take the lock first, and then begin the transaction. Or begin it with `READ COMMITTED`. ' +
  "If the method doesn't depend on what it reads, give it `allowOldSnapshot: true`. See docs/guarded-transactions.md#old-snapshots.";

/**
 * Refuses work that depends on a snapshot which can be older than its lock. That happens at a statement, because nothing
 * shows earlier whether the work will make a claim, or begin a transaction of its own.
 */
export class SnapshotCheck {
  readonly #ties: Map<Keeper, Tie>;
  readonly #readIn = new Set<Keeper>();
  readonly #dependsOn = new Set<Keeper>();
  #refusal: Error | undefined;

  /** @param ties those whose keeper can have read before the lock */
  constructor(
    private readonly key: string,
    ties: readonly Tie[],
  ) {
    this.#ties = new Map(ties.map((tie) => [tie.keeper, tie]));
    for (const { keeper, isCertain } of ties) if (isCertain && !keeper.showsUse) this.#dependsOn.add(keeper);
  }

  /** After a claim, the database reports a snapshot that is too old. */
  claimed(keeper: Keeper): void {
    this.#ties.delete(keeper);
  }

  /** @throws LockOptionsError if that use must not happen */
  used(keeper: Keeper, access: Access): void {
    const tie = this.#ties.get(keeper);
    if (!tie || access === 'none') return;
    if (access === 'read') this.#readIn.add(keeper);
    const writesAfterRead = isWrite(access) && this.#readIn.has(keeper);
    // A method that is a part of the transaction can also return what it has read, for its caller to write.
    if (!writesAfterRead && (!tie.isCertain || access === 'blind write')) return;
    this.#dependsOn.add(keeper);
    this.throwIfRefused();
  }

  /** Also call this after the work, because the work can catch the error, and its library can wrap it. */
  throwIfRefused(): void {
    if (!this.#dependsOn.values().some(({ snapshot }) => snapshot!.hasSnapshot)) return;
    throw (this.#refusal ??= new LockOptionsError('call in a transaction for the key', this.key, OLD_SNAPSHOT));
  }
}
