import { describe, expect, it } from '@jest/globals';
import { IndexedSet } from '../../../lib/common/indexed-set.js';

describe('IndexedSet', () => {
  it('has the members of a Set in the same order, also after repeated additions and deletions', () => {
    const members = Array.from({ length: 40 }, (_, id) => ({ id, indexInSet: 0 }));
    const set = new IndexedSet<(typeof members)[number]>();
    const model = new Set<number>();
    let seed = 1;
    const random = (below: number): number => (seed = (seed * 48_271) % 2_147_483_647) % below;

    for (let step = 0; step < 2000; step++) {
      const member = members[random(members.length)]!;
      const change = random(2) === 0 ? 'add' : 'delete';
      set[change](member);
      model[change](member.id);

      expect([...set].map(({ id }) => id).join()).toBe([...model].join());
      expect(set.size).toBe(model.size);
    }
    // The gaps are closed, or the set would grow with each lock.
    expect(Math.max(...members.map(({ indexInSet }) => indexInSet))).toBeLessThan(200);
  });
});
