export type { FenceOptions, FencingLock, ResourceAndToken } from './fence.js';
export { claimFence, fencingSchemaSql } from './claim-fence.js';
export {
  fencedTransaction,
  type FencedTransactionOptions,
  type TransactionalDatabase,
  type TransactionOf,
} from './fenced-transaction.js';
export { fencedGet, fencedSet, type FencedValue } from './fenced-set.js';
export { fencedFindOne, fencedUpdateOne } from './fenced-document.js';
export type { SqlDialect } from './sql-session.js';
