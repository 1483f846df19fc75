import { LockOptionsError } from '../../../common/errors.js';
import { FailureError, type Failure } from '../../../common/failure.js';
import type { Timers } from '../../../common/runtime.js';
import { type RedisClient, serversOf } from '../redis-client.js';
import { followMovedSlots } from '../replicas/cluster-slots.js';
import { awaitReply } from './connection-problems.js';
import { keyOf, lockPattern } from './key-names.js';
import type { LockNode } from './lock-node.js';
import { toText, unexpectedReply } from './reply-parser.js';

/** Longer than the timeout of a lock command, since no lock waits for a list. */
const TIMEOUT_MS = 2000;
/** `<index of the server>:<its cursor>` */
const CURSOR = /^(?:(\d{1,5}):(\d{1,20}))?$/;
const SERVER_CURSOR = /^\d{1,20}$/;

/** Lists the locked keys of a node with SCAN, one primary after the other. `root` includes the client's prefix. */
export function createKeyScan(
  client: RedisClient,
  root: string,
  timers: Timers,
  disconnection: () => Failure,
  onTimeout?: () => void,
): NonNullable<LockNode['scan']> {
  return async (prefix, cursor, count) => {
    const [match, index = '0', from = '0'] = CURSOR.exec(cursor) ?? [];
    if (match === undefined) throw new LockOptionsError('cursor', cursor, 'give the cursor of the page before.');
    if (client.status !== 'ready') throw new FailureError(disconnection());
    if (cursor === '') await followMovedSlots(client, TIMEOUT_MS, timers);
    const servers = serversOf(client);
    const server = servers[Number(index)];
    if (!server) return { keys: [], cursor: '' };
    const args = ['MATCH', lockPattern(root, prefix), 'COUNT', String(count)];
    const [next, names] = parseScan(await awaitReply(server.scan!(from, ...args), TIMEOUT_MS, timers, onTimeout));
    const keys = names.map((name) => keyOf(root, name));
    if (next !== '0') return { keys, cursor: `${index}:${next}` };
    const nextIndex = Number(index) + 1;
    return { keys, cursor: nextIndex < servers.length ? `${nextIndex}:0` : '' };
  };
}

function parseScan(reply: unknown): readonly [next: string, names: readonly string[]] {
  const [cursor, found] = Array.isArray(reply) && reply.length === 2 ? (reply as unknown[]) : [];
  const next = toText(cursor);
  const names = Array.isArray(found) ? found.map(toText) : [undefined];
  if (next === undefined || !SERVER_CURSOR.test(next) || !names.every((name) => name !== undefined)) {
    throw new FailureError(unexpectedReply(reply));
  }
  return [next, names];
}
