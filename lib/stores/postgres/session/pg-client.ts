import { LockOptionsError } from '../../../common/errors.js';
import { isHostList } from '../../support/server-url.js';
import { findTlsRequest, ignoredTls } from '../../support/tls-request.js';
import { withTimeout } from '../../../common/promises.js';
import { hasPassword } from '../../../common/redact.js';
import type { Timers } from '../../../common/runtime.js';
import { asksForChannelBinding, toUrlOfPg, type PostgresConnectionOptions } from '../connection-address.js';

export interface PgResult {
  readonly rows: readonly Row[];
}

/** All columns are text as the server sends it, whatever type parsers the application has set. */
export type Row = Readonly<Record<string, string | null>>;

export interface PgQuery {
  readonly name?: string | undefined;
  readonly label?: string | undefined;
  readonly text: string;
  readonly types?: object;
  readonly values?: readonly unknown[];
}

/** The part of a `pg` client that the store uses. */
export interface PgClient {
  readonly host: string;
  readonly port: number;
  readonly database?: string | undefined;
  readonly user?: unknown;
  readonly password?: unknown;
  readonly ssl?: unknown;
  /** Undefined if this version of `pg` has no channel binding. */
  readonly enableChannelBinding?: boolean;
  /** The process id that the server, or a proxy in front of it, sent when connecting. */
  readonly processID?: number | null;
  connect(): Promise<unknown>;
  query(query: PgQuery): Promise<PgResult | readonly PgResult[]>;
  end(): Promise<void>;
  on(event: string, listener: (detail: never) => void): unknown;
  off(event: string, listener: (detail: never) => void): unknown;
  /** Not documented, but in every version: the only way to close a connection that does not answer. */
  readonly connection?: { readonly stream?: { destroy(): void } };
}

/** The statement was not sent, so it had no effect. */
export class NotSentError extends Error {}

/** Whether the server has ended a statement that waited too long for a table or a row. The session is still healthy. */
export function isLockTimeout(error: unknown): boolean {
  return (error as { readonly code?: unknown } | undefined)?.code === '55P03';
}

export type ClientFactory = () => PgClient;

export const TEXT_ONLY = { getTypeParser: () => (text: string) => text };

/** @throws LockOptionsError if `pg` is not installed or does not accept the options. */
export async function clientFactory(connection: PostgresConnectionOptions): Promise<ClientFactory> {
  const loaded = await loadPg();
  if (!loaded) throw new LockOptionsError('store', 'postgres', 'the package `pg` is missing: run `npm install pg`.');
  const { Client } = ('Client' in loaded ? loaded : (loaded as { default: object }).default) as unknown as {
    Client: new (options: object) => PgClient;
  };
  const { connectionString } = connection;
  const create = (enableChannelBinding: boolean): PgClient =>
    new Client({
      application_name: 'nestjs-fenced-lock',
      keepAlive: true,
      enableChannelBinding,
      ...connection,
      ...(typeof connectionString === 'string' && { connectionString: toUrlOfPg(connectionString) }),
      types: TEXT_ONLY,
      // After a timeout, `pg` keeps using the connection. `Session` has its own timeout, which ends it.
      query_timeout: undefined,
    });
  let client: PgClient;
  try {
    client = create(false);
  } catch (error) {
    refuseMisplacedPassword((error as Error).message);
    throw new LockOptionsError('connection', 'options', `pg does not accept them: ${(error as Error).message}`);
  }
  refuseFatalOptions(client);
  refuseMisplacedPassword([client.host, client.user, client.database].join());
  if (isHostList(client.host)) {
    const remedy = 'it has several hosts, which pg does not support. Give one host that always leads to the primary.';
    throw new LockOptionsError('host', '…', remedy);
  }
  const tlsRequest = client.ssl ? undefined : findTlsRequest(connection);
  if (tlsRequest !== undefined)
    throw ignoredTls(tlsRequest, 'Write `sslmode=verify-full` in the URL, or give `ssl: true` beside `host`.');
  // Without TLS, `pg` would fail behind a proxy that adds it.
  const bindsChannel = Boolean(client.ssl) && asksForChannelBinding(connection);
  return () => create(bindsChannel);
}

/** For these values, from the URL or beside it, `pg` throws in a listener of its socket, which ends the process. */
function refuseFatalOptions({ ssl, user, database }: PgClient): void {
  if (ssl && ssl !== true && typeof ssl !== 'object') {
    const remedy =
      'give true, false, or an object such as { ca }. For TLS in a URL, write `sslmode=verify-full` instead of `ssl`.';
    // A longer text can be a private key.
    throw new LockOptionsError('ssl', typeof ssl === 'string' && ssl.length > 20 ? '…' : ssl, remedy);
  }
  for (const [name, value] of Object.entries({ user, database })) {
    if (!value || typeof value === 'string') continue;
    throw new LockOptionsError(name, value, 'give it as text.');
  }
}

/** @param shown text that errors and the log repeat */
function refuseMisplacedPassword(shown: string): void {
  const remedy = 'its password is a part of another value. Begin the parameters of a URL with ?, and join them with &.';
  if (hasPassword(shown)) throw new LockOptionsError('connection', '…', remedy);
}

/** The server has a certificate that this process does not accept. */
export class CertificateError extends Error {}

/** Returns the error of an attempt to connect, with a remedy if it concerns TLS. */
export function explainConnectError(error: Error): Error {
  const { code, errors } = error as { readonly code?: unknown; readonly errors?: readonly Error[] };
  // If a host name has several addresses, Node.js has one error for each, and no message.
  if (!error.message && errors?.[0]) return errors[0];
  if (/SELF_SIGNED|^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)/.test(String(code))) {
    const remedy = 'to trust it, set `sslrootcert` in the URL or NODE_EXTRA_CA_CERTS to the file of its CA';
    return new CertificateError(`${error.message}: ${remedy}`);
  }
  if (code === 'ERR_TLS_CERT_ALTNAME_INVALID') {
    const remedy =
      'connect by the host name of the server. If it has none, and its CA signs no other server, as by default in ' +
      'Cloud SQL, write `sslmode=verify-ca&uselibpqcompat=true` beside `sslrootcert` in the URL (pg 8.16 or later)';
    return new CertificateError(`${error.message.replace(/:\s*$/, '')}: ${remedy}`);
  }
  return code === 'CERT_HAS_EXPIRED' ? new CertificateError(error.message) : error;
}

export function rowsOf(result: PgResult | readonly PgResult[]): readonly Row[] {
  return ('rows' in result ? result : result.at(-1))?.rows ?? [];
}

/** Closes a connection at once, without waiting for the server. */
export function destroyClient(client: PgClient): void {
  ignoreErrors(client);
  client.end().catch(ignore);
  client.connection?.stream?.destroy();
}

/** Closes a connection in an orderly way, and waits up to `limitMs` for the server. */
export async function closeClient(client: PgClient, limitMs: number, timers: Timers): Promise<void> {
  ignoreErrors(client);
  await withTimeout(client.end(), limitMs, timers).catch(() => client.connection?.stream?.destroy());
}

/** Ignores errors until the connection has ended. Without a listener, an error would end the process. */
function ignoreErrors(client: PgClient): void {
  const ended = (): void => {
    client.off('error', ignore);
    client.off('end', ended);
  };
  client.on('error', ignore);
  client.on('end', ended);
}

function ignore(): void {}

/** The import must be directly in a `try` block. Otherwise bundlers report a missing optional package as an error. */
async function loadPg(): Promise<object | undefined> {
  try {
    return await import('pg');
  } catch {
    return undefined;
  }
}
