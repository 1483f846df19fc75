import { describe, expect, it, jest } from '@jest/globals';
import { followMovedSlots } from '../../../../../lib/stores/redis/replicas/cluster-slots.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { fakeIoredis } from '../../../../support/clients/fake-ioredis.js';

/** The client takes the hosts `one` and `two` for the primaries of the slots 0 and 1. The Cluster names these hosts. */
function follow(...hosts: string[]) {
  const refreshSlotsCache = jest.fn((onEnd: () => void) => onEnd());
  const client = fakeIoredis({
    isCluster: true,
    slots: [['one:1'], ['two:1']],
    nodes: () => ['one', 'two'].map((host) => ({ options: { host, port: 1 } })),
    cluster: async () => hosts.map((host, slot) => [slot, slot, [host, 1]]),
    refreshSlotsCache,
  });
  const followed = followMovedSlots(client, 1000, new ManualRuntime().timers);
  return { followed, refreshSlotsCache };
}

describe('The client of a Cluster', () => {
  it.each([
    ['is not updated while its slots are right', ['one', 'two'], 0],
    ['is updated after slots have moved between its primaries', ['two', 'one'], 1],
  ])('%s', async (_, hosts, updates) => {
    const { followed, refreshSlotsCache } = follow(...hosts);
    await followed;
    expect(refreshSlotsCache).toHaveBeenCalledTimes(updates);
  });

  it('causes an error if it lacks a primary after the update', async () => {
    await expect(follow('one', 'two', 'three').followed).rejects.toThrow('not connected to all of its primaries');
  });
});
