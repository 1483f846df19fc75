import { LockOptionsError } from '../../common/errors.js';

/** Certificates and keys in PEM format. */
export interface TlsOptions {
  /** The certificate authority of the servers. Default: those that Node.js trusts. */
  readonly ca?: string | Buffer;
  /** The certificate of this client, if the servers require one. */
  readonly cert?: string | Buffer;
  /** The private key for `cert`. */
  readonly key?: string | Buffer;
}

/** The user and the password of a client. */
export interface Credentials {
  readonly username: string;
  readonly password: string;
}

const TLS_OPTIONS = ['ca', 'cert', 'key'];

/** @throws LockOptionsError that names the first unknown option */
export function refuseUnknown(what: string, options: object, known: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new LockOptionsError(what, unknown, `known are ${known.join(', ')}.`);
}

/** @throws LockOptionsError with `remedy` if `options` is not an object, or that names its first unknown option */
export function checkOptionsObject(name: string, options: unknown, known: readonly string[], remedy: string): void {
  if (typeof options !== 'object' || options === null) throw new LockOptionsError(name, options, remedy);
  refuseUnknown(`${name} option`, options, known);
}

/** @throws LockOptionsError if only one of two options is given that belong together */
function requireBothOrNone<T>(one: keyof T & string, other: keyof T & string, options: T): void {
  if ((options[one] === undefined) === (options[other] === undefined)) return;
  const missing = options[one] === undefined ? one : other;
  throw new LockOptionsError(missing, undefined, `give \`${one}\` and \`${other}\` together.`);
}

/** @throws LockOptionsError if only one of both is given, or if one is not a text */
export function toCredentials(login: Partial<Credentials>): Credentials | undefined {
  requireBothOrNone('username', 'password', login);
  const { username, password } = login;
  if (username === undefined) return undefined;
  if (typeof username !== 'string' || username === '') {
    throw new LockOptionsError('username', username, 'give the name of the user as text.');
  }
  // The error must not show the password.
  if (typeof password !== 'string') throw new LockOptionsError('password', typeof password, 'give it as text.');
  return { username, password };
}

/** Returns a warning if the `ca` of these TLS options is not a certificate. Node.js then trusts no authority at all. */
export function findCertificateDoubt(option: string, tls: unknown): string | undefined {
  const { ca } = (tls ?? {}) as TlsOptions;
  if (typeof ca !== 'string' || ca === '' || /-----BEGIN [A-Z\d ]+-----\s*\n/.test(ca)) return undefined;
  return `has no certificate in \`${option}.ca\`. Give the content of the file with its line breaks, not its path.`;
}

/** @throws LockOptionsError for invalid options */
export function checkTls(tls: TlsOptions | undefined): void {
  if (tls === undefined) return;
  const remedy = 'give an object such as { ca, cert, key }, or {} to trust the usual authorities.';
  checkOptionsObject('tls', tls, TLS_OPTIONS, remedy);
  requireBothOrNone('cert', 'key', tls);
}
