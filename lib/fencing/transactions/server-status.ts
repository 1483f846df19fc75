import { hasCode, hasMessage } from '../database-errors.js';
import type { SqlSession } from '../sql-session.js';

/** A bit of the status that MySQL returns for a statement without rows. */
const IN_TRANSACTION = 1;
/** PostgreSQL has no transaction for a savepoint, or MySQL has not kept the savepoint. */
const NO_TRANSACTION = ['25P01', '1305'];

/** Asks the server whether the connection is still in a transaction, for a driver that doesn't say it. */
export interface Probe {
  /** What `isOpen` sends. */
  readonly statements: readonly string[];
  isOpen(): Promise<boolean>;
}

/**
 * PostgreSQL needs none. Only a statement that is known before it is sent ends its transaction, and after an error, the
 * server refuses the later statements itself.
 */
export function probeOf(session: SqlSession): Probe | undefined {
  if (session.dialect === 'postgres') return undefined;
  // In SQLite, a savepoint would begin a transaction.
  if (session.dialect === 'sqlite')
    return probeByRefusal(session, ['BEGIN'], 'inside', (error) => hasMessage(error, 'within a transaction'));
  // MySQL can't prepare a savepoint.
  if (session.preparesAll)
    return probeByRefusal(session, ['SET TRANSACTION READ WRITE'], 'inside', (error) => hasCode(error, '1568'));
  return probeBySavepoint(session);
}

export function probeBySavepoint(session: SqlSession): Probe {
  const statements = ['SAVEPOINT fence_probe', 'RELEASE SAVEPOINT fence_probe'];
  return probeByRefusal(session, statements, 'outside', (error) => hasCode(error, ...NO_TRANSACTION));
}

/** @param where the server refuses these statements only inside of a transaction, or only outside of one */
function probeByRefusal(
  session: SqlSession,
  statements: readonly string[],
  where: 'inside' | 'outside',
  isRefusal: (error: unknown) => boolean,
): Probe {
  async function isOpen(): Promise<boolean> {
    try {
      for (const statement of statements) await session.run(statement, [], false);
      return where === 'outside';
    } catch (error) {
      if (isRefusal(error)) return where === 'inside';
      throw error;
    }
  }
  return { statements, isOpen };
}

/** Whether a connection of pg or of SQLite is in a transaction. Undefined if its driver doesn't say it. */
export function statusOfConnection(connection: any): boolean | undefined {
  const status: unknown =
    connection?.getTransactionStatus?.() ?? connection?.inTransaction ?? connection?.isTransaction;
  if (typeof status === 'string') return status !== 'I';
  return typeof status === 'boolean' ? status : undefined;
}

/** The same for a result of mysql2, also inside of one of Knex. A result with rows has no status. */
export function statusOfResult(result: any): boolean | undefined {
  const header = (result?.response ?? result)?.[0];
  const isHeader = typeof header?.serverStatus === 'number' && 'affectedRows' in header;
  return isHeader ? (header.serverStatus & IN_TRANSACTION) !== 0 : undefined;
}
