import { describe, expect, it } from '@jest/globals';
import type { LockNode } from '../../../../../lib/stores/redis/node/lock-node.js';
import { NodeGroup } from '../../../../../lib/stores/redis/quorum/quorum-request.js';
import { WaitingWriters } from '../../../../../lib/stores/redis/quorum/waiting-writers.js';

describe('WaitingWriters', () => {
  it('leaves an announcement to its expiry after thousands of others, so that its memory is limited', () => {
    const closedToReaders = new Set<string>();
    const node: LockNode = {
      name: 'a',
      send: ({ verb, key }) =>
        void (verb === 'announceWriter' ? closedToReaders.add(key) : closedToReaders.delete(key)),
      close: async () => undefined,
    };
    const writers = new WaitingWriters(new NodeGroup([node], 50, { wall: () => 0 }));
    const keys = Array.from({ length: 5000 }, (_, index) => `key ${index}`);
    for (const key of keys) writers.announce(key, 'pod/1');
    const oldestAndLatest = [keys[0]!, keys.at(-1)!];
    for (const key of oldestAndLatest) writers.withdraw(key, 'pod/2');
    expect(oldestAndLatest.map((key) => closedToReaders.has(key))).toEqual([true, false]);
  });
});
