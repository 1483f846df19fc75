import { LockOptionsError, StaleTokenError } from '../common/errors.js';
import { checkToken, toResources, type Fence } from './fence.js';

/** A PostgreSQL client of pg, PGlite or TypeORM, or an adapter for another library (see docs/guarded-writes.md). */
export interface SqlClient {
  query(sql: string, params: any[]): PromiseLike<unknown>;
}

const TABLE = 'fencing_tokens';

/**
 * Returns no row if the token is outdated. Locks the row of the resource until the end of the transaction, even then.
 * Each parameter appears once and in order, so that an adapter can replace `$1` and `$2` by `?`. The statement starts
 * with `INSERT`, because TypeORM returns the rows of other statements in another format.
 */
const CLAIM = `INSERT INTO ${TABLE} AS latest (resource, token) VALUES ($1, $2)
ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE latest.token <= excluded.token
RETURNING token`;

/** Returns the SQL that creates the table for `claimFence` and `fencedTransaction`. Run it in a migration. */
export function fencingSchemaSql(): string {
  return `CREATE TABLE IF NOT EXISTS ${TABLE} (resource text PRIMARY KEY, token bigint NOT NULL);`;
}

/**
 * Claims a resource for the holder of a lock. After that, claims with lower tokens are refused, so an earlier holder
 * can't overwrite the changes. The same token can claim the resource again.
 *
 * ```ts
 * await dataSource.transaction(async (tx) => {
 *   await claimFence(tx, { resource: `invoice:${id}`, token });
 *   // read and write
 * });
 * ```
 *
 * Call it at the start of a transaction, before the first read. No other transaction can claim the resource until this
 * one ends. Outside of a transaction, it doesn't protect the statements that follow.
 * @throws StaleTokenError if a later holder has claimed the resource. Roll the transaction back.
 * @throws LockOptionsError for invalid arguments, and if the table of `fencingSchemaSql()` is missing.
 */
export async function claimFence(db: SqlClient, { resource, token }: Fence): Promise<void> {
  checkClient(db);
  const resources = toResources(resource);
  checkToken(token);
  for (const name of resources) {
    const rows = await runClaim(db, name, token);
    if (rows.length === 0) throw new StaleTokenError(name, token);
    if (rows.length > 1 || !hasToken(rows[0], token)) throw unknownResult(rows);
  }
}

function checkClient(db: SqlClient): void {
  if (typeof (db as SqlClient | undefined)?.query === 'function') return;
  const remedy =
    'give an object with `query(sql, params)`: a client of pg, PGlite or TypeORM, or an adapter (see docs/guarded-writes.md).';
  throw new LockOptionsError('db', db, remedy);
}

async function runClaim(db: SqlClient, name: string, token: number): Promise<readonly unknown[]> {
  let result: unknown;
  try {
    result = await db.query(CLAIM, [name, token]);
  } catch (error) {
    if (!isUndefinedTable(error)) throw error;
    const remedy = 'create it once, in a migration, with the SQL that `fencingSchemaSql()` returns.';
    throw Object.assign(new LockOptionsError('db', `without table ${TABLE}`, remedy), { cause: error });
  }
  return rowsOf(result);
}

/** pg, PGlite and Knex return the rows in an object, TypeORM and Prisma directly, Sequelize as `[rows, metadata]`. */
function rowsOf(result: unknown): readonly unknown[] {
  const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows;
  if (!Array.isArray(rows)) throw unknownResult(result);
  return rows.length === 2 && Array.isArray(rows[0]) ? rows[0] : rows;
}

/** Libraries return a row as an object or an array, and a `bigint` as text, a number or a BigInt. */
function hasToken(row: unknown, token: number): boolean {
  const value: unknown = Array.isArray(row) ? row[0] : (row as { token?: unknown } | null | undefined)?.token;
  return String(value) === String(token);
}

/** An unknown result must not count as a claim, because outdated writes would then succeed. */
function unknownResult(result: unknown): LockOptionsError {
  const remedy = 'its `query` must return the rows of the statement: an array, or an object with `rows`.';
  return new LockOptionsError('db', result, remedy);
}

const UNDEFINED_TABLE = '42P01';
/** Where database libraries keep the error of the server, if they throw their own error. */
const CAUSE_PROPERTIES = ['cause', 'driverError', 'meta', 'driverAdapterError'];

function isUndefinedTable(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > 5) return false;
  const fields = error as Record<string, unknown>;
  if (fields['code'] === UNDEFINED_TABLE || fields['originalCode'] === UNDEFINED_TABLE) return true;
  return CAUSE_PROPERTIES.some((name) => isUndefinedTable(fields[name], depth + 1));
}
