import { LockError, LockOptionsError } from '../common/errors.js';
import { checkToken, TABLE, toResources, type Fence } from './fence.js';
import { claimInMongo, isMongoTransaction, type MongoTransaction } from './mongo-claim.js';
import { DIALECTS } from './sql-dialects.js';
import { toSession, type SqlDialect, type SqlTransaction } from './sql-session.js';

/** Returns the SQL that creates the table for `claimFence` and `fencedTransaction`. Run it in a migration. */
export function fencingSchemaSql(dialect: SqlDialect = 'postgres'): string {
  if (Object.hasOwn(DIALECTS, dialect)) return DIALECTS[dialect].schema;
  throw new LockOptionsError(
    'dialect',
    dialect,
    "give 'postgres', 'mysql', 'mariadb' or 'sqlite'. MongoDB needs no schema.",
  );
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
export async function claimFence(db: SqlTransaction | MongoTransaction, { resource, token }: Fence): Promise<void> {
  const resources = toResources(resource);
  checkToken(token);
  if (isMongoTransaction(db)) return claimInMongo(db, resources, token);
  const session = toSession(db);
  try {
    await DIALECTS[session.dialect].claim(session, resources, token);
  } catch (error) {
    if (error instanceof LockError || !isUndefinedTable(error)) throw error;
    const argument = session.dialect === 'postgres' ? '' : `'${session.dialect}'`;
    const remedy = `create it once, in a migration, with the SQL that \`fencingSchemaSql(${argument})\` returns.`;
    throw Object.assign(new LockOptionsError('db', `without table ${TABLE}`, remedy), { cause: error });
  }
}

/** The codes of PostgreSQL and MySQL. SQLite has only a message. */
const UNDEFINED_TABLE: readonly unknown[] = ['42P01', 'ER_NO_SUCH_TABLE', '1146'];
/** Where database libraries keep the error of the server, if they throw their own error. */
const CAUSE_PROPERTIES = ['cause', 'driverError', 'meta', 'driverAdapterError', 'original'];

function isUndefinedTable(error: unknown, depth = 0): boolean {
  if (typeof error !== 'object' || error === null || depth > 5) return false;
  const fields = error as Record<string, unknown>;
  if (UNDEFINED_TABLE.includes(fields['code']) || UNDEFINED_TABLE.includes(fields['originalCode'])) return true;
  if (String(fields['message']).includes(`no such table: ${TABLE}`)) return true;
  return CAUSE_PROPERTIES.some((name) => isUndefinedTable(fields[name], depth + 1));
}
