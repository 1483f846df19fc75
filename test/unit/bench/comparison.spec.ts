import { describe, expect, it } from '@jest/globals';
import { compareSamples, MARK, type Sample } from '../../../bench/comparison/figures.js';

const USUAL: Sample = { grants: [50, 50], failedCalls: 0, requests: 200, durationMs: 1000 };

describe('The comparison with a release', () => {
  it.each<[Partial<Sample>, string[]]>([
    [{ requests: 238, durationMs: 1200 }, []],
    [{ requests: 100, durationMs: 500 }, []],
    [{ requests: 242 }, ['requests']],
    [{ failedCalls: 1 }, ['failed']],
    [{ durationMs: 1300 }, ['perSecond']],
    [{ grants: [61, 39] }, ['smallestShare']],
    [{ grants: [0, 0] }, ['requests', 'perSecond', 'smallestShare']],
  ])('marks for %j the cells %j', (changes, marked) => {
    const { figures, isWorse } = compareSamples([USUAL], [{ ...USUAL, ...changes }]);
    expect(Object.keys(figures).filter((key) => figures[key]!.includes(MARK))).toEqual(marked);
    expect(isWorse).toBe(marked.length > 0);
  });

  it.each([
    [30, false],
    [300, true],
  ])('says after %d samples about rare failures that have tripled: certain is %s', (length, isCertain) => {
    const failing = (period: number) =>
      Array.from({ length }, (_, n) => ({ ...USUAL, failedCalls: n % period ? 0 : 4 }));
    expect(compareSamples(failing(15), failing(5))).toMatchObject({ isWorse: true, isCertain });
  });

  it('shows a stall that only one sample has', () => {
    const { figures } = compareSamples([USUAL, USUAL, USUAL], [USUAL, { ...USUAL, grants: [5, 5] }, USUAL]);
    expect(figures['perSecond']).toBe(`**100 → 70** ${MARK}`);
  });
});
