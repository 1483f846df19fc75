import { describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { root } from './compiler.js';
import { anchors, codeBlocks, relativeLinks, tables } from './markdown.js';

const docs = readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'));
const documents = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  'sample/README.md',
  ...docs.map((name) => `docs/${name}`),
];
/** The first steps of the README use a project that `nest new` generates, which has these scripts. */
const SCRIPTS_OF_NEST_PROJECTS = ['start:prod'];
const read = (path: string): string => readFileSync(join(root, path), 'utf8');

function isDead(document: string, link: string): boolean {
  const [path = '', anchor] = link.split('#');
  const target = path === '' ? join(root, document) : resolve(root, dirname(document), path);
  if (!existsSync(target)) return true;
  return anchor !== undefined && !anchors(readFileSync(target, 'utf8')).includes(anchor);
}

describe.each(documents)('%s', (document) => {
  const text = read(document);

  it('has no broken relative links', () => {
    expect(relativeLinks(text).filter((link) => isDead(document, link))).toEqual([]);
  });

  it('has tables with the same number of cells in every row', () => {
    for (const { head, rows } of tables(text)) {
      for (const row of rows) expect({ row, cells: row.length }).toEqual({ row, cells: head.length });
    }
  });

  it('mentions only npm scripts that exist', () => {
    const ownScripts = Object.keys((JSON.parse(read('package.json')) as { scripts: object }).scripts);
    const scripts = [...ownScripts, ...SCRIPTS_OF_NEST_PROJECTS];
    const named = [...text.matchAll(/\bnpm (?:run (\S+?)(?=[\s`.,;)]|$)|(start|test)\b)/gm)].map(
      ([, run, short]) => run ?? short,
    );
    expect(named.filter((script) => !scripts.includes(script!))).toEqual([]);
  });
});

describe('The README', () => {
  const text = read('README.md');

  it('contains links, tables and commands, so the checks above are not empty', () => {
    expect(relativeLinks(text)).toContain('docs/safety.md');
    expect(tables(read('docs/options.md')).length).toBeGreaterThanOrEqual(4);
    expect(text).toContain('npm test');
  });

  it('links only to files that are in the package', () => {
    const { files } = JSON.parse(read('package.json')) as { files: string[] };
    expect(files).toContain('docs/*.md');
    expect(relativeLinks(text).filter((link) => !/^docs\/[\w-]+\.md(#|$)/.test(link))).toEqual([]);
  });

  it('installs this package, the Redis client and @nestjs/schedule', () => {
    const { name, peerDependenciesMeta } = JSON.parse(read('package.json')) as {
      name: string;
      peerDependenciesMeta: object;
    };
    const [install] = codeBlocks(text, 'sh');
    expect(install!.code.trim()).toBe(
      `npm install git+file:///path/to/${name} ${Object.keys(peerDependenciesMeta)[0]} @nestjs/schedule`,
    );
  });
});
