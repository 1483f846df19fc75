import { describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { withFigures } from '../../../bench/report.js';
import { ADAPTERS, adapterOf } from '../../verification/faults/lab/adapters.js';
import { FAULTS, faultOf } from '../../verification/faults/lab/faults.js';
import { chartsOf, duration, figuresOf } from '../../verification/faults/lab/page.js';
import { plan, readResults, violationsOf } from '../../verification/faults/lab/results.js';
import { root } from './compiler.js';
import { codeBlocks, tables } from './markdown.js';

const page = readFileSync(join(root, 'docs/reliability.md'), 'utf8');
const charts = join(root, 'docs/reliability');
const results = readResults();

describe('docs/reliability.md', () => {
  it('contains the figures generated from the results of one run', () => {
    expect(page).toBe(withFigures(page, figuresOf(results)));
    expect(results.run).toMatch(/^\d{4}-\d\d-\d\d, `npm run faults -- --peers --write`, .*Node .*Redis .*PostgreSQL/);
  });

  it('shows up-to-date charts', () => {
    const drawn = chartsOf(results);
    expect(readdirSync(charts).sort()).toEqual(Object.keys(drawn).sort());
    for (const [file, svg] of Object.entries(drawn)) {
      expect({ file, svg: readFileSync(join(charts, file), 'utf8') }).toEqual({ file, svg });
      expect(page).toContain(`](reliability/${file})`);
    }
  });

  it('has one result for each fault and adapter, and lists the faults with missing results', () => {
    const wanted = plan(FAULTS, ADAPTERS).map(([fault, adapter]) => `${fault.id} × ${adapter.id}`);
    const had = results.results.map(({ fault, adapter }) => `${fault} × ${adapter}`);
    expect(new Set(had).size).toBe(had.length);
    expect(had.filter((cell) => !wanted.includes(cell))).toEqual([]);
    const [lacking = ''] = /^Results are missing for .*$/m.exec(page) ?? [];
    const faults = new Set(wanted.filter((cell) => !had.includes(cell)).map((cell) => cell.split(' × ')[0]!));
    expect([...lacking.matchAll(/`([^`]+)`/g)].map(([, fault]) => fault)).toEqual([...faults]);
  });

  it('uses only existing faults and adapters in its tables and commands', () => {
    const matrices = tables(page).filter(({ head }) => head[0] === '');
    expect(matrices).toHaveLength(3);
    const named = (cell = ''): string[] => cell.split('<br>')[1]!.replaceAll('`', '').split(', ');
    for (const { head, rows } of matrices) {
      for (const id of head.slice(1).flatMap(named)) expect(adapterOf(id)).toBeDefined();
      for (const id of rows.flatMap(([cell]) => named(cell))) expect(faultOf(id)).toBeDefined();
    }
    for (const { code } of codeBlocks(page, 'sh')) {
      for (const [, word] of code.matchAll(/--only (\S+)/g)) expect(faultOf(word!)).toBeDefined();
      for (const [, word] of code.matchAll(/--with (\S+)/g)) expect(adapterOf(word!)).toBeDefined();
    }
  });

  it('says correctly which stores of this library had two holders, and for how long', () => {
    const own = results.results.filter(({ adapter }) => adapterOf(adapter).role === 'ours');
    const overlaps = own.filter(({ findings }) => findings.overlapMs > 0);
    expect(new Set(overlaps.map(({ adapter }) => adapter))).toEqual(new Set(['ours-1']));
    expect(overlaps.map(({ fault }) => fault).sort()).toEqual(['failover', 'flushall', 'server-clock']);
    const overlapOf = (...faults: string[]): string =>
      duration(
        Math.max(...overlaps.filter(({ fault }) => faults.includes(fault)).map((one) => one.findings.overlapMs)),
      );
    expect(page).toContain(`two holders for up to ${overlapOf('failover', 'flushall', 'server-clock')}`);
    expect(readFileSync(join(root, 'docs/safety.md'), 'utf8')).toContain(
      `two holders for ${overlapOf('server-clock')}`,
    );
    expect(own.filter(({ findings }) => findings.lostUpdates?.claim)).toEqual([]);
  });

  it('reports no violations for this library, and violations for every broken or control adapter', () => {
    for (const result of results.results) {
      const { role } = adapterOf(result.adapter);
      if (role === 'ours') expect({ ...result, broken: violationsOf(result) }).toMatchObject({ broken: [] });
      if (role === 'broken' || role === 'control') expect(violationsOf(result)).not.toEqual([]);
    }
  });
});
