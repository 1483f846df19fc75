import { LockOptionsError } from '../../common/errors.js';

/** Options and parameters with which clients and ORMs switch TLS on or off. */
const SWITCH = /^(?:tls|ssl|sslmode|usessl|requiressl)$/i;
/** `allow` and `prefer` accept a connection without TLS. */
const OFF = /^(?:false|0|no|off|disabled?|allow|prefer)$/i;
/** These imply TLS, unless a switch stands beside them. */
const CERTIFICATE = /^(?:ca|sslrootcert|sslaccept|ssl_cert_reqs)$/i;
/** Where node-redis, BullMQ, TypeORM, Sequelize and MikroORM keep further settings of a connection. */
const NESTED = ['url', 'connectionString', 'socket', 'connection', 'extra', 'dialectOptions', 'driverOptions'];
/** Enough for `driverOptions.connection.connectionString`. It also ends a cycle. */
const MAX_DEPTH = 3;

/**
 * Returns the setting with which a URL or the options of a connection ask for TLS, in the form of any library. A store
 * whose client would ignore it must not connect, because it would send its password as plain text.
 */
export function findTlsRequest(given: unknown, depth = 0): string | undefined {
  if (typeof given === 'string' || given instanceof URL) {
    const url = String(given);
    if (/^\W*(?:redis|valkey)s:/i.test(url)) return 'rediss';
    return findAmong([...new URLSearchParams(/\?([^#]*)/.exec(url)?.[1])]);
  }
  if (typeof given !== 'object' || given === null || depth > MAX_DEPTH) return undefined;
  for (const name of NESTED) {
    const nested = findTlsRequest(Reflect.get(given, name), depth + 1);
    if (nested !== undefined) return `${nested} in ${name}`;
  }
  return findAmong(Object.entries(given));
}

/** The error for a result of `findTlsRequest` that has no effect. */
export function ignoredTls(request: string, remedy: string): LockOptionsError {
  const problem = 'it has no effect, so the password would be sent as plain text.';
  return new LockOptionsError(
    'TLS setting',
    request,
    `${problem} ${remedy} If the server has no TLS, remove the setting.`,
  );
}

function findAmong(settings: readonly (readonly [string, unknown])[]): string | undefined {
  const deciding = settings.some(([name]) => SWITCH.test(name)) ? SWITCH : CERTIFICATE;
  const isOn = (value: unknown): boolean => Boolean(value) && !(typeof value === 'string' && OFF.test(value.trim()));
  return settings.find(([name, value]) => deciding.test(name) && isOn(value))?.[0];
}
