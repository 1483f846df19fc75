import { LockError } from './lock-error.js';
import { toPrintable } from './printable.js';

const LONGEST_SHOWN = 80;
const LONGEST_HEADLINE = 200;
/** A long error keeps this many characters at each end, so that its stack still shows where it was thrown. */
const KEPT_OF_ERROR = 2000;
const SERVER_URL = /\b(?!file:|webpack:)[a-z][a-z\d+]{0,19}:\/\/\S+/gi;
const WEB_URL = /\b(?:http|ws)s?:\/\/[^\s"<\\]+/gi;
const END_OF_JSON_STRING = /^"[,}\]](?![^"]*@)/;
const CLOSING_PUNCTUATION = /['`)\]}>.,:]{1,4}$/;
const POSITION_IN_FRAME = /:\d+:\d+\)?$/;
const UUID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/i;
/** The secret after such a label can continue behind the next space. `grant_type=password` is no label. */
const OPEN_LABEL = /(?<!type=)(?:password|passwd|pwd)(?:":|:?$)|(?:secret:|token":|Bearer)$/i;
/** Such a segment of a path can be the token of a webhook. With `{20,}`, a huge one would overflow the stack. */
const LONG_SEGMENT = /(?<!:\/)\/[^/;&?#]{20}[^/;&?#]*/g;
/** The query, the fragment, and parameters after another separator. */
const PARAMETERS = /([;&?#]|[^\w/.=-][^/=;&?#]{0,40}=).*/;
const PASSWORD_TO_END_OF_LINE = /((?:password|passwd|pwd)(?:\s*=|":)).*/gi;
/** The label can be in a hidden word. A short word after `Bearer` is no token, as in `Missing Bearer token`. */
const LABELED_SECRET =
  /(?=\S)(?<=(?:password|secret): *|(?:secret|token|api[_-]?key)(?:=|": *")|Bearer (?=\S{16}))\S+/gi;
/** As in `user:secret@host`. A path such as `file:///app/@nestjs` is none. */
const PASSWORD_BEFORE_HOST = /:[^\s"/\\]{1,200}@/g;
const ERROR_NAME = /^\w*(?:Error|Exception)(?:: |$)/i;
/** The error of a child process repeats its command line, where a password needs no label, as in `-psecret`. */
const COMMAND_ARGUMENTS = /(Command (?:failed|timed out|was killed)[^:]*: (?:[\w./-]+(?: |$))?)(.*)/;
const ERROR_FIELDS = ['code', 'message', 'error', 'err'];

/** Keeps at most `length` characters before the ellipsis, and no half of a surrogate pair. */
export function shorten(text: string, length = LONGEST_SHOWN): string {
  return text.length > length ? `${text.substring(0, length).replace(/\p{Surrogate}$/u, '')}…` : text;
}

export function quote(text: string): string {
  return toPrintable(JSON.stringify(shorten(text)));
}

/** Returns how an invalid value appears in an error. A URL with credentials can be given for any option by mistake. */
export function describeValue(value: unknown): string {
  if (isAddress(value)) return quote(withoutCredentials(value));
  if (typeof value === 'string') return quote(value);
  if (typeof value === 'function') return 'function';
  if (value instanceof Date && !Number.isNaN(value.getTime())) return value.toISOString();
  if (typeof value === 'object' && value !== null) return Array.isArray(value) ? 'array' : 'object';
  return shorten(String(value));
}

/** Returns the message of any error for a log. */
export function fullMessageOf(error: Error): string {
  return error instanceof LockError ? error.fullMessage : error.message;
}

/** Returns the message of an error from outside this module, without the credentials in it. */
export function messageOf(error: unknown): string {
  if (error instanceof Error) return redact(fullMessageOf(error));
  return redact(lacksText(error) ? withoutPasswords(describeThrown(error), withoutCredentials) : String(error));
}

/** Describes an error of the application with its stack. It keeps more text than `messageOf`, such as paths. */
export function stackOf(error: unknown): string {
  const stack = isError(error) || lacksText(error) ? findError(error)?.stack : undefined;
  return toLogText(typeof stack === 'string' && stack !== '' ? stack : describeThrown(error));
}

/** Describes an error that can come from the application, without its stack. Never throws. */
export function summaryOf(error: unknown): string {
  // A key such as `password:42` is no secret, and can be the only trace of lost work.
  if (error instanceof LockError) return messageOf(error);
  try {
    return redact(toLogText(describeThrown(error)));
  } catch {
    return 'an error without a text';
  }
}

/** Returns the class of an error and the first line of its `summaryOf`, as in `RangeError: Too many`. */
export function headlineOf(error: unknown): string {
  const [firstLine = ''] = summaryOf(error)
    .replace(ERROR_NAME, '')
    .trim()
    .split(/[\r\n]/, 1);
  const line = firstLine.replace(COMMAND_ARGUMENTS, (_, program: string, rest: string) => program + (rest && '…'));
  const type = (error as object | null)?.constructor?.name || 'Error';
  return shorten(line ? `${type}: ${line}` : type, LONGEST_HEADLINE);
}

/** Each error of the application passes this function. It cuts last, because a part of a secret is not recognized. */
function toLogText(text: string): string {
  const safe = withoutPasswords(text, withoutJson).replace(WEB_URL, withoutTokens);
  return safe.length > 2 * KEPT_OF_ERROR ? `${safe.slice(0, KEPT_OF_ERROR)} … ${safe.slice(-KEPT_OF_ERROR)}` : safe;
}

/** Drops the JSON after a URL, and the path of a web address, which can contain a key. */
function withoutJson(word: string): string {
  const [address = ''] = word.split('"', 1);
  const json = word.slice(address.length);
  const canEndInPassword = json.includes('@') && !END_OF_JSON_STRING.test(json);
  const url = canEndInPassword
    ? undefined
    : (parseIfCertain(address) ?? parseIfCertain(address.replace(CLOSING_PUNCTUATION, '')));
  const path = url && address.search(WEB_URL) !== 0 ? `${url.pathname}${url.search}${url.hash}` : '';
  const kept = url ? `${url.protocol}//${url.host.replace(/=.*/, '=…')}${path}` : '…';
  const shown = kept.replace(PARAMETERS, '$1…').replace(LONG_SEGMENT, '/…');
  const label = hasPassword(json) ? 'password=' : (OPEN_LABEL.exec(word)?.[0] ?? '');
  return shown.endsWith(label) ? shown : `${shown} ${label}`;
}

/** Hides long segments. A UUID usually names a record, and a stack of Deno has web addresses. */
function withoutTokens(address: string): string {
  if (POSITION_IN_FRAME.test(address)) return address;
  return address.replace(LONG_SEGMENT, (segment) => (segment.replace(UUID, '').match(LONG_SEGMENT) ? '/…' : segment));
}

/** @param clean gets the text from a URL to the next space, if that can contain a secret */
function withoutPasswords(text: string, clean: (word: string) => string): string {
  return text
    .replace(SERVER_URL, (word) => (/[@=]/.test(word) ? clean(word) : word))
    .replace(PASSWORD_BEFORE_HOST, ':…@')
    .replace(PASSWORD_TO_END_OF_LINE, '$1…')
    .replace(LABELED_SECRET, '…');
}

/** Some clients reject with an object around their error, such as `{ err, url }` for RabbitMQ. */
function findError(thrown: unknown): Error | undefined {
  const { err, error, cause } = Object(thrown) as Record<string, unknown>;
  return [thrown, err, error, cause].find(isError);
}

/** Also true of an error from another realm. The page of the dashboard bundles this file, so it can't use `node:util`. */
function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]';
}

/** Shows only the fields of a plain object that describe an error, because any other one can be a password. */
function describeThrown(thrown: unknown): string {
  if (!lacksText(thrown)) return String(thrown);
  const inner = findError(thrown);
  if (inner) return String(inner);
  const parts = ERROR_FIELDS.map((name) => thrown[name]).filter((value) => ['string', 'number'].includes(typeof value));
  return parts.join(': ') || `an object with the fields { ${shorten(Object.keys(thrown).join(', '))} }`;
}

/** Whether `String()` would throw, or say nothing about the value. */
function lacksText(value: unknown): value is Record<string, unknown> {
  if (typeof value !== 'object' || value === null) return false;
  const object: { readonly toString?: () => string } = value;
  return typeof object.toString !== 'function' || object.toString() === '[object Object]';
}

function redact(text: string): string {
  return text.replace(/\S+/g, (word) => {
    const colon = word.indexOf(':');
    return colon >= 0 && /[@=]/.test(word.slice(colon)) ? withoutCredentials(word) : word;
  });
}

/** Whether a value may be the address of a server, which can contain credentials. */
export function isAddress(value: unknown): value is string {
  return typeof value === 'string' && /[@=]|\/\//.test(value);
}

/** Whether it has a parameter such as `;password=`. After a wrong separator, clients read that as a part of another value. */
export function hasPassword(text: string): boolean {
  return /(?:password|passwd|pwd)\s*=/i.test(text);
}

/** Returns how a warning names an unknown parameter, which can be one of `url`. */
export function describeParameter(name: string, url = ''): string {
  if (hasPassword(url.slice(0, url.lastIndexOf(name)))) return 'a parameter after the password (write & in it as %26)';
  // Any other text can be a part of a password.
  return /^[a-z][\w-]{0,39}$/i.test(name) ? `\`${name}\`` : 'a parameter';
}

/** Returns the scheme and the host, or `…` if the host isn't certain. */
function withoutCredentials(address: string): string {
  const url = parseIfCertain(address);
  return url ? `${url.protocol}//${url.host}` : '…';
}

/** Returns undefined if the host isn't certain, because a password can contain any character. */
function parseIfCertain(address: string): URL | undefined {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  // An `@` after the host means that what looks like the host can be the beginning of a password.
  if (!url?.host || hasPassword(address) || `${url.pathname}${url.search}${url.hash}`.includes('@')) return undefined;
  return url;
}
