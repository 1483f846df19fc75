import { toPrintable } from './printable.js';

const LONGEST_SHOWN = 80;
const SERVER_URL = /\b(?!file:|webpack:)[a-z][a-z\d+]{0,19}:\/\/\S+/gi;
/** It ends at its first quote if that ends a string of JSON, and no host follows it. */
const URL_IN_JSON = /\b[a-z][a-z\d+]{0,19}:\/\/[^\s"]*(?:(?<!\\)(?="(?:[,}\]]|$)(?![^"]*@))|\S*)/gi;
const LONGEST_URL_WITH_JSON = 2000;
/** The configuration of a request has its headers and its body after its URL, also as pairs or as JSON in JSON. */
const SECRET_FIELD =
  /((?:key|pass|secret|token|auth|cookie|credential|signature|session|jwt)[\w-]{0,20}(?:\\{0,9}"[:,]|=)).*/i;
const CLOSING_PUNCTUATION = /['`)\]}>.,:]{0,4}$/;
/** A segment of a path with this length can be a token, as in the URL of a webhook. */
const LONG_SEGMENT = /\/[^/;&?#]{20,}/g;
/** The query, the fragment, and parameters after another separator. */
const PARAMETERS = /([;&?#]).*/;
const PASSWORD_TO_END_OF_LINE = /((?:password|passwd|pwd)(?:\s*=|":)).*/gi;
/** A short word after `Bearer` is no token, as in `Missing Bearer token`. */
const LABELED_SECRET = /((?:password|secret): *|(?:secret|token)(?:=|": *")|Bearer (?=\S{16}))\S+/gi;
/** As in `user:secret@host`. A path such as `file:///app/@nestjs` is none. */
const PASSWORD_BEFORE_HOST = /:[^\s"/\\]{1,200}@/g;
const ERROR_FIELDS = ['code', 'message', 'error', 'err'];

function shorten(text: string): string {
  return text.length > LONGEST_SHOWN ? `${text.slice(0, LONGEST_SHOWN)}…` : text;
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

/** Returns the message of an error from outside this module, without the credentials in it. */
export function messageOf(error: unknown): string {
  return redact(error instanceof Error ? error.message : describeThrown(error, withoutPaths));
}

/** Describes an error of the application with its stack. It keeps more text than `messageOf`, such as JSON and paths. */
export function stackOf(error: unknown): string {
  const stack = isError(error) || lacksText(error) ? findError(error)?.stack : undefined;
  const text = typeof stack === 'string' && stack !== '' ? stack : describeThrown(error, (part) => part);
  return withoutPasswords(text, withPathAndJson);
}

/** Keeps the path of a URL, and the JSON after it up to a field that can be a secret. */
function withPathAndJson(word: string): string {
  if (word.length > LONGEST_URL_WITH_JSON) return withoutCredentials(word);
  return word.replace(URL_IN_JSON, withoutSecrets).replace(SECRET_FIELD, '$1…');
}

function withoutPaths(text: string): string {
  return withoutPasswords(text, withoutCredentials);
}

/** @param clean gets the text from a URL to the next space, if that can contain a secret */
function withoutPasswords(text: string, clean: (word: string) => string): string {
  return text
    .replace(SERVER_URL, (word) => (/[@=]/.test(word) ? clean(word) : word))
    .replace(PASSWORD_BEFORE_HOST, ':…@')
    .replace(PASSWORD_TO_END_OF_LINE, '$1…')
    .replace(LABELED_SECRET, '$1…');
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
function describeThrown(thrown: unknown, clean: (text: string) => string): string {
  if (!lacksText(thrown)) return String(thrown);
  const inner = findError(thrown);
  if (inner) return clean(String(inner));
  const parts = ERROR_FIELDS.map((name) => thrown[name]).filter((value) => ['string', 'number'].includes(typeof value));
  return clean(parts.join(': ')) || `an object with the fields { ${shorten(Object.keys(thrown).join(', '))} }`;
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

/** Like `withoutCredentials`, but keeps the short segments of the path, and the punctuation after the URL. */
function withoutSecrets(text: string): string {
  const end = text.search(CLOSING_PUNCTUATION);
  const url = parseIfCertain(text.slice(0, end));
  if (!url) return `…${text.slice(end)}`;
  const withoutParameters = `${url.host}${url.pathname}${url.search}${url.hash}`.replace(PARAMETERS, '$1…');
  return `${url.protocol}//${withoutParameters.replace(LONG_SEGMENT, '/…')}${text.slice(end)}`;
}

/** Returns undefined if the host isn't certain, because a password can contain any character. */
function parseIfCertain(address: string): URL | undefined {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  // An `@` after the host means that what looks like the host can be the beginning of a password.
  if (!url?.host || hasPassword(address) || `${url.pathname}${url.search}${url.hash}`.includes('@')) return undefined;
  return url;
}
