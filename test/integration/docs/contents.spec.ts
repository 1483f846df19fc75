import { describe, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './compiler.js';
import { relativeLinks } from './markdown.js';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const pages = readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'));
const contents = 'docs/README.md';

describe('The table of contents', () => {
  it('lists every page on its own line', () => {
    const listed = [...read(contents).matchAll(/^- \[.*?\]\((\S+?)\)(: .+)?\.$/gm)].map(([, link]) => link!);
    const other = ['../CONTRIBUTING.md', '../CHANGELOG.md'];
    expect(listed.sort()).toEqual([...pages.filter((name) => name !== 'README.md'), ...other].sort());
  });

  it('is linked from the README', () => {
    expect(relativeLinks(read('README.md'))).toContain(contents);
  });
});
