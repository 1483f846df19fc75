import { describe, expect, it } from '@jest/globals';
import { GuardedNode } from '../../../../lib/stores/failover/guarded-node.js';
import type { RedisIdentity } from '../../../../lib/stores/fallback-store.js';

const server = (node: string, id: string, ...earlierIds: string[]): RedisIdentity => ({
  node,
  runId: id,
  dataId: id,
  history: earlierIds.map((earlier) => `${earlier}/${earlier}`),
});

describe('One of several Redis nodes, whose earlier server now answers for another node', () => {
  const own = [server('a', 'new'), server('b', 'moved')];

  it.each<[string, RedisIdentity, boolean]>([
    ['that server at the address of this node', server('a', 'moved'), false],
    ['a successor of its own server at an unknown address', server('alias', 'newer', 'new'), false],
    ['that server at the address of the other node', server('b', 'moved'), true],
    ['that server at an unknown address', server('alias', 'moved'), true],
    ['a successor of that server at the address of the other node', server('b', 'later', 'moved'), true],
  ])('is in conflict only with registrations about itself: %s', (_, other, agrees) => {
    const identity = { present: server('a', 'moved'), read: async () => undefined, watch: async () => undefined };
    const node = new GuardedNode({ identity });
    for (const present of [identity.present, own[0]!]) {
      identity.present = present;
      node.followServer(() => 1);
      node.replaceUnusedServer(() => Number.POSITIVE_INFINITY);
    }
    expect(node.compare(node.select([other], own))).toBe(agrees);
  });
});
