import type { ServerClock } from '../../support/server-clock.js';
import type { RedisClient } from '../redis-client.js';
import { PING } from './lock-node.js';
import { LockScripts, type ScriptCall } from './lock-scripts.js';
import { FENCE_RETENTION_MS } from './lua.js';
import { ReplyParser } from './reply-parser.js';

export function evaluateBySha(client: RedisClient, { sha, keyCount, args }: ScriptCall): Promise<unknown> {
  try {
    return client.evalsha(sha, keyCount, ...args);
  } catch (error) {
    return Promise.reject(error as Error);
  }
}

/** Runs a script that the server does not know yet, and keeps for EVALSHA. */
export async function evaluateAndLoad(client: RedisClient, { text, keyCount, args }: ScriptCall): Promise<unknown> {
  return client.eval(text, keyCount, ...args);
}

/**
 * Loads the scripts and compares the clocks before the first lock of a connection. Resolves when the server has replied.
 * If this fails, requests for locks report it.
 */
export async function prepareConnection(
  client: RedisClient,
  scripts: LockScripts,
  { root, clock }: { readonly root?: string; readonly clock?: ServerClock },
): Promise<void> {
  // An imitation of a client throws instead of rejecting.
  const load = async (text: string): Promise<unknown> => client.script('LOAD', text);
  for (const text of scripts.texts) load(text).catch(() => undefined);
  const compareClock = clock?.requestSent();
  // Without the marker, because the server may be sharded.
  const ping = new LockScripts(0, FENCE_RETENTION_MS, false, root).buildCall(PING);
  const answer = await evaluateAndLoad(client, ping).catch(() => undefined);
  const reply = new ReplyParser(client, 0).parse(PING, answer);
  if (!('reason' in reply)) compareClock?.(reply.serverMs!);
}
