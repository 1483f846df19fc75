import { LockOptionsError } from '../../common/errors.js';

/** The options that `Client` and `Pool` of `pg` read, and those that this store reads itself. */
const KNOWN = new Set([
  ...['connectionString', 'host', 'port', 'user', 'password', 'database', 'ssl', 'sslnegotiation', 'stream', 'types'],
  ...['application_name', 'fallback_application_name', 'options', 'client_encoding', 'binary', 'enableChannelBinding'],
  ...['keepAlive', 'keepAliveInitialDelayMillis', 'connectionTimeoutMillis', 'query_timeout', 'statement_timeout'],
  ...['lock_timeout', 'idle_in_transaction_session_timeout', 'url', 'schema'],
  ...['min', 'max', 'maxUses', 'maxLifetimeSeconds', 'idleTimeoutMillis', 'allowExitOnIdle'],
]);

/** How other libraries call the parts of an address, in lower case, and how `pg` calls them. */
const NAMES_IN_PG = new Map([
  ...['dbname', 'db', 'databasename'].map((name) => [name, 'database'] as const),
  ...['hostname', 'server', 'socketpath'].map((name) => [name, 'host'] as const),
  ...['clienturl', 'uri', 'connectionurl', 'datasourceurl'].map((name) => [name, 'connectionString'] as const),
]);

const BEFORE_THE_CHANGE =
  'If instances already run with these options, stop them first, because they keep their locks in another place.';

/**
 * Applications often pass the options of their ORM. `pg` ignores names that it doesn't know, and connects to a default
 * database then, where different environments share their locks. Other unknown options do no harm, and are accepted.
 * @throws LockOptionsError for an ignored option that names the server or the database, or may do so
 */
export function refuseIgnoredAddress(connection: Readonly<Record<string, unknown>>): void {
  const hasDatabase = Boolean(connection['database'] || connection['connectionString'] || process.env['PGDATABASE']);
  const ignored = Object.keys(connection).filter((name) => connection[name] !== undefined && !KNOWN.has(name));
  for (const name of ignored) {
    const nameInPg = NAMES_IN_PG.get(name.toLowerCase());
    if (nameInPg === undefined || connection[nameInPg] === connection[name]) continue;
    if (nameInPg !== 'connectionString' && urlContains(connection['connectionString'], connection[name])) continue;
    const remedy = `pg ignores it. Call it \`${nameInPg}\`. ${BEFORE_THE_CHANGE}`;
    throw new LockOptionsError('option of `connection`', name, remedy);
  }
  if (hasDatabase || ignored.length === 0) return;
  const remedy = `pg ignores these names, and no other option names the database. Add \`database\`. ${BEFORE_THE_CHANGE}`;
  throw new LockOptionsError('options of `connection`', ignored.join(', '), remedy);
}

function urlContains(url: unknown, part: unknown): boolean {
  if (typeof url !== 'string' || !URL.canParse(url)) return false;
  const { hostname, pathname } = new URL(url);
  return part === hostname || part === pathname.slice(1);
}
