import { describe, expect, it } from '@jest/globals';
import { MinHeap } from '../../../../lib/locks/holding/min-heap.js';

describe('MinHeap', () => {
  it('returns the value with the lowest rank first', () => {
    const heap = new MinHeap<string>();
    const ranks = Array.from({ length: 100 }, (_, index) => (index * 37) % 50);
    for (const rank of ranks) heap.push(`value ${rank}`, rank);
    for (const rank of ranks.toSorted((one, other) => one - other)) {
      expect(heap.lowestRank).toBe(rank);
      expect(heap.pop()).toBe(`value ${rank}`);
    }
    expect(heap.lowestRank).toBeUndefined();
    expect(heap.pop()).toBeUndefined();
  });
});
