import { LockOptionsError } from '../common/errors.js';
import { isClaimed, MOCK_ADVICE, TABLE, type Claim } from './fence.js';
import type { SqlDialect, SqlSession } from './sql-session.js';

const IDLE_SETTING = "'idle_in_transaction_session_timeout'";

interface Dialect {
  /** The character around an identifier. */
  readonly quote: string;
  createTable(table: string): string;
  /**
   * Locks the rows of the resources until the end of the transaction. Returns true if it has set the timeout.
   * @param idleMs a timeout for this transaction while it is idle, unless the session has a shorter one
   */
  claim(session: SqlSession, table: string, claim: Claim, idleMs?: number): Promise<boolean | void>;
}

const postgres: Dialect = {
  quote: '"',
  createTable: (table) => `CREATE TABLE IF NOT EXISTS ${table} (resource text PRIMARY KEY, token bigint NOT NULL);`,
  async claim(session, table, { resources, token }, idleMs) {
    // As a part of the claim, this costs no round trip, and leaves no moment with a claim but no timeout.
    const timeoutColumn = idleMs
      ? `, CASE WHEN CAST(current_setting(${IDLE_SETTING}) AS interval) NOT BETWEEN '1ms' AND '${idleMs}ms'
THEN set_config(${IDLE_SETTING}, '${idleMs}', true) END AS timeout`
      : '';
    // Adapters of applications expect each parameter once and in order. The statement starts with `INSERT`, because
    // TypeORM returns the rows of other statements in another format.
    const upsert = `INSERT INTO ${table} AS latest (resource, token) VALUES (?, ?)
ON CONFLICT (resource) DO UPDATE SET token = GREATEST(latest.token, excluded.token)
RETURNING token${timeoutColumn}`;
    let hasSetTimeout = false;
    for (const name of resources) {
      const rows = await read(session, upsert, [name, token]);
      checkClaim(rows, table, name, token);
      if (column(rows[0], 'timeout')) hasSetTimeout = true;
    }
    return hasSetTimeout;
  },
};

const sqlite: Dialect = {
  ...postgres,
  async claim(session, table, { resources, token }) {
    // Several libraries drop the rows of `INSERT … RETURNING`.
    const upsert = `INSERT INTO ${table} (resource, token) VALUES (?, ?)
ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE token < excluded.token`;
    const select = `SELECT CAST(token AS text) AS token FROM ${table} WHERE resource = ?`;
    for (const name of resources) {
      await session.run(upsert, [name, token], false);
      checkClaim(await read(session, select, [name]), table, name, token);
    }
  },
};

/** The longest key of InnoDB. Without strict mode, the server would cut a longer name. */
const LONGEST_NAME_BYTES = 3072;

const mysql: Dialect = {
  quote: '`',
  // Collations of text would merge names that differ in case, accents or trailing spaces.
  createTable: (table) =>
    `CREATE TABLE IF NOT EXISTS ${table} (resource varbinary(${LONGEST_NAME_BYTES}) PRIMARY KEY, token bigint NOT NULL, claims bigint NOT NULL DEFAULT 0) ENGINE=InnoDB;`,
  async claim(session, table, { resources, token }) {
    const lock = `INSERT INTO ${table} (resource, token) VALUES (UNHEX(?), 0) ON DUPLICATE KEY UPDATE token = token`;
    const select = `SELECT token, claims FROM ${table} WHERE resource = UNHEX(?)`;
    const update = `UPDATE ${table} SET token = ?, claims = claims + 1 WHERE resource = UNHEX(?) AND token <= ?`;
    // The first read fixes the snapshot of the transaction, so all earlier holders must have committed by then.
    for (const hex of resources.map(toHex)) await session.run(lock, [hex], false);
    for (const name of resources) {
      const hex = toHex(name);
      const [inSnapshot] = await read(session, select, [hex]);
      await session.run(update, [token, hex, token], false);
      const rows = await read(session, `${select} FOR UPDATE`, [hex]);
      checkClaim(rows, table, name, token);
      if (Number(column(inSnapshot, 'claims')) + 1 === Number(column(rows[0], 'claims'))) continue;
      const remedy =
        'another transaction has claimed the resource since the first read of this one, so an update could be lost. ' +
        'Roll back, and repeat the transaction. To avoid that, use `READ COMMITTED`, or call `claimFence` once, with all resources, as the first statement of a transaction.';
      throw new LockOptionsError('db', 'with an outdated snapshot', remedy);
    }
  },
};

export const DIALECTS: Readonly<Record<SqlDialect, Dialect>> = { postgres, mysql, mariadb: mysql, sqlite };

/** Returns the name of the table for a statement. */
export function tableIn(schema: string | undefined, dialect: SqlDialect): string {
  if (schema === undefined) return TABLE;
  // Libraries would take `?` and `$` for parameters, also inside of quotes.
  if (typeof schema !== 'string' || !/^[^"`?$\\\0]+$/.test(schema)) {
    throw new LockOptionsError('schema', schema, 'give the name of a schema, without quotes, `?`, `$` or `\\`.');
  }
  const { quote } = DIALECTS[dialect];
  return `${quote}${schema}${quote}.${TABLE}`;
}

/** Returns the result of an SQL expression. */
export async function evaluate(session: SqlSession, expression: string): Promise<unknown> {
  const [row] = await read(session, `SELECT ${expression} AS value`, []);
  return column(row, 'value');
}

/** Hexadecimal text doesn't depend on the character set of the connection, or on how the client escapes text. */
function toHex(name: string): string {
  if (Buffer.byteLength(name) <= LONGEST_NAME_BYTES) return Buffer.from(name).toString('hex');
  throw new LockOptionsError('resource', name, `give at most ${LONGEST_NAME_BYTES} bytes, such as a hash of the name.`);
}

/** Libraries return the rows directly, in an object, or as `[rows, metadata]`. */
export async function read(session: SqlSession, sql: string, params: unknown[]): Promise<readonly unknown[]> {
  const result = await session.run(sql, params, true);
  const rows = Array.isArray(result) ? result : (result as { rows?: unknown } | undefined)?.rows;
  if (!Array.isArray(rows)) throw unknownResult(result);
  return rows.length === 2 && Array.isArray(rows[0]) ? rows[0] : rows;
}

/** Libraries return a row as an object or an array. */
function column(row: unknown, name: 'token' | 'claims' | 'timeout' | 'value'): unknown {
  const index = name === 'claims' || name === 'timeout' ? 1 : 0;
  return Array.isArray(row) ? row[index] : (row as Record<string, unknown> | undefined)?.[name];
}

function checkClaim(rows: readonly unknown[], table: string, name: string, token: number): void {
  if (rows.length !== 1 || !isClaimed(column(rows[0], 'token'), name, token, `its row in ${table}`))
    throw unknownResult(rows);
}

/** An unknown result must not count as a claim, because outdated writes would then succeed. */
function unknownResult(result: unknown): LockOptionsError {
  const remedy = `its \`query\` must return the rows of the statement: an array, or an object with \`rows\`. ${MOCK_ADVICE}`;
  return new LockOptionsError('db', result, remedy);
}
