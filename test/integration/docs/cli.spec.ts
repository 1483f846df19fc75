import { describe, expect, it } from '@jest/globals';
import { formatHelp } from '../../../lib/cli/help.js';
import { OPTIONS, EXIT } from '../../../lib/cli/usage.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const { text } = new Snippets('docs/cli.md');
const rowsOf = (first: string) => tables(text).find(({ head }) => head[0] === first)!.rows;
const code = (cell = ''): string => cell.replace(/`/g, '');

describe('The page on the command line', () => {
  it('lists every option, and gives the same defaults for `run` as the usage text', () => {
    for (const name of Object.keys(OPTIONS)) expect(text).toContain(`--${name}`);
    const rows = new Map(rowsOf('option').map(([option, value]) => [code(option), code(value)]));
    const ofRun = Object.entries(OPTIONS).flatMap(([name, { commands }]) =>
      (commands as readonly string[]).includes('run') &&
      !['node', 'store', 'cluster', 'sentinel', 'fallback', 'namespace', 'lease-namespace'].includes(name)
        ? [`--${name}`]
        : [],
    );
    expect([...rows.keys()].sort()).toEqual(ofRun.sort());
    for (const [option, value] of rows) {
      const [, inUsage] = new RegExp(`^  ${option} .*Default (.*)\\.$`, 'm').exec(formatHelp('run')) ?? [];
      expect({ option, value: value.replace(' with one node', '') }).toEqual({
        option,
        value: inUsage?.replace(' with one node', ''),
      });
    }
  });

  it('lists every exit code except 0', () => {
    const named = rowsOf('exit code').flatMap(([cell]) => [...code(cell).matchAll(/\d+/g)].map(Number));
    expect(named.sort()).toEqual([...new Set<number>(Object.values(EXIT))].filter((exit) => exit > 0).sort());
  });
});
