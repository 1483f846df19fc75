import { LockOptionsError } from '../../common/errors.js';
import { hasPassword } from '../../common/redact.js';

/** A URL in the form that clients read correctly, and its parts without the credentials. */
export interface ServerUrl {
  readonly text: string;
  /** In lower case, without the colon. */
  readonly scheme: string;
  /** With the port, if there is one. Can be empty. */
  readonly host: string;
  /** Without the leading slash. */
  readonly path: string;
  readonly parameters: URLSearchParams;
}

export interface UrlFormat {
  /** The option, for errors. */
  readonly option: string;
  readonly schemes: readonly string[];
  /** What to give instead of a text that is no such URL. */
  readonly remedy: string;
  /** Whether the client has its own way to read a `%` in these credentials that begins no escape. */
  readonly repairsPercent?: (credentials: string) => boolean;
}

/** Leaves room for access tokens as passwords. */
const MAX_LENGTH = 32_768;
const PARTS = /^([a-z][a-z+]*):\/\/([^/?#]*)([^?#]*)(\?[^#]*)?(#.*)?$/is;
/** Parameters that can contain an `@`. In any other, it shows that the `?` belongs to a password. */
const TEXT_PARAMETER = /^(?:\w*(?:user|name|password|prefix)|options|host|schema|ssl\w+)$/i;
const ENCODE_PASSWORD =
  'encode its password with encodeURIComponent(), because it contains a character such as #, / or ?.';

/** Removes the white space and the quotes that files with environment variables leave around a value. */
export function unquote(text: string): string {
  const trimmed = text.trim();
  return /^(["'`]).*\1$/s.test(trimmed) ? trimmed.slice(1, -1).trim() : trimmed;
}

/** Like `unquote`, and removes a `# comment`, which `docker run --env-file` leaves in a value. */
export function withoutComment(url: string): string {
  const text = unquote(url);
  const start = text.search(/\s#/);
  // Before an `@`, the `#` can be a part of the password.
  if (start < 0 || text.includes('@', start)) return text;
  const address = text.slice(0, start);
  // Running instances have the space in their prefix, so removing it would move the locks.
  return /^\w.*[?&]keyPrefix=[^&]*$/.test(address) ? text : unquote(address);
}

/** Whether a value is what a variable gives that is not set, or empty. */
export function isBlank(value: unknown): boolean {
  return typeof value === 'string' ? unquote(value) === '' : !value;
}

/** The error for an address that is given without a host. Clients would connect to localhost instead. */
export function missingAddress(option: string, value: unknown): LockOptionsError {
  const remedy =
    'it names no server. Check that the variable with the address is set. If you mean a server on localhost, which ' +
    'other machines do not share, write its address.';
  return new LockOptionsError(option, value, remedy);
}

/** Whether it is a list such as `db-1,db-2`, which clients take for one name. The path of a socket can have a comma. */
export function isHostList(host: unknown): boolean {
  return typeof host === 'string' && host.includes(',') && !/[/=]/.test(host);
}

/** A `URL` object has encoded all special characters of its password, except for `%`. */
export function urlText(url: string | URL): string {
  return typeof url === 'string' ? url : url.href.replace(/%(?![\da-f]{2})/gi, '%25');
}

/** Splits a list only where the next URL begins, because a password can contain a comma. */
export function splitUrls(text: string): string[] {
  const split = (list: string): string[] => list.split(/[\s,;](?=["'`]?[a-z][a-z+]{0,20}:\/\/)/i);
  const clean = (url: string): string => unquote(url.replace(/[\s,;]{1,100}$/, ''));
  const urls = split(text)
    .map(clean)
    .filter((url) => url !== '');
  // A quote that is left encloses the whole list.
  return /^["'`]/.test(urls[0] ?? '') ? split(unquote(text)).map(clean) : urls;
}

/** Call this before an error names one of the addresses: after a split at commas, each can be a part of a password. */
export function refuseLogins(endpoints: readonly unknown[]): void {
  if (!endpoints.map(String).some((text) => text.includes('@') || hasPassword(text))) return;
  throw new LockOptionsError('endpoint', '…', 'give the user as `username` and `password`, not in the address.');
}

/** Reads a URL as people type it. @throws LockOptionsError that contains no part of the password. */
export function parseServerUrl(given: string, format: UrlFormat): ServerUrl {
  const refusal = (remedy: string, shown = given): LockOptionsError =>
    new LockOptionsError(format.option, shown, remedy);
  if (given.length > MAX_LENGTH) throw refusal(`a URL has at most ${MAX_LENGTH} characters.`, '…');
  const [, typedScheme = '', authority = '', path = '', query = '', fragment = ''] =
    PARTS.exec(withoutComment(given)) ?? [];
  const scheme = typedScheme.toLowerCase();
  if (!format.schemes.includes(scheme)) throw refusal(format.remedy);
  if (splitUrls(given).length > 1) throw refusal('it contains several URLs. Give each server on its own.', '…');
  const credentials = authority.slice(0, authority.lastIndexOf('@') + 1);
  const host = authority.slice(credentials.length);
  // Such as user:password@host:5432/name@team
  const isDatabaseName =
    credentials !== '' && /:\d+$|^localhost$|\.[a-z]+$/.test(host) && /^\/[\w-]+@[\w-]+$/.test(path);
  const endsInQuery = query
    .slice(1)
    .split('&')
    .some((pair) => pair.includes('@') && !TEXT_PARAMETER.test(pair.split('=')[0]!));
  if ((path.includes('@') && !isDatabaseName) || endsInQuery || fragment.includes('@'))
    throw refusal(/\s#/.test(given) ? `remove the comment after it, or ${ENCODE_PASSWORD}` : ENCODE_PASSWORD, '…');
  if (!URL.canParse(`${scheme}://${host}`) || hasPassword(host)) {
    const problem = isHostList(host) ? 'it has several hosts' : 'its host or port is not valid';
    throw refusal(`${problem}. Give one host, and encode the password with encodeURIComponent().`, '…');
  }
  const login = format.repairsPercent?.(credentials)
    ? credentials
    : credentials.replace(/^[^:]+|:.*/gs, encodeStrayPercent);
  const text = `${scheme}://${login}${host}${path}${query}${fragment}`;
  return { text, scheme, host, path: path.slice(1), parameters: new URLSearchParams(query) };
}

/** A text that can't be decoded was never encoded, so each `%` in it stands for itself. */
function encodeStrayPercent(text: string): string {
  try {
    decodeURIComponent(text);
    return text;
  } catch {
    return text.replaceAll('%', '%25');
  }
}
