import { LockOptionsError } from '../../common/errors.js';
import { describeParameter } from '../../common/redact.js';
import { findCertificateDoubt } from '../support/option-checks.js';
import { unquote } from '../support/server-url.js';
import type { RedisNodeOptions } from './redis-client.js';

/** Gets what is doubtful about an entry of `nodes`, as the rest of a sentence. */
export type Warn = (problem: string) => void;

/** Options that the application can't change. A lock command that the client sends later than requested does harm. */
export const REQUIRED = {
  enableOfflineQueue: false,
  autoResendUnfulfilledCommands: false,
  maxRetriesPerRequest: 0,
  lazyConnect: false,
  // When a server announces maintenance, ioredis 6.2 refuses commands for a moment, and forgets the configured address.
  maintNotifications: 'disabled',
};

const NUMBERS = new Set([
  ...['family', 'protocol', 'keepAlive', 'connectTimeout', 'disconnectTimeout', 'commandTimeout', 'socketTimeout'],
  ...['maxRetriesPerRequest', 'maxLoadingRetryTime', 'sentinelCommandTimeout', 'sentinelMaxConnections'],
  ...['blockingTimeout', 'blockingTimeoutGrace', 'maintRelaxedCommandTimeout', 'maintRelaxedSocketTimeout'],
]);
const BOOLEANS = new Set([
  ...['noDelay', 'enableOfflineQueue', 'enableReadyCheck', 'autoResubscribe', 'autoResendUnfulfilledCommands'],
  ...['lazyConnect', 'readOnly', 'stringNumbers', 'enableAutoPipelining', 'disableClientInfo', 'monitor'],
  ...['enableTLSForSentinelMode', 'updateSentinels', 'failoverDetector', 'showFriendlyErrorStack'],
]);
const FUNCTIONS = new Set(['retryStrategy', 'reconnectOnError', 'sentinelRetryStrategy', 'sentinelReconnectStrategy']);
const OTHERS = new Set([
  ...['host', 'port', 'path', 'db', 'username', 'password', 'tls', 'keyPrefix', 'connectionName', 'clientInfoTag'],
  ...['sentinels', 'name', 'role', 'sentinelUsername', 'sentinelPassword', 'sentinelTLS', 'preferredSlaves', 'natMap'],
  ...['Connector', 'scripts', 'replyMapping', 'autoPipeliningIgnoredCommands', 'himportFieldsets'],
  ...['maintNotifications', 'maintEndpointType'],
]);

/** Options that decide where the locks are. */
const LOCATION = new Set(['host', 'port', 'path', 'db', 'keyPrefix', 'name']);
/** For these, 0 usually means no limit. But ioredis would fail each command at once. */
const REPLY_TIMEOUTS = new Set(['commandTimeout', 'socketTimeout', 'sentinelCommandTimeout']);

/** How other clients call an option, and what to do instead. */
const REMEDIES = new Map([
  ['ssl', 'For TLS, begin the URL with rediss://, or give `tls: {}`.'],
  ['ca', 'Put it into the option `tls`.'],
  ['user', 'Call it `username`.'],
  ['database', 'Call it `db`, but stop all instances first, because this moves their locks.'],
]);

/**
 * Returns the options and the parameters of the URL in the types that ioredis needs, and the URL without parameters.
 * ioredis reads them as text: it takes 'false' for true, and ends the process for a `connectTimeout` of '5000'.
 */
export function toIoredisOptions({ url, ...beside }: RedisNodeOptions, warn: Warn = () => undefined): RedisNodeOptions {
  const options = convert(beside, warn);
  if (!url) return checkCombination(options, warn);
  const parsed = new URL(url);
  // `parseNode` checks that this parameter agrees with the other settings.
  if (/^(?:true|false)$/i.test(parsed.searchParams.get('ssl') ?? '')) parsed.searchParams.delete('ssl');
  const parameters = convert(Object.fromEntries(parsed.searchParams), warn, String(url));
  // As in ioredis, the URL wins.
  for (const [name, value] of Object.entries({ ...parameters, ...partsOf(parsed) })) {
    const ignored = options[name];
    if (ignored === undefined || ignored === null || ignored === '' || isSame(ignored, value)) continue;
    const remedy = LOCATION.has(name)
      ? 'Remove it. If you change the URL instead, stop all instances first, because this moves their locks.'
      : 'Set it in only one place.';
    warn(`has \`${name}\` beside a URL that overrides it. ${remedy}`);
  }
  const merged = checkCombination({ ...options, ...parameters }, warn);
  return { ...merged, url: String(url).replace(/\?.*/s, '') };
}

/** A login without a user or without a password also overrides the missing part. */
function partsOf({ username, password, hostname, port, pathname }: URL): Record<string, unknown> {
  const hasLogin = username !== '' || password !== '';
  return {
    ...(hasLogin
      ? { username: decodeURIComponent(username) || 'default', password: decodeURIComponent(password) }
      : {}),
    ...(hostname ? { host: hostname.replace(/^\[|\]$/g, '') } : {}),
    ...(port ? { port } : {}),
    ...(pathname.length > 1 ? { db: Number.parseInt(pathname.slice(1), 10) } : {}),
  };
}

function isSame(one: unknown, other: unknown): boolean {
  return String(one) === String(other);
}

function convert(given: RedisNodeOptions, warn: Warn, url?: string): RedisNodeOptions {
  const options: Record<string, unknown> = {};
  for (const [name, text] of Object.entries(given)) {
    const value = typeof text === 'string' ? fromText(name, text, warn) : text;
    if (value === undefined || (value === 0 && REPLY_TIMEOUTS.has(name))) continue;
    if (NUMBERS.has(name) && name.endsWith('Timeout') && value !== null && !isTimeout(value)) {
      warn(`has a \`${name}\` that is not a number of milliseconds, which is ignored.`);
      continue;
    }
    if (Object.hasOwn(REQUIRED, name)) {
      if (value === Reflect.get(REQUIRED, name)) continue;
      warn(`has \`${name}\`, which is ignored, because the store decides when a request is sent. Remove it.`);
      continue;
    }
    if (![NUMBERS, BOOLEANS, FUNCTIONS, OTHERS].some((names) => names.has(name))) warn(describeUnknown(name, url));
    // A later version of the client may know it.
    options[name] = value;
  }
  return options;
}

function isTimeout(value: unknown): boolean {
  return typeof value === 'number' && Number.isFinite(value) && value >= 0;
}

function describeUnknown(name: string, url?: string): string {
  const shown = describeParameter(name, url);
  return `has ${shown}, which is not a known option of ioredis. ${REMEDIES.get(name) ?? 'Check its name, or remove it.'}`;
}

/** Returns undefined if the default applies. */
function fromText(name: string, given: string, warn: Warn): unknown {
  const text = unquote(given);
  const ignore = (expected: string): undefined => {
    if (text !== '') warn(`has text as \`${name}\`, which is ignored. Give ${expected}.`);
    return undefined;
  };
  if (name === 'family' && /^IPv[46]$/.test(text)) return Number(text.at(-1));
  if (NUMBERS.has(name)) return /^\d+$/.test(text) ? Number(text) : ignore('a number');
  if (BOOLEANS.has(name))
    return /^(?:true|false|1|0)$/i.test(text) ? /^(?:true|1)$/i.test(text) : ignore('true or false');
  return FUNCTIONS.has(name) ? ignore('a function') : given;
}

function checkCombination(options: RedisNodeOptions, warn: Warn): RedisNodeOptions {
  const { tls, password } = options;
  // It stays on, because a password must never be sent unencrypted by a guess.
  if (typeof tls === 'string' && tls !== '' && !/^(?:true|1|RedisCloud\w+)$/i.test(tls))
    warn("has text as `tls`, and any text turns TLS on, even 'false'. Give `tls: {}` for TLS, or undefined for none.");
  const certificateDoubt = findCertificateDoubt('tls', tls);
  if (certificateDoubt !== undefined) warn(certificateDoubt);
  if (typeof password !== 'function' && !(password instanceof Promise)) return options;
  // ioredis would send the source code of the function.
  const remedy = 'it is a function or a promise. Give text, or a client of your own if the password expires.';
  throw new LockOptionsError('password', '…', remedy);
}
