import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { codeBlocks, type CodeBlock } from './markdown.js';
import { applyChanges, diffWith, linesAfter } from './page-diffs.js';
import { root } from './root.js';

const SETUP_LINK = '(configuration.md#a-url)';
const NODES = "nodes: [config.getOrThrow<string>('REDIS_URL')],";

/** The `AppModule` of the page on configuration. Other pages show only what they change in it. */
export const MODULE_SETUP: string = linesAfter(
  diffWith(readFileSync(join(root, 'docs/configuration.md'), 'utf8'), 'forRootAsync'),
);

/** Returns a whole module for each diff of a page that links to that setup and changes it. */
export function changedSetups(page: string): CodeBlock[] {
  if (!page.includes(SETUP_LINK)) return [];
  return codeBlocks(page, 'diff')
    .filter(({ code }) => code.includes(NODES))
    .map(({ code, line }) => ({ language: 'ts', code: applyChanges(MODULE_SETUP, code), line }));
}
