export type { Fence, FenceOptions, FencingLock, ResourceAndToken } from './fence.js';
export { claimFence, fencingSchemaSql } from './claim-fence.js';
export {
  fencedTransaction,
  type FencedTransactionOptions,
  type TransactionalDatabase,
  type TransactionOf,
} from './fenced-transaction.js';
export {
  fencedGet,
  fencedSet,
  type FencedValue,
  type NodeRedisScriptingClient,
  type ScriptingClient,
} from './fenced-set.js';
export { fencedFindOne, fencedUpdateOne, type DocumentCollection } from './fenced-document.js';
export type { MongoTransaction } from './libraries/mongodb.js';
export type { SqlClient, SqlDialect, SqliteDatabase, SqlTransaction } from './sql-session.js';
export type { MysqlConnection, MysqlPool } from './libraries/mysql2.js';
export type { PooledClient, SqlPool } from './libraries/pg.js';
