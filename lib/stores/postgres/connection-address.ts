import { LockOptionsError, refuseUrls } from '../../common/errors.js';
import { isAddress } from '../../common/redact.js';
import {
  isBlank,
  missingAddress,
  parseServerUrl,
  urlText,
  withoutComment,
  type UrlFormat,
} from '../support/server-url.js';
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

const URL_WITHOUT_HOST = /^postgres(?:ql)?:\/\/(?:[^/?#]*@)?(?:[/?#]|$)/;
/** As Prisma and TypeORM, JDBC, and the drivers for Go call it. */
const SCHEMA_OPTIONS = ['schema', 'currentSchema', 'search_path'];
const BOOLEAN_OPTIONS = ['keepAlive', 'enableChannelBinding', 'binary'];
const TEXT_OPTIONS = ['user', 'password', 'database', 'application_name', 'fallback_application_name'];

/** Returns the option `connection` as options of `pg`. @throws LockOptionsError */
export function parseConnection(connection: unknown): PostgresConnectionOptions {
  const options = toOptionsOfPg(connection);
  refuseIgnoredAddress({ ...options });
  refuseBlankAddress({ ...options });
  return withTypesOfPg(options);
}

/**
 * `pg` ignores the schema with which ORMs separate environments. These would then skip each other's work.
 * @throws LockOptionsError
 */
export function refuseIgnoredSchema(connection: PostgresConnectionOptions): void {
  const given = { ...connection, ...Object.fromEntries(parametersOf(connection.connectionString)) };
  for (const name of SCHEMA_OPTIONS) {
    const schema: unknown = Reflect.get(given, name);
    if (!schema || schema === 'public') continue;
    const remedy =
      `the store ignores it, so all schemas of this database would share their locks and completed work. Remove \`${name}\` ` +
      'from the URL or the options of the store, which keeps all data. Only if a second environment uses this database, ' +
      'give that one a `namespace`, which a command takes as --namespace. It then starts without completed work.';
    throw new LockOptionsError(name, schema, remedy);
  }
}

export function parametersOf(connectionString: string | undefined): URLSearchParams {
  return new URLSearchParams(/\?([^#]*)/.exec(connectionString ?? '')?.[1]);
}

function refuseBlankAddress(options: PostgresConnectionOptions & Readonly<Record<string, unknown>>): void {
  const { connectionString, host } = options;
  // `pg` prefers this variable to localhost.
  if (process.env['PGHOST']) return;
  if (connectionString) {
    // A URL overrides `host`, even if it has none.
    if (URL_WITHOUT_HOST.test(connectionString) && !parametersOf(connectionString).get('host'))
      throw missingAddress('connection', connectionString);
  } else if (!host) {
    const blank = ['connectionString', 'url', 'host'].find((name) => name in options && isBlank(options[name]));
    if (blank !== undefined) throw missingAddress(blank, options[blank]);
  }
}

/** Replaces the parameters that `pg` would misread. The others keep their exact text. */
export function toUrlOfPg(url: string): string {
  return url.replace(/(?<=\?)[^#]*/, (query) => {
    // This timeout would override the one that the store sets.
    const given = query.split('&').filter((pair) => !pair.startsWith('query_timeout='));
    if (!given.includes('sslrootcert=system')) return given.join('&');
    // `pg` would read a file with that name. Public authorities sign for everybody, so the host name must be checked.
    return [...given.filter((pair) => !/^ssl(?:rootcert|mode)=/.test(pair)), 'sslmode=verify-full'].join('&');
  });
}

/** `pg` has an option for channel binding, but doesn't read this parameter of a URL. */
export function asksForChannelBinding({ connectionString = '' }: PostgresConnectionOptions): boolean {
  return /[?&]channel_binding=require\b/.test(connectionString);
}

/** `pg` takes 'false' for true. For a name that is not text, it throws in a listener, which ends the process. */
function withTypesOfPg(given: PostgresConnectionOptions): PostgresConnectionOptions {
  const options: Record<string, unknown> = { ...given };
  for (const name of BOOLEAN_OPTIONS) if (options[name] === 'false') options[name] = false;
  for (const name of TEXT_OPTIONS) {
    const value = options[name];
    if (typeof value === 'number' || Buffer.isBuffer(value)) options[name] = value.toString();
  }
  const { password } = options;
  // `pg` awaits the result of a function, and reports one that is not text as an ordinary error.
  if (password && typeof password !== 'string' && typeof password !== 'function') options['password'] = () => password;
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
  const text = withoutComment(given);
  // The form without a host, such as socket:/run/postgresql?db=app
  if (/^(?:postgres|postgresql|socket):(?!\/\/)[^@]*(?:\?\w+=|$)/.test(text)) return text;
  if (!given.includes('://')) throw new LockOptionsError('connection', 'text', FORMAT.remedy);
  return parseServerUrl(given, FORMAT).text;
}
