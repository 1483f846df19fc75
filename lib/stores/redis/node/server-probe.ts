import { createHash } from 'node:crypto';
import { FailureError, type Failure } from '../../../common/failure.js';
import type { Server } from '../redis-client.js';
import { handOffRoot, markerName, probeName } from './key-names.js';
import { classify, isRedirection, textOf } from './node-errors.js';
import { unexpectedReply } from './reply-parser.js';

export interface MissingPermissions {
  /** Commands or keys that the user may not use. Without them no lock works. */
  readonly commands: readonly string[];
  /** Commands that the server offers to no user, or not in scripts. Without them no lock works. */
  readonly unsupported: readonly string[];
  /** Why scripts can't publish. Waiting callers then poll. */
  readonly publishError: string | undefined;
  /** Why the server refuses writes at present, for example because it is a replica. */
  readonly writeError: string | undefined;
}

/**
 * Runs all commands of the lock scripts on keys that don't exist. Redis still refuses what the user may not do. The
 * message is not empty, because 0.11.0 would take its sender for a release without a roll call.
 * For a server of a Cluster, the keys are arguments, because it may not have their slot. They must
 * share a slot even then: after a command across slots in a script, Valkey 9 fails the scripts of all clients.
 */
const PROBE = `
local keys, refusals = #KEYS > 0 and KEYS or { ARGV[2], ARGV[3] }, {}
local function try(name, ...)
  local reply = redis.pcall(name, ...)
  if type(reply) == 'table' and reply.err then refusals[#refusals + 1] = name .. ' ' .. reply.err end
end
try('SET', keys[1], '', 'XX', 'PX', 1, 'GET')
try('GET', keys[1])
try('DEL', keys[1], keys[2])
try('PTTL', keys[1])
try('PEXPIRE', keys[1], 1)
try('TIME')
if keys[3] then try('GET', keys[3]) end
try('PUBLISH', ARGV[1], 'probe')
return refusals`;
const PROBE_SHA = createHash('sha1').update(PROBE).digest('hex');

const CONCERNS_KEYS = /\bkeys?\b/;
const UNSUPPORTED = /unknown (?:\w+ )?command|not allowed from script|not supported|unsupported|syntax error/i;
const REFUSES_WRITES = /\b(?:READONLY|OOM|MISCONF|NOREPLICAS) .*/;

/** @throws the error of the script, unless it is about permissions or commands. */
export async function findMissingPermissions(
  server: Server,
  options: { isCluster: boolean; hasQuarantine: boolean; prefix: string; root: string },
): Promise<MissingPermissions> {
  const { isCluster, hasQuarantine, prefix, root } = options;
  const names = [probeName(root), `${probeName(root)}:fence`];
  const keys = isCluster ? [] : [...names, ...(hasQuarantine ? [markerName(root)] : [])];
  const args = [...keys, prefix + handOffRoot(root), ...(isCluster ? names.map((name) => prefix + name) : [])];
  const [evaluated, evaluatedBySha] = await Promise.allSettled([
    server.eval(PROBE, keys.length, ...args),
    // Requests for locks use this command.
    server.evalsha(PROBE_SHA, keys.length, ...args),
  ]);
  const errors = new Map<string, unknown>();
  for (const [command, result] of [['EVAL', evaluated] as const, ['EVALSHA', evaluatedBySha] as const]) {
    if (result.status === 'fulfilled') continue;
    const { kind, serverCode } = classify(result.reason);
    if (kind === 'permission' || UNSUPPORTED.test(textOf(result.reason))) errors.set(command, result.reason);
    else if (serverCode !== 'NOSCRIPT') throw result.reason;
  }
  const succeeded = [evaluated, evaluatedBySha].find((result) => result.status === 'fulfilled');
  const refusals = succeeded ? succeeded.value : [];
  if (!Array.isArray(refusals)) throw new FailureError(unexpectedReply(refusals));
  for (const refusal of refusals as string[]) {
    const [command = '', error = ''] = /^(\S+) (.*)$/s.exec(refusal)?.slice(1) ?? [];
    errors.set(command, error);
  }
  const denied = new Set<string>();
  const unsupported: string[] = [];
  let publishError: string | undefined;
  for (const [command, error] of errors) {
    if (classify(error).kind === 'permission') {
      if (command === 'PUBLISH') publishError = `NOPERM its user may not PUBLISH to channels such as ${root}*`;
      else denied.add(CONCERNS_KEYS.test(textOf(error)) ? `keys such as ${root}*` : command);
    } else if (!isCluster && UNSUPPORTED.test(textOf(error))) {
      // Some services refuse only scripts without keys, which locks don't send.
      if (command === 'PUBLISH') publishError = 'it does not offer PUBLISH in scripts';
      else unsupported.push(command);
    }
  }
  return {
    commands: [...denied],
    unsupported,
    publishError,
    writeError: REFUSES_WRITES.exec(textOf(errors.get('SET') ?? ''))?.[0],
  };
}

/**
 * What is behind an address.
 * - `single`: a script may use any keys.
 * - `sharded`: a proxy serves all keys, but those of a script must share a slot.
 * - `member`: one server of a Cluster, which redirects the keys of the others.
 */
export type Topology = 'single' | 'sharded' | 'member';

/** So many that no member of a Cluster has them all by chance. */
const PROBED_SLOTS = 16;

/** The script touches no key, and a sharded server refuses it before it runs. Undefined after any other error. */
export async function findTopology(server: Server, root: string, prefix = ''): Promise<Topology | undefined> {
  const errorFor = (...keys: string[]): Promise<Failure | undefined> =>
    server.eval('return 0', keys.length, ...keys).then(() => undefined, classify);
  const names = Array.from({ length: PROBED_SLOTS }, (_, index) => probeName(root, String(index)));
  const refusal = await errorFor(...names);
  // A hash tag in the prefix gives all names one slot, so that a member runs the script too.
  if (!refusal && prefix.includes('{') && (await hasOtherShards(server, names))) return 'member';
  if (refusal?.kind !== 'cross-slot') return refusal ? undefined : 'single';
  const errors = await Promise.all(names.map((name) => errorFor(name)));
  return errors.some((error) => error && isRedirection(error)) ? 'member' : 'sharded';
}

/** A client adds no prefix to an argument. Each script has one key, because Valkey 9 fails after keys across slots. */
const READ_ARGUMENT = "return redis.call('PTTL', ARGV[1])";

/**
 * A Cluster with one shard works like a primary with replicas, so only a proof of further shards counts. Dragonfly may
 * only report a Cluster.
 * @param names of keys in different slots
 */
async function hasOtherShards(server: Server, names: readonly string[]): Promise<boolean> {
  const info = String(await server.info?.().catch(() => undefined));
  if (!info.includes('cluster_enabled:1') || info.includes('dragonfly_version:')) return false;
  const shards = /^cluster_size:(\d+)/m.exec(String(await server.cluster?.('INFO').catch(() => undefined)))?.[1];
  if (shards !== undefined) return Number(shards) > 1;
  // The user may not run CLUSTER.
  const errors = await Promise.all(names.map((name) => server.eval(READ_ARGUMENT, 0, name).then(() => '', textOf)));
  return errors.some((error) => error.includes('non local key'));
}
