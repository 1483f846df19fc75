import type { SqlDialect } from '../sql-session.js';

const ENDING = /^(?:COMMIT|END|ABORT|ROLLBACK(?![^]*\bTO\b))\b|^PREPARE\s+TRANSACTION\s*'/i;

/** MySQL commits before these statements. It makes an exception for temporary tables. */
const IMPLICIT_COMMITS = [
  /^(?:BEGIN(?!\s+NOT\b)|START\s+TRANSACTION|LOCK\s+TABLES?)\b/i,
  /^(?:ALTER|RENAME|TRUNCATE|(?:CREATE|DROP)(?!\s+(?:OR\s+REPLACE\s+)?(?:TEMPORARY|PREPARE)\b))\b/i,
  /^(?:ANALYZE|CHECK|OPTIMIZE|REPAIR)\s+(?:(?:LOCAL|NO_WRITE_TO_BINLOG)\s+)?(?:TABLES?|VIEW)\b/i,
  /^(?:FLUSH|GRANT|REVOKE|SET\s+PASSWORD|INSTALL|UNINSTALL|CACHE\s+INDEX|LOAD\s+INDEX|RESET(?!\s+PERSIST\b))\b/i,
];

/** These can end a transaction only by failing. Their triggers and functions must not commit. */
const PLAIN = /^(?:\(|(?:SELECT|INSERT|UPDATE|DELETE|REPLACE|WITH|SHOW|SAVEPOINT|RELEASE|ROLLBACK)\b)/i;

/** These only read what MySQL remembers of the previous statement. */
const DIAGNOSTICS =
  /^\s*(?:SHOW\s+(?:COUNT\(\*\)\s+)?(?:WARNINGS|ERRORS)|SELECT\s+(?:@@(?:error|warning)_count|ROW_COUNT\(\))(?:\s+(?:AS\s+)?\w+)?)[\s;]*$/i;

/** Begins a body with statements of its own, in which `BEGIN` and `END` belong to a block. */
const BODY = /\bBEGIN\s+(?:NOT\s+)?ATOMIC\b|^CREATE\s+(?:TEMP\w*\s+)?TRIGGER\b[^]*\bBEGIN\b/i;
const QUOTED_NAME = /^["`][\w-]+["`]$/;
const BLOCK_WORD = /^(?:BEGIN|END)\b/i;

/** The parts of a text in which a semicolon or a keyword means nothing. A part of a template can end inside of one. */
const QUOTES_AND_COMMENTS: Readonly<Record<string, RegExp>> = {
  postgres: anyOf(
    /(?<![\w$])[Ee]'[^'\\]*(?:(?:\\[^]|'')[^'\\]*)*'?/,
    /'[^']*'?|"[^"]*"?/,
    /(?<![\w$])(\$(?:[A-Za-z_\x80-\uffff][\w\x80-\uffff]*)?\$)[^]*?(?:\1|$)/,
    // Comments can contain comments.
    /--.*|\/\*(?:\/\*[^]*?\*\/|[^])*?(?:\*\/|$)/,
  ),
  mysql: anyOf(
    /'[^'\\]*(?:\\[^][^'\\]*)*'?|"[^"\\]*(?:\\[^][^"\\]*)*"?|`[^`]*`?/,
    // The server runs the content of a comment that begins with `/*!`.
    /(?:#|--(?=\s)).*|\/\*M?!\d*|\/\*[^]*?(?:\*\/|$)/,
  ),
  sqlite: anyOf(/'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?/, /--.*|\/\*[^]*?(?:\*\/|$)/),
};

/**
 * What a text can do to the transaction in which it runs.
 * - `ending`: one of its statements is known to end it.
 * - `plain`: it leaves the transaction open if it succeeds.
 * - `diagnostic`: it needs no transaction, and a statement before it would change its result.
 * - `unknown`: only the server can tell, as for the call of a procedure.
 */
export type StatementKind = 'ending' | 'plain' | 'diagnostic' | 'unknown';

export function kindOf(sql: string, dialect: SqlDialect): StatementKind {
  if (dialect === 'mysql' && DIAGNOSTICS.test(sql)) return 'diagnostic';
  // Nearly all texts end here, without a scan of their quotes.
  if (PLAIN.test(sql) && !/^ROLLBACK|;/i.test(sql)) return 'plain';
  let kind: StatementKind = 'plain';
  let hasBody = false;
  for (const statement of splitStatements(sql, dialect)) {
    if (hasBody && BLOCK_WORD.test(statement)) continue;
    if (isEnding(statement, dialect)) return 'ending';
    if (!PLAIN.test(statement)) kind = 'unknown';
    hasBody ||= BODY.test(statement);
  }
  return kind;
}

function isEnding(statement: string, dialect: SqlDialect): boolean {
  return ENDING.test(statement) || (dialect === 'mysql' && IMPLICIT_COMMITS.some((each) => each.test(statement)));
}

/** Returns the statements without their comments, and with `''` for each quoted part but a simple name. */
export function splitStatements(sql: string, dialect: SqlDialect): string[] {
  return sql
    .replace(QUOTES_AND_COMMENTS[dialect]!, (part) =>
      /^[-#/]/.test(part) ? ' ' : QUOTED_NAME.test(part) ? part : "''",
    )
    .split(';')
    .map((statement) => statement.trim())
    .filter((statement) => statement !== '');
}

function anyOf(...patterns: RegExp[]): RegExp {
  return new RegExp(patterns.map(({ source }) => source).join('|'), 'g');
}

/** Libraries take a statement as text, in an object, or as the first part of a template or of a list. */
export function textOf(statement: any): string {
  if (Array.isArray(statement)) return textOf(statement[0]);
  const text: unknown = statement?.sql ?? statement?.text ?? statement;
  return typeof text === 'string' ? text : '';
}
