import type { NodeReply, NodeRequest } from '../../../../../lib/stores/redis/node/lock-node.js';

export const ROOT = 'lock:';
export const YES = { status: 'yes', token: 7 } as NodeReply;
export const NO = { status: 'no' } as NodeReply;
export const MARKS = [{}] as unknown as NonNullable<NodeRequest['marks']>;

export function request(verb: NodeRequest['verb'], fields: Partial<NodeRequest> = {}): NodeRequest {
  const ttlMs = ['release', 'undo', 'unshare', 'raiseFence'].includes(verb) ? 0 : 10_000;
  return { verb, key: 'a', owner: 'me', ttlMs, minToken: 0, ...fields };
}

/** Both of its times are `ms`. */
export function settableClock() {
  const clock = { ms: 0, monotonic: () => clock.ms, wall: () => clock.ms };
  return clock;
}
