import { LockOptionsError } from '../common/errors.js';
import { toClaim, type FenceOptions, type FencingLock, type ResourceAndToken } from './fence.js';
import { findLibrary } from './libraries/index.js';
import type { MongoTransaction } from './libraries/mongodb.js';
import { noteClaim } from './observed-transactions.js';
import { DIALECTS, tableIn } from './sql-dialects.js';
import type { SqlDialect, SqlTransaction } from './sql-session.js';

/** Returns the SQL that creates the table for `claimFence` and `fencedTransaction`. Run it in a migration. */
export function fencingSchemaSql(dialect: SqlDialect = 'postgres', options?: FenceOptions): string {
  if (Object.hasOwn(DIALECTS, dialect)) return DIALECTS[dialect].createTable(tableIn(options?.schema, dialect));
  throw new LockOptionsError(
    'dialect',
    dialect,
    "give 'postgres', 'mysql', 'mariadb' or 'sqlite'. MongoDB needs no schema.",
  );
}

/**
 * Claims the keys of a lock, or the given resources, in a transaction that the application owns. After that, claims
 * with lower tokens are refused, so an earlier holder can't overwrite the changes. The same token can claim again.
 *
 * ```ts
 * await dataSource.transaction(async (tx) => {
 *   await claimFence(tx, lock);
 *   // read and write
 * });
 * ```
 *
 * Call it at the start of the transaction, before the first read. No other transaction can claim the resource until this
 * one ends. It can't notice that the transaction ends early, so prefer `fencedTransaction`.
 * @throws StaleTokenError if a later holder has claimed the resource. Roll the transaction back.
 * @throws LockOptionsError for invalid arguments, outside of a transaction, and if the table of `fencingSchemaSql()` is missing.
 */
export async function claimFence(
  db: SqlTransaction | MongoTransaction,
  lock: FencingLock | ResourceAndToken | undefined,
  options?: FenceOptions,
): Promise<void> {
  const claim = toClaim(lock, options);
  const library = findLibrary(db);
  const noting = noteClaim(claim, library.unwrap?.(db) ?? db);
  if (noting) await noting;
  await library.claim(db, claim);
}
