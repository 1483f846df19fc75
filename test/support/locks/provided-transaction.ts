import { readTransaction } from '../../../lib/fencing/observed-transactions.js';
import { afterSenders, runInTransaction } from '../../../lib/fencing/transactions/beginning.js';
import type { FakeTransaction } from '../../integration/nest/fake-transaction.js';

/** Runs `work` in `tx` as the wrapper of a database provider does, and then commits or rolls back. */
export function provided<T>(tx: FakeTransaction, work: () => Promise<T>): Promise<T> {
  return afterSenders(async () => {
    let result: T;
    try {
      result = (await runInTransaction(readTransaction(tx), work)) as T;
    } catch (error) {
      await tx.rollBack();
      throw error;
    }
    await tx.commit();
    return result;
  });
}
