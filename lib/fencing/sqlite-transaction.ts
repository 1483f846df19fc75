import { AsyncLocalStorage } from 'node:async_hooks';
import { LockOptionsError } from '../common/errors.js';
import { claimFence } from './claim-fence.js';
import type { Fence } from './fence.js';
import type { SqliteDatabase } from './sql-session.js';

/** A database is one connection, so its transactions must run one after another. */
const lastTransactions = new WeakMap<SqliteDatabase, Promise<unknown>>();
const enclosing = new AsyncLocalStorage<{ readonly db: SqliteDatabase; isOpen: boolean }>();

export function sqliteTransaction(
  db: SqliteDatabase,
  fence: Fence,
  work: (tx: SqliteDatabase) => unknown,
): Promise<unknown> {
  const outer = enclosing.getStore();
  if (outer?.db === db && outer.isOpen) {
    throw new LockOptionsError(
      'pool',
      'in a transaction',
      "SQLite can't nest transactions. Call `claimFence` instead.",
    );
  }
  const result = Promise.resolve(lastTransactions.get(db)).then(() => run(db, fence, work));
  lastTransactions.set(
    db,
    result.catch(() => undefined),
  );
  return result;
}

async function run(db: SqliteDatabase, fence: Fence, work: (tx: SqliteDatabase) => unknown): Promise<unknown> {
  const transaction = { db, isOpen: true };
  db.exec('BEGIN IMMEDIATE');
  try {
    await claimFence(db, fence);
    const result = await enclosing.run(transaction, work, db);
    db.exec('COMMIT');
    return result;
  } catch (error) {
    try {
      db.exec('ROLLBACK');
    } catch {
      // After some errors, SQLite has already rolled back.
    }
    throw error;
  } finally {
    transaction.isOpen = false;
  }
}
