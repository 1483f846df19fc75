import { toPrintable } from './printable.js';

const LONGEST_SHOWN = 80;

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
  const text = error instanceof Error ? error.message : String(error);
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

/** Returns the scheme and the host, or `…` if the host isn't certain, because a password can contain any character. */
function withoutCredentials(address: string): string {
  const url = URL.canParse(address) ? new URL(address) : undefined;
  // An `@` after the host means that what looks like the host can be the beginning of a password.
  if (!url?.host || hasPassword(address) || `${url.pathname}${url.search}${url.hash}`.includes('@')) return '…';
  return `${url.protocol}//${url.host}`;
}
