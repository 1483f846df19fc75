import { describe, expect, it } from '@jest/globals';
import { checkTargets, readResults, resultsText, type Results } from '../../../bench/report.js';
import type { Scenario, Target } from '../../../bench/scenario.js';
import { row, table } from './fixtures.js';

const measured = table([
  row('bare', 'limit', { ratio: 1 }),
  row('us', 'ours', { ratio: 1.2, quartiles: [1, 2], cpu: null }),
  row('slow', 'peer', { ratio: 1.5 }),
  row('quick', 'peer', { ratio: 1.1 }),
]);

function scenario(target: Target): Scenario {
  return { name: 'x', targets: [target], run: () => Promise.reject(new Error('not run')) };
}

function reached(target: Partial<Target>, from = measured): boolean[] {
  return checkTargets(scenario({ row: 'us', column: 'ratio', ...target }), from).map((result) => result.reached);
}

describe('checkTargets', () => {
  it('accepts a figure at the limit and rejects one beyond it', () => {
    expect([reached({ max: 1.2 }), reached({ max: 1.19 })]).toEqual([[true], [false]]);
    expect([reached({ min: 1.2 }), reached({ min: 1.21 })]).toEqual([[true], [false]]);
  });

  it('compares with the best peer, but not with baselines, and accepts every figure without peers', () => {
    expect(reached({ max: 'best peer' })).toEqual([false]);
    const winning = table([
      row('bare', 'limit', { ratio: 1 }),
      row('us', 'ours', { ratio: 1.1 }),
      ...measured.rows.slice(2),
    ]);
    expect(reached({ max: 'best peer' }, winning)).toEqual([true]);
    expect(reached({ max: 'best peer' }, table(measured.rows.slice(0, 2)))).toEqual([true]);
  });

  it('rejects a missing row, a missing figure, and a figure that is not a number', () => {
    expect(reached({ row: 'them', max: 9 })).toEqual([false]);
    expect(reached({ column: 'cpu', max: 9 })).toEqual([false]);
    expect(reached({ column: 'quartiles', max: 9 })).toEqual([false]);
  });

  it('names the figure and its limits', () => {
    const [result] = checkTargets(scenario({ row: 'us', column: 'ratio', max: 'best peer', min: 0.5 }), measured);
    expect(result).toEqual({
      figure: 'us: time, ratio',
      target: '≤ 1.1 (best peer), ≥ 0.5',
      measured: 1.2,
      reached: false,
    });
  });
});

describe('resultsText', () => {
  it('returns JSON with figures of five digits', () => {
    const results = (ratio: number): Results => ({
      one: { run: 'a run, `quoted "so"`', table: table([row('a', 'ours', { ratio, range: [1, 2], none: null })]) },
      two: { run: 'another', table: table([]) },
    });
    expect(JSON.parse(resultsText(results(1.23456789)))).toEqual(results(1.2346));
    expect(JSON.parse(resultsText({}))).toEqual({});
  });

  it('keeps the results of bench/results.json unchanged', () => {
    const results = readResults();
    expect(JSON.parse(resultsText(results))).toEqual(results);
  });
});
