import { describe, expect, it } from '@jest/globals';
import { NodeGroup } from '../../../../../lib/stores/redis/quorum/quorum-request.js';
import { promisedNode } from '../promised.js';

function groupOf(...down: (boolean | undefined)[]): NodeGroup {
  const nodes = down.map((isDown, index) => {
    const node = promisedNode(`n${index}`, async () => ({ status: 'yes', token: 0 }));
    return isDown === undefined ? node : { ...node, isDown };
  });
  return new NodeGroup(nodes, 50, { wall: () => 0 });
}

describe('NodeGroup', () => {
  it.each<[string, (boolean | undefined)[], boolean]>([
    ['all nodes are up', [false, false, false], true],
    ["the nodes don't report their state", [undefined, undefined, undefined], true],
    ['a majority is up', [false, true, false], true],
    ['two of five nodes are down', [true, false, true, false, false], true],
    ['a majority is down', [true, true, false], false],
    ['the only node is down', [true], false],
  ])('returns whether requests may skip nodes that are down when %s (%j): %s', (_, down, maySkip) => {
    expect(groupOf(...down).maySkipDownNodes('acquire')).toBe(maySkip);
  });

  it('limits a timeout to a third of the ttl, but not to a third of the time that completed work is remembered', () => {
    const group = groupOf(false);
    const timeouts = (['renew', 'release', 'markDone'] as const).map((verb) => group.timeoutMs(verb, 30));
    expect(timeouts).toEqual([10, 50, 50]);
  });

  it('skips no node for `raiseFence`, because it goes only to nodes that it needs', () => {
    expect(groupOf(false, true, false).maySkipDownNodes('raiseFence')).toBe(false);
  });
});
