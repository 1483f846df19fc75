import { LockError, LockOptionsError } from '../common/errors.js';
import { hasCode, hasMessage } from './database-errors.js';
import { TABLE, type Claim } from './fence.js';
import { DIALECTS, evaluate, tableIn, type IdleTimeout } from './sql-dialects.js';
import { requireTransaction, type SqlDialect, type SqlSession } from './sql-session.js';

/** The codes of PostgreSQL and MySQL. SQLite has only a message. */
const UNDEFINED_TABLE = ['42P01', 'ER_NO_SUCH_TABLE', '1146'];
/** PostgreSQL has no transaction for a savepoint, or MySQL has not kept the savepoint. */
const NO_TRANSACTION = ['25P01', '1305'];
export const SAVEPOINT_PROBE: readonly string[] = ['SAVEPOINT fence_probe', 'RELEASE SAVEPOINT fence_probe'];

/** @param idleTimeout only for PostgreSQL */
export async function claimInSql(session: SqlSession, claim: Claim, idleTimeout?: IdleTimeout): Promise<void> {
  if (session.mayLackTransaction) requireTransaction(await isInTransaction(session), 'fencedTransaction()');
  const schema = claim.schema ?? (await findSchema(session));
  const table = tableIn(schema, session.dialect);
  try {
    await DIALECTS[session.dialect].claim(session, table, claim, idleTimeout);
  } catch (error) {
    const isMissing = hasCode(error, ...UNDEFINED_TABLE) || hasMessage(error, 'no such table: ');
    if (error instanceof LockError || !isMissing) throw error;
    throw Object.assign(missingTable(session.dialect, schema), { cause: error });
  }
}

export async function isInTransaction(session: SqlSession): Promise<boolean> {
  try {
    for (const statement of SAVEPOINT_PROBE) await session.run(statement, [], false);
    return true;
  } catch (error) {
    if (hasCode(error, ...NO_TRANSACTION)) return false;
    throw error;
  }
}

/** A table on the search path comes first, because it has the claims of earlier releases, which know no other one. */
async function findSchema(session: SqlSession): Promise<string | undefined> {
  if (session.dialect !== 'postgres' || !session.schema) return undefined;
  const onSearchPath = await evaluate(session, `CAST(to_regclass('${TABLE}') AS text)`);
  return onSearchPath ? undefined : session.schema;
}

function missingTable(dialect: SqlDialect, schema: string | undefined): LockOptionsError {
  const withoutSchema = dialect === 'postgres' ? '' : `'${dialect}'`;
  const argument = schema === undefined ? withoutSchema : `'${dialect}', { schema: '${schema}' }`;
  const remedy =
    `create it once, in a migration, with the SQL that \`fencingSchemaSql(${argument})\` returns. ` +
    'If it is in another schema, give the option `schema`. If a schema tool has dropped it, see docs/database-libraries.md.';
  const table = `${schema === undefined ? '' : `${schema}.`}${TABLE}`;
  return new LockOptionsError('db', `without table ${table}`, remedy, `The database has no table ${table}`);
}
