import { describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { chartsOf, checkTargets, figuresOf, readResults, withFigures } from '../../../bench/report.js';
import { SCENARIOS } from '../../../bench/scenarios.js';
import { root } from './compiler.js';
import { codeBlocks, tables } from './markdown.js';

const page = readFileSync(join(root, 'docs/benchmarks.md'), 'utf8');
const charts = join(root, 'docs/charts');
const results = readResults();
const names = SCENARIOS.map(({ name }) => name);

describe('docs/benchmarks.md', () => {
  it('contains the figures generated from bench/results.json', () => {
    expect(page).toBe(withFigures(page, figuresOf(results)));
  });

  it('has one table for each benchmark scenario', () => {
    expect(Object.keys(results).sort()).toEqual([...names].sort());
    const shown = tables(page).filter(({ head }) => head[0] === '');
    expect(shown).toHaveLength(names.length);
  });

  it('shows an up-to-date chart for each scenario', () => {
    const drawn = chartsOf(results);
    expect(Object.keys(drawn).sort()).toEqual(names.map((name) => `${name}.svg`).sort());
    expect(existsSync(charts) ? readdirSync(charts).sort() : []).toEqual(Object.keys(drawn).sort());
    for (const [file, svg] of Object.entries(drawn)) {
      expect({ file, svg: readFileSync(join(charts, file), 'utf8') }).toEqual({ file, svg });
      expect(page).toContain(`](charts/${file})`);
    }
  });

  it('has a measured figure for each target', () => {
    const missing = SCENARIOS.flatMap((scenario): string[] => {
      const table = results[scenario.name]?.table;
      if (!table) return [scenario.name];
      return checkTargets(scenario, table).flatMap(({ figure, measured }) => (measured === undefined ? [figure] : []));
    });
    expect(missing).toEqual([]);
  });

  it('uses only existing scenarios in its commands', () => {
    const commands = codeBlocks(page, 'sh').flatMap(({ code }) => [...code.matchAll(/--only (\S+)/g)]);
    expect(commands.length).toBeGreaterThan(0);
    const all = SCENARIOS.map(({ name }) => name);
    for (const [, word = ''] of commands) {
      expect({ word, known: all.some((name) => name === word || name.startsWith(`${word}-`)) }).toEqual({
        word,
        known: true,
      });
    }
  });
});
