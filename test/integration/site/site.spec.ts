import { expect, it } from '@jest/globals';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { readContents } from '../../../docs/.vitepress/contents.js';
import { root, runCommand } from '../packed-package/run-command.js';

it('The documentation site builds, with HTML and Markdown for each page of llms.txt', async () => {
  await runCommand('npm', ['run', 'predocs'], root);
  // Fails if a page links to another one that does not exist.
  await runCommand('npm', ['run', 'build', '--prefix', 'docs'], root);

  const site = join(root, 'docs/.vitepress/dist');
  const list = readFileSync(join(site, 'llms.txt'), 'utf8');
  const pages = (await readContents()).flatMap((chapter) => chapter.pages.map(({ link }) => link.slice(1)));
  expect(pages).toContain('get-started');
  expect(pages.filter((page) => !list.includes(`(${page}.md)`))).toEqual([]);
  const files = pages.flatMap((page) => [`${page}.html`, `${page}.md`]);
  expect(files.filter((file) => !existsSync(join(site, file)))).toEqual([]);
});
