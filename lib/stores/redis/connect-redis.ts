import { DEFAULT_TTL_MS, fromMsOrText, SHORTEST_TTL_MS } from '../../common/duration.js';
import { LockOptionsError } from '../../common/errors.js';
import { checkFlags, checkNames, invalidNumber, refuseEmptyEntries } from '../../common/options.js';
import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { checkLog, toSafeLog } from '../../common/safe-log.js';
import { parseNode } from './node-address.js';
import type { RedisNodeEntry } from './redis-client.js';
import type { RedisStoreOptions } from './open-redlock.js';
import type { RedlockStore } from './redlock.store.js';

export const REDIS_STORE_OPTIONS: readonly string[] = [
  'nodes',
  'namespace',
  'ttlMs',
  'nodeTimeout',
  'quarantine',
  'replicas',
  'allowEviction',
  'readOnly',
  'log',
] satisfies (keyof RedisStoreOptions)[];
/** Other modules take their connection to Redis under these names. */
const CONNECTION_OPTIONS = [
  'host',
  'port',
  'url',
  'username',
  'password',
  'db',
  'tls',
  'connection',
  'redis',
  'client',
];

/**
 * Connects to the nodes, and waits for up to 2 s until they are ready. Unreachable nodes are logged, and used later.
 * @throws LockOptionsError
 */
export async function connectRedis(
  options: RedisStoreOptions,
  runtime: Runtime = systemRuntime,
): Promise<RedlockStore> {
  checkNames('connectRedis', options, REDIS_STORE_OPTIONS, adviseOnConnectionOption);
  checkFlags({ allowEviction: options.allowEviction, readOnly: options.readOnly });
  const ttlMs = fromMsOrText('ttlMs', options.ttlMs ?? DEFAULT_TTL_MS, SHORTEST_TTL_MS);
  const logger = checkLog(options.log);
  const log = toSafeLog((message: string) => logger?.warn(message));
  const nodes = checkNodes(options.nodes, log);
  checkReplicas(options.replicas);
  // Loaded on demand, so that applications with another store don't load all of it.
  const { openRedlock } = await import('./open-redlock.js');
  return openRedlock({ ...options, nodes, ttlMs, log }, runtime);
}

/** Returns undefined unless an option of this name belongs into `nodes`. */
export function adviseOnConnectionOption(name: string): string | undefined {
  if (!CONNECTION_OPTIONS.includes(name)) return undefined;
  return "the connection to Redis goes into `nodes`, as in `nodes: [{ host, port }]` or `nodes: ['redis://localhost:6379']`.";
}

/** @throws LockOptionsError */
export function checkReplicas(replicas: number | undefined): void {
  if (replicas === undefined || (Number.isSafeInteger(replicas) && replicas >= 0)) return;
  const remedy = 'give the number of replicas that must acknowledge each lock, such as 1, or 0 for none.';
  throw invalidNumber('replicas', replicas, remedy);
}

/** Checks the option `nodes`, and returns its entries in their clean form. @throws LockOptionsError */
export function checkNodes(nodes: readonly RedisNodeEntry[], log?: (message: string) => void): RedisNodeEntry[] {
  if (!Array.isArray(nodes) || nodes.length === 0) {
    throw new LockOptionsError('nodes', nodes, "give at least one Redis, such as ['redis://localhost:6379'].");
  }
  refuseEmptyEntries('nodes', nodes);
  // After a split at commas, such an entry and the one before it can be parts of a password.
  if (nodes.slice(1).some((node) => typeof node === 'string' && !node.includes('://')))
    throw new LockOptionsError('nodes', '…', 'begin each URL with redis://, and write a comma in a password as %2C.');
  if (nodes.length % 2 === 0) {
    const remedy =
      'an even number of nodes survives no more failures than one node less. Give one, three or five nodes.';
    throw new LockOptionsError('nodes', `${nodes.length} nodes`, remedy);
  }
  const seen = new Set<RedisNodeEntry>();
  for (const [index, given] of (nodes as readonly RedisNodeEntry[]).entries()) {
    const node = parseNode(given, (problem) => log?.(`Entry ${index + 1} of \`nodes\` ${problem}`));
    if (seen.has(node) || nodes.indexOf(given) < index)
      throw new LockOptionsError('nodes', node, 'it is listed twice, and would have two votes.');
    seen.add(node);
  }
  return [...seen];
}
