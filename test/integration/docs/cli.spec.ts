import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockManager } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { OPTIONS, EXIT, USAGE } from '../../../lib/cli/usage.js';
import { cleanup } from './cleanup.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/cli.md');
const { text } = snippets;
const rowsOf = (first: string) => tables(text).find(({ head }) => head[0] === first)!.rows;
const code = (cell = ''): string => cell.replace(/`/g, '');

interface LockAdmin {
  heldBy(pod: string): Promise<{ key: string }[]>;
}

describe('The page on the command line', () => {
  const afterwards = cleanup();
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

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
      const [, inUsage] = new RegExp(`^  ${option} .*Default (.*)\\.$`, 'm').exec(USAGE) ?? [];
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

  it('shows how to list the locks of a pod', async () => {
    const { LockAdmin: Admin } = await snippets.claim('class LockAdmin').load<{ LockAdmin: new () => LockAdmin }>();
    const app = await Test.createTestingModule({
      imports: [LockingTestingModule.forRoot()],
      providers: [Admin],
    }).compile();
    afterwards(() => app.close());
    const locks = app.get(LockManager);
    for (let index = 0; index < 150; index++) await locks.acquire(`job:${index}`);
    const { pod } = await locks.inspect('job:1');
    const admin = app.get(Admin);
    expect(await admin.heldBy(pod!)).toHaveLength(150);
    expect(await admin.heldBy('another')).toEqual([]);
  });
});
