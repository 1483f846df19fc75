import { expect, it } from '@jest/globals';
import { combineRuns } from '../../../bench/repeated-runs.js';
import { tableText, type Table } from '../../../bench/table.js';

const run = (rate: number): Table => ({
  title: 'Rates',
  about: '',
  columns: [
    { key: 'rate', head: 'grants/s' },
    { key: 'quartiles', head: 'quartiles' },
  ],
  chart: { column: 'rate', better: 'higher' },
  rows: [
    { name: 'fast', role: 'peer', figures: { rate, quartiles: [rate - 10, rate + 10] } },
    { name: 'missing', role: 'peer', figures: { rate: null, quartiles: null } },
  ],
});

it('Several runs give one table with their medians, and the range of the main figure', () => {
  const lines = tableText(combineRuns([run(500), run(200), run(300)])).split('\n');
  expect(lines).toContain('| | grants/s | range of 3 runs | quartiles |');
  expect(lines).toContain('| fast | 300 | 200–500 | 290–310 |');
  expect(lines).toContain('| missing | – | – | – |');
});

it('A single run keeps its table', () => {
  expect(combineRuns([run(500)])).toEqual(run(500));
});
