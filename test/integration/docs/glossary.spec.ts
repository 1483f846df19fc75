import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from './compiler.js';

it('docs/glossary.md lists its terms in alphabetical order', () => {
  const page = readFileSync(join(root, 'docs/glossary.md'), 'utf8');
  const terms = [...page.matchAll(/^## (.*)$/gm)].map(([, term]) => term!);
  expect(terms.length).toBeGreaterThan(0);
  expect(terms).toEqual([...terms].sort((a, b) => a.localeCompare(b, 'en')));
});
