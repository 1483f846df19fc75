import { describe, expect, it } from '@jest/globals';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import { audit, type HoldRecord } from './audit.js';
import { type Sample, findGrowth } from './resource-usage.js';
import { soak } from './soak-run.js';
import { STORES } from './stores.js';

describe('The soak test, in which servers crash and hang, and processes are paused,', () => {
  it.each(IS_THOROUGH ? STORES : (['fallback'] as const))(
    'finds no second holder, falling token, lost update or leftover: %s',
    async (name) => {
      const { violations, holdsEach, faults } = await soak(name, 8000, 1);
      expect(violations).toEqual([]);
      for (const holds of holdsEach) expect(holds).toBeGreaterThan(0);
      expect([...faults.values()].reduce((sum, times) => sum + times, 0)).toBeGreaterThan(1);
    },
    180_000,
  );
});

describe('findGrowth', () => {
  const sample = (heapMb: number, listeners = 30, resources = 10): Sample => ({
    heapBytes: heapMb * 1e6,
    listeners,
    resources,
  });
  const through = (value: (index: number) => Sample): string[] =>
    findGrowth(Array.from({ length: 40 }, (_, i) => value(i)));

  it('reports resources that keep growing', () => {
    expect(through((index) => sample(20 + index)).join()).toContain('heapBytes grew');
    expect(through((index) => sample(20, 30 + 2 * index)).join()).toContain('listeners grew');
    expect(through((index) => sample(20, 30, 10 + 2 * index)).join()).toContain('resources grew');
  });

  it('ignores fluctuations and the warm-up', () => {
    expect(through((index) => sample(20 + (index % 5) * 10, 30 + (index % 3) * 100))).toEqual([]);
    expect(through((index) => sample(Math.min(60, 20 + 5 * index)))).toEqual([]);
  });
});

describe('audit', () => {
  const hold = (token: number, startedAt: number, heldUntil: number): HoldRecord => ({
    keys: ['a'],
    token,
    startedAt,
    grantedAt: startedAt + 1,
    heldUntil,
    updatedKeys: ['a'],
  });
  const audited = (holds: HoldRecord[], counter = holds.length): string[] => audit(holds, new Map([['a', counter]]));

  it('accepts holds without overlaps', () => {
    // The second attempt started during the first hold.
    expect(audited([hold(7, 0, 2), hold(8, 1.5, 5), hold(12, 6, 9)])).toEqual([]);
  });

  it.each([
    ['two holders', [hold(1, 0, 5), hold(2, 3, 9)], 2],
    ['equal tokens', [hold(1, 0, 1), hold(1, 0.5, 9)], 2],
    ['did not rise', [hold(2, 0, 5), hold(1, 6, 9)], 2],
    ['lost updates', [hold(1, 0, 5), hold(2, 6, 9)], 1],
  ])('reports "%s"', (what, holds, counter) => {
    expect(audited(holds, counter).join('\n')).toContain(what);
  });
});
