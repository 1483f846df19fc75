import { LockError, LockOptionsError } from '../common/errors.js';
import { hasCode, hasMessage } from './database-errors.js';
import { TABLE, type Claim } from './fence.js';
import { DIALECTS, evaluate, tableIn } from './sql-dialects.js';
import { requireTransaction, type SqlDialect, type SqlSession } from './sql-session.js';
import { probeBySavepoint } from './transactions/server-status.js';

/** The codes of PostgreSQL and MySQL. SQLite has only a message. */
const UNDEFINED_TABLE = ['42P01', 'ER_NO_SUCH_TABLE', '1146'];

/** Returns true if it has set `idleMs` as the timeout of the transaction, which only PostgreSQL can do. */
export async function claimInSql(session: SqlSession, claim: Claim, idleMs?: number): Promise<boolean | void> {
  if (session.mayLackTransaction) requireTransaction(await probeBySavepoint(session).isOpen(), 'fencedTransaction()');
  const schema = claim.schema ?? (await findSchema(session));
  const table = tableIn(schema, session.dialect);
  try {
    return await DIALECTS[session.dialect].claim(session, table, claim, idleMs);
  } catch (error) {
    const isMissing = hasCode(error, ...UNDEFINED_TABLE) || hasMessage(error, 'no such table: ');
    if (error instanceof LockError || !isMissing) throw error;
    throw Object.assign(missingTable(session.dialect, schema), { cause: error });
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
