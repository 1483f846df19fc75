import { hasMethods } from '../common/has-methods.js';
import { toMs, type Duration } from '../common/duration.js';
import { LockOptionsError } from '../common/errors.js';
import { quote } from '../common/redact.js';
import { isClaimed, tokenOf, type FencingLock, type LockOrToken } from './fence.js';

/** A client of ioredis or iovalkey, for a single Redis, a Sentinel group or a Cluster. */
export interface ScriptingClient {
  eval(script: string, keyCount: number, ...args: string[]): Promise<unknown>;
}

/** A client of node-redis. */
export interface NodeRedisScriptingClient {
  eval(script: string, options: { keys: string[]; arguments: string[] }): Promise<unknown>;
}

/** A value for `fencedSet`. It also needs `lock`, or the `token` that `@FencingToken()` injects. */
export interface FencedValue {
  readonly value: string;
  /** How long Redis keeps the value. Default: without limit. A day later, an earlier holder could write again. A number means seconds. */
  readonly ttl?: Duration;
}

/** How much longer than its value a token is kept. */
const TOKEN_EXTRA_TTL_MS = 86_400_000;

/** The first item of each reply is the token that the key has afterwards. */
const CHECK = `
local token = ARGV[1]
local latest = redis.call('GET', KEYS[2])
if tonumber(latest or 0) > tonumber(token) then return { latest } end`;

const SET = `${CHECK}
local ttl = ARGV[3]
if ttl == '' then
  redis.call('SET', KEYS[1], ARGV[2])
  redis.call('SET', KEYS[2], token)
else
  redis.call('SET', KEYS[1], ARGV[2], 'PX', ttl)
  redis.call('SET', KEYS[2], token, 'PX', ttl + ${TOKEN_EXTRA_TTL_MS})
end
return { token }`;

const GET = `${CHECK}
local left = redis.call('PTTL', KEYS[2])
if left == -1 then -- no ttl
  redis.call('SET', KEYS[2], token)
else
  redis.call('SET', KEYS[2], token, 'PX', math.max(left, ${TOKEN_EXTRA_TTL_MS}))
end
return { token, redis.call('GET', KEYS[1]) }`;

/**
 * Sets a Redis key, unless a later holder of the lock has already used it. You can read the key with a normal `GET`. If
 * the new value depends on the old one, read that with `fencedGet`.
 *
 * ```ts
 * const total = await fencedGet(redis, 'total', lock);
 * await fencedSet(redis, 'total', { value: String(Number(total) + 1), lock });
 * ```
 *
 * @throws StaleTokenError if a later holder has called `fencedSet` or `fencedGet` for this key. The key is unchanged.
 * @throws LockOptionsError for invalid arguments.
 */
export async function fencedSet(
  redis: ScriptingClient | NodeRedisScriptingClient,
  key: string,
  fenced: FencedValue & ({ readonly token: number | undefined } | { readonly lock: FencingLock | undefined }),
): Promise<void> {
  const { value, ttl } = fenced;
  if (typeof value !== 'string') {
    throw new LockOptionsError('value', value, 'give text, such as from JSON.stringify().');
  }
  const lock = 'token' in fenced ? fenced : fenced.lock;
  await run(redis, SET, key, lock, value, ttl === undefined ? '' : String(toMs('ttl', ttl, 1)));
}

/**
 * Reads a Redis key, and claims it for the holder of the lock in the same step. After that, `fencedSet` refuses lower
 * tokens, so an earlier holder can't change the value between your read and your write. Returns null if the key doesn't
 * exist.
 * @throws StaleTokenError if a later holder has called `fencedSet` or `fencedGet` for this key.
 * @throws LockOptionsError for invalid arguments.
 */
export async function fencedGet(
  redis: ScriptingClient | NodeRedisScriptingClient,
  key: string,
  lock: LockOrToken,
): Promise<string | null> {
  const reply = await run(redis, GET, key, lock);
  if (reply.length !== 2) throw unexpectedReply();
  return reply[1] as string | null;
}

async function run(
  redis: ScriptingClient | NodeRedisScriptingClient,
  script: string,
  key: string,
  lock: LockOrToken,
  ...args: string[]
): Promise<readonly unknown[]> {
  if (!hasMethods(redis, 'eval')) {
    throw new LockOptionsError('redis', redis, 'give a client of ioredis, iovalkey or node-redis.');
  }
  const token = tokenOf(lock);
  const reply = await evaluate(redis, script, [key, tokenKey(key)], [String(token), ...args]);
  // Only the token shows that this is the reply of the script.
  const place = `the key ${quote(tokenKey(key))}`;
  if (!Array.isArray(reply) || !isClaimed(reply[0], key, token, place)) throw unexpectedReply();
  // A type mapping of node-redis can turn text into buffers.
  return reply.map((each) => (Buffer.isBuffer(each) ? each.toString() : each));
}

/** The scripts are short, so their hashes would save nearly nothing, and cost a round trip after each restart. */
function evaluate(redis: object, script: string, keys: string[], args: string[]): Promise<unknown> {
  if (hasMethods(redis, 'evalSha')) return (redis as NodeRedisScriptingClient).eval(script, { keys, arguments: args });
  return (redis as ScriptingClient).eval(script, keys.length, ...keys, ...args);
}

/** Doesn't contain the reply, which may be the result of another command, with secret data. */
function unexpectedReply(): Error {
  return new Error(
    'The script of a guarded write may not have run, because the client returned an unexpected reply. If the client is in a transaction (MULTI), use another client for guarded writes.',
  );
}

/** Redis Cluster chooses the slot of a key with such a hash tag by the text between the braces. */
const HASH_TAG = /^[^{]*\{([^}]+)\}/;

/** Returns the key that stores the token, in the same Cluster slot as `key`. Different keys never share a token key. */
function tokenKey(key: string): string {
  if (typeof key !== 'string' || key === '') throw new LockOptionsError('key', key, 'give a non-empty string.');
  if (HASH_TAG.test(key)) return `${key}:fence`;
  if (!key.includes('}')) return `fence:{${key}}`;
  const remedy =
    "it has a brace outside of a hash tag, so its token can't be stored in the same Cluster slot. Encode the braces.";
  throw new LockOptionsError('key', key, remedy);
}
