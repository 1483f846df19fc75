import { describe, expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readContents } from '../../../docs/.vitepress/contents.js';
import { pages } from './pages.js';
import { root } from './root.js';

/** The pages that take a team with one Redis from the install to an alert. */
const WAY = [
  'introduction',
  'get-started',
  'concepts',
  'configuration',
  'with-lock',
  'scheduled-jobs',
  'guarded-writes',
  'testing',
  'deployment',
  'operations',
];
const RARE_FEATURES = [
  { name: 'fallback', explainedIn: 'failover.md' },
  { name: 'oncePerTick', explainedIn: 'tenant-jobs.md' },
  { name: "times: 'all'", explainedIn: 'catch-up.md' },
];
const read = (page: string): string => readFileSync(join(root, 'docs', page), 'utf8');

it('The sidebar begins with the way from the install to an alert', async () => {
  const links = (await readContents()).flatMap((chapter) => chapter.pages.map(({ link }) => link.slice(1)));
  expect(links.slice(0, WAY.length)).toEqual(WAY);
});

describe.each(RARE_FEATURES)('The rare feature $name', ({ name, explainedIn }) => {
  it.each(WAY)('is named at most once in %s, with a link', (page) => {
    // The names of metrics and alerts, which contain the word, don't count.
    const mention = new RegExp(`(?<![\\w.#-])${name}(?!\\w)`, 'g');
    const lines = read(`${page}.md`).split('\n');
    const mentions = lines.flatMap((line) => [...line.matchAll(mention)].map(() => line));
    expect(mentions.slice(1)).toEqual([]);
    expect(mentions.filter((line) => !line.includes(`](${explainedIn}`))).toEqual([]);
  });
});

it('Each warning and hint is a callout, and not a plain quote', () => {
  expect(pages.filter((page) => /^> \*\*(Warning|Hint)/m.test(read(page)))).toEqual([]);
});
