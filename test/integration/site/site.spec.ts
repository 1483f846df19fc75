import { beforeAll, describe, expect, it } from '@jest/globals';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { readContents } from '../../../docs/.vitepress/contents.js';
import { SEARCH_OPTIONS } from '../../../docs/.vitepress/search.js';
import { codeBlocks } from '../docs/markdown.js';
import { root, runCommand } from '../packed-package/run-command.js';

interface SearchIndex {
  search(query: string): { id: string }[];
}

const site = join(root, 'docs/.vitepress/dist');

describe('The documentation site', () => {
  let index: SearchIndex;

  beforeAll(async () => {
    await runCommand('npm', ['ci', '--prefix', 'docs', '--prefer-offline', '--no-audit', '--no-fund'], root);
    // Fails if a page links to another one that does not exist.
    await runCommand('npm', ['run', 'build', '--prefix', 'docs'], root);
    index = loadSearchIndex();
  });

  it('has HTML and Markdown for each page of llms.txt', async () => {
    const list = readFileSync(join(site, 'llms.txt'), 'utf8');
    const pages = (await readContents()).flatMap((chapter) => chapter.pages.map(({ link }) => link.slice(1)));
    expect(pages).toContain('get-started');
    expect(pages.filter((page) => !list.includes(`(${page}.md)`))).toEqual([]);
    const files = pages.flatMap((page) => [`${page}.html`, `${page}.md`]);
    expect(files.filter((file) => !existsSync(join(site, file)))).toEqual([]);
  });

  it('has the changelog, to which the steps of an upgrade lead', () => {
    expect(readFileSync(join(site, 'upgrading.html'), 'utf8')).toContain('<a href="/changelog">changelog</a>');
    expect(readFileSync(join(site, 'changelog.html'), 'utf8')).toContain('For everybody');
  });

  it.each([
    ['concepts', 'class="warning custom-block'],
    ['cli', 'class="command-output"'],
    ['options', 'data-column="default"'],
  ])('marks the parts of %s that have their own style, with %s', (page, attribute) => {
    expect(readFileSync(join(site, `${page}.html`), 'utf8')).toContain(attribute);
  });

  it.each([
    ['monorepo', /^\/(configuration|deployment)#.*monorepo/],
    ['docker compose', '/deployment#docker-compose'],
    ['ECONNREFUSED', '/troubleshooting#econnrefused'],
    ['run now', '/scheduled-jobs#run-a-job-now'],
    ['prom-client', '/operations#prom-client'],
    ['retry', '/scheduled-jobs#retry-a-failed-run'],
    ['local development', '/configuration#local-development'],
    ["can't resolve dependencies", '/troubleshooting#nest-cant-resolve-dependencies'],
    ['its instance has no lock manager', '/testing#'],
  ])('leads the search for "%s" with %s', (query, section) => {
    expect(index.search(query)[0]!.id).toMatch(section);
  });

  it('leads the search for each message of the troubleshooting page with that page', () => {
    const blocks = codeBlocks(readFileSync(join(root, 'docs/troubleshooting.md'), 'utf8'), 'text');
    const messages = blocks.flatMap(({ code }) => code.trim().split('\n'));
    expect(messages).not.toEqual([]);
    expect(messages.filter((message) => !index.search(message)[0]!.id.startsWith('/troubleshooting'))).toEqual([]);
  });

  it.each(['429', 'webhook', 'password', 'watch', 'timeout', 'outbox'])(
    'leads the search for "%s" with a section that has the word in its heading',
    (word) => {
      const [, anchor] = index.search(word)[0]!.id.split('#');
      expect(anchor).toContain(word);
    },
  );
});

/** Loads the index that the search box of the site downloads. Its file is a module that exports one string. */
function loadSearchIndex(): SearchIndex {
  const folder = join(site, 'assets/chunks');
  const file = readdirSync(folder).find((name) => name.startsWith('@localSearchIndex'))!;
  const script = readFileSync(join(folder, file), 'utf8').replace(/export\s*\{(\w+) as default\};?\s*$/, '$1');
  const MiniSearch = createRequire(join(root, 'docs/package.json'))('minisearch') as {
    loadJSON(json: string, options: object): SearchIndex;
  };
  const options = { fields: ['title', 'titles', 'text'], searchOptions: SEARCH_OPTIONS };
  return MiniSearch.loadJSON(runInNewContext(script) as string, options);
}
