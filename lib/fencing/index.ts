export type { Fence } from './fence.js';
export { claimFence, fencingSchemaSql, type SqlClient } from './claim-fence.js';
export { fencedTransaction, type PooledClient, type SqlPool } from './fenced-transaction.js';
export { fencedGet, fencedSet, type FencedValue, type ScriptingClient } from './fenced-set.js';
