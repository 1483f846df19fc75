import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { comparisonOf, readResults, withFigures } from '../../../bench/report.js';
import type { Role, Row } from '../../../bench/table.js';
import { root } from './compiler.js';
import { tables } from './markdown.js';

const page = readFileSync(join(root, 'docs/performance.md'), 'utf8');
const results = readResults();

function rowsOf(scenario: string, role: Role): readonly Row[] {
  return results[scenario]!.table.rows.filter((row) => row.role === role);
}

/** Returns a measured value of nestjs-fenced-lock. */
function measured(scenario: string, column: string): number {
  return rowsOf(scenario, 'ours')[0]!.figures[column] as number;
}

function valuesOfPeers(scenario: string, column: string): number[] {
  return rowsOf(scenario, 'peer').map(({ figures }) => figures[column] as number);
}

describe('docs/performance.md', () => {
  it('compares all packages, with the figures from bench/results.json', () => {
    expect(page).toBe(withFigures(page, comparisonOf(results)));
    const [comparison] = tables(page);
    expect(comparison!.rows).toHaveLength(1 + rowsOf('lone-1', 'peer').length);
    // Only packages that work with one Redis have no figures in some columns.
    for (const [name, first] of comparison!.rows) expect({ name, first }).not.toEqual({ name, first: '–' });
  });

  it('mentions the measured costs in its text', () => {
    const toMs = (scenario: string): string => `${(measured(scenario, 'medianUs') / 1000).toFixed(1)} ms`;
    const roughly = (value: number): string => Number(value.toPrecision(1)).toLocaleString('en-US');
    const decorator = rowsOf('lone-context', 'ours').find(({ name }) => name.includes('@WithLock'))!;
    const polling = valuesOfPeers('contention', 'ratio');
    const costs = [
      `${toMs('lone-1')} with one Redis`,
      `${toMs('lone-3')} with three Redis nodes`,
      `${toMs('postgres-lone')} with PostgreSQL`,
      `adds about ${((decorator.figures['addedUs'] as number) / 1000).toFixed(2)} ms`,
      `${roughly(measured('steady-1-64', 'perSecond'))} locks per second with one Redis`,
      `${roughly(measured('postgres-steady', 'perSecond'))} with PostgreSQL`,
      `sends ${measured('renewal-10000', 'scripts').toFixed()} requests per second`,
      `takes ${measured('lone-1', 'ratio').toFixed(1)} times as long`,
      `needs ${measured('contention', 'ratio').toFixed(1)} times the shortest`,
      `need ${Math.min(...polling).toFixed(1)} to ${Math.max(...polling).toFixed()} times the shortest`,
    ];
    expect(costs.filter((cost) => !page.includes(cost))).toEqual([]);
  });

  // If one of these fails after a new measurement, change the list below the table.
  it('describes the table correctly', () => {
    const single = valuesOfPeers('lone-1', 'ratio');
    expect(single.filter((ratio) => ratio < measured('lone-1', 'ratio')).length).toBeGreaterThan(single.length / 2);
    const plainUs = rowsOf('lone-1', 'limit')[0]!.figures['medianUs'] as number;
    expect((measured('lone-1', 'ratio') - Math.min(...single)) * plainUs).toBeLessThan(100);
    expect(measured('steady-1-64', 'ratio')).toBeLessThan(Math.min(...valuesOfPeers('steady-1-64', 'ratio')));
    expect(valuesOfPeers('outage-hung', 'grantedPercent').sort((a, b) => a - b)).toEqual([0, 0, 0, 0, 100, 100]);
  });
});
