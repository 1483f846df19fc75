import { LockOptionsError, refuseUrls } from '../../common/errors.js';
import { isAddress } from '../../common/redact.js';
import { parseServerUrl, unquote, urlText, type UrlFormat } from '../support/server-url.js';
import { refuseIgnoredAddress } from './ignored-options.js';

/** The most common connection options of `pg`. All other options of its `ClientConfig` are accepted as well. */
export interface PostgresConnectionOptions {
  readonly connectionString?: string | undefined;
  readonly host?: string | undefined;
  readonly port?: number | undefined;
  readonly user?: string | undefined;
  /** A function is called for each new connection. Use one if the password expires. */
  readonly password?: string | (() => string | Promise<string>) | undefined;
  readonly database?: string | undefined;
  readonly ssl?: boolean | object | undefined;
}

const FORMAT: UrlFormat = {
  option: 'connection',
  schemes: ['postgres', 'postgresql', 'socket'],
  remedy: "give a URL such as 'postgres://user:password@host:5432/database'.",
  repairsPercent: (credentials) => / |%(?![\da-f]{2})/i.test(credentials),
};

/** Returns the option `connection` as options of `pg`. @throws LockOptionsError */
export function parseConnection(connection: unknown): PostgresConnectionOptions {
  const options = toOptionsOfPg(connection);
  refuseIgnoredAddress({ ...options });
  return options;
}

function toOptionsOfPg(connection: unknown): PostgresConnectionOptions {
  if (typeof connection === 'string' || connection instanceof URL)
    return { connectionString: parseUrl(urlText(connection)) };
  if (typeof connection !== 'object' || connection === null || Array.isArray(connection)) {
    const remedy = "give a URL such as 'postgres://host/database', or pg options.";
    throw new LockOptionsError('connection', connection, remedy);
  }
  if ('query' in connection) {
    const remedy =
      'give a URL or options, not a client or a pool: locks end with their connection, so the store needs its own.';
    throw new LockOptionsError('connection', connection, remedy);
  }
  const { host, user, database, connectionString, url } = connection as PostgresConnectionOptions & {
    url?: string | URL;
  };
  // Errors contain the host, so it must not be a URL with a password.
  if (isAddress(host)) {
    throw new LockOptionsError('host', host, 'give only the host name here, and a URL as the `connection` itself.');
  }
  refuseUrls({ user, database }, '`connection`');
  // In a URL without a scheme, `pg` reads the password as part of the database name, which errors repeat.
  if (isAddress(connectionString)) return { ...connection, connectionString: parseUrl(connectionString) };
  // TypeORM calls it `url`, which `pg` ignores.
  if ((isAddress(url) || url instanceof URL) && !host && !connectionString)
    return { ...connection, connectionString: parseUrl(urlText(url)) };
  return connection;
}

function parseUrl(given: string): string {
  // The form without a host, such as socket:/run/postgresql?db=app
  if (/^(?:postgres|postgresql|socket):(?!\/\/)[^@]*(?:\?\w+=|$)/.test(unquote(given))) return unquote(given);
  if (!given.includes('://')) throw new LockOptionsError('connection', 'text', FORMAT.remedy);
  return parseServerUrl(given, FORMAT).text;
}

/** Returns what is doubtful about a connection that `pg` resolves to `host`, each as the rest of a sentence. */
export function findDoubts(
  connection: PostgresConnectionOptions & { readonly schema?: unknown },
  host: string,
  namespace: string | undefined,
): string[] {
  const { connectionString = '' } = connection;
  const doubts: string[] = [];
  const schema = /[?&]schema=([^&#]*)/.exec(connectionString)?.[1] ?? connection.schema;
  if (schema && schema !== 'public' && namespace === undefined) {
    doubts.push(
      'ignores the `schema` of its address, so all applications in this database share their locks and completed work. ' +
        'To separate them, give each its own `namespace`. Stop all its instances for this change, and note that it forgets completed work.',
    );
  }
  const hasEmptyAddress =
    ['host', 'connectionString', 'url'].some((name) => name in connection) && !connection.host && !connectionString;
  if (hasEmptyAddress && host === 'localhost')
    doubts.push('is used because `connection` has no host. Check that the variable with its address is set.');
  if (host.endsWith('.neon.tech')) {
    doubts.push(
      'never scales to zero while this application runs, because the store checks its connection every few seconds. To avoid that, keep the locks in Redis.',
    );
  }
  return doubts;
}
