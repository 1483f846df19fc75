import { describeParameter } from '../../common/redact.js';
import { findCertificateDoubt } from '../support/option-checks.js';
import { asksForChannelBinding, parametersOf, type PostgresConnectionOptions } from './connection-address.js';
import type { PgClient } from './session/pg-client.js';

type Connection = PostgresConnectionOptions & Readonly<Record<string, unknown>>;
/** What `pg` has made of the URL, the options beside it, and the environment. */
type ResolvedOptions = Pick<
  PgClient,
  'host' | 'port' | 'user' | 'password' | 'database' | 'ssl' | 'enableChannelBinding'
>;

const KNOWN_PARAMETERS = new Set([
  ...['host', 'port', 'user', 'password', 'options', 'client_encoding', 'binary', 'replication'],
  ...['ssl', 'sslmode', 'sslrootcert', 'sslcert', 'sslkey', 'sslnegotiation', 'uselibpqcompat'],
  ...['application_name', 'fallback_application_name', 'statement_timeout', 'lock_timeout'],
  ...['idle_in_transaction_session_timeout', 'schema'],
  // These describe the pool of Prisma, and no connection.
  ...['connection_limit', 'pool_timeout', 'pgbouncer', 'statement_cache_size'],
]);
/** Only for a URL that begins with `socket:`. */
const SOCKET_PARAMETERS = ['db', 'encoding'];

const USE_SSL = 'For TLS, give `ssl: true`, or `ssl: { ca }` for a private authority.';
const USE_TIMEOUT = 'Use the option `timeout` of the store.';
/** Options of other libraries that concern the login or TLS, and what to do instead. */
const REMEDIES = new Map([
  ['username', 'Call it `user`.'],
  ['pass', 'Call it `password`.'],
  ...['tls', 'sslmode', 'sslrootcert', 'ca'].map((name) => [name, USE_SSL] as const),
  ['query_timeout', USE_TIMEOUT],
]);

/** Returns what is doubtful about a connection, each as the rest of a sentence. */
export function findDoubts(given: PostgresConnectionOptions, client: ResolvedOptions): string[] {
  const connection = given as Connection;
  const { host } = client;
  const doubts = [
    ...findOverridden(connection, client),
    ...findIgnored(connection),
    ...findIgnoredParameters(connection, client),
  ];
  const certificateDoubt = findCertificateDoubt('ssl', client.ssl);
  if (certificateDoubt !== undefined) doubts.push(certificateDoubt);
  if (host.endsWith('.neon.tech')) {
    doubts.push(
      'never scales to zero while this application runs, because the store checks its connection every few seconds. To avoid that, keep the locks in Redis.',
    );
  }
  return doubts;
}

/** `pg` takes the whole address and login from a URL, even the parts that the URL lacks. */
function findOverridden(connection: Connection, client: ResolvedOptions): string[] {
  if (!connection.connectionString) return [];
  const doubts = (['host', 'port', 'user', 'password', 'database'] as const)
    .filter((name) => connection[name] && String(connection[name]) !== String(client[name]))
    .map((name) => `ignores \`${name}\` beside a URL. ${remedyForOverridden(name, connection)}`);
  const ssl = (connection.ssl as unknown) === 'true' ? true : connection.ssl;
  const isSslInEffect = typeof ssl === 'boolean' ? ssl === Boolean(client.ssl) : !ssl || ssl === client.ssl;
  if (!isSslInEffect && /[?&]ssl\w*=/.test(connection.connectionString)) {
    // To remove `sslmode` instead could put an option into effect that turns off the check of the certificate.
    doubts.push(
      'ignores the option `ssl`, because its URL has `sslmode` or a similar parameter. Remove the option, and write ' +
        '`sslmode=verify-full` in the URL. For a private authority, add `sslrootcert` with the path of its certificate.',
    );
  }
  return doubts;
}

function remedyForOverridden(name: string, connection: Connection): string {
  if (typeof connection[name] === 'function')
    return 'To use the function, give `host`, `port`, `user`, `database` and `ssl` instead of the URL.';
  if (name === 'user' || name === 'password') return 'Put it into the URL, or remove it.';
  return 'Remove it. If you change the URL instead, stop all instances first, because this moves their locks.';
}

function findIgnored(connection: Connection): string[] {
  const doubts: string[] = [];
  for (const [name, remedy] of REMEDIES) {
    const isRepetition = name === 'username' && connection[name] === connection.user;
    if (connection[name] && !isRepetition) doubts.push(`ignores the option \`${name}\`. ${remedy}`);
  }
  if (connection['url'] && connection.host && !connection.connectionString)
    doubts.push('ignores the option `url`, because `host` is set. Remove `url`.');
  return doubts;
}

function findIgnoredParameters(connection: Connection, client: ResolvedOptions): string[] {
  const { connectionString = '' } = connection;
  const names = parametersOf(connectionString).keys();
  const isSocket = connectionString.startsWith('socket:');
  return [...new Set(names)]
    .filter((name) => !KNOWN_PARAMETERS.has(name) && !(isSocket && SOCKET_PARAMETERS.includes(name)))
    .filter((name) => !(name === 'channel_binding' && asksForChannelBinding(connection) && client.enableChannelBinding))
    .map((name) => {
      if (name === 'query_timeout') return `ignores \`${name}\` in its URL. ${USE_TIMEOUT}`;
      if (name === 'channel_binding')
        return `ignores \`${name}\` in its URL. It needs the value \`require\`, TLS, and pg 8.14 or later.`;
      const shown = describeParameter(name, connectionString);
      return `ignores ${shown} in its URL, because pg doesn't read it there. Check its name, or remove it.`;
    });
}
