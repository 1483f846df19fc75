import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { execFile } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Page } from 'playwright-core';
import { readContents } from '../../../docs/.vitepress/contents.js';
import { TestBrowser } from '../../support/browser.js';
import { freePort } from '../../support/free-port.js';
import { ManagedProcess } from '../../support/managed-process.js';
import { root } from './compiler.js';

const VITEPRESS = join(root, 'node_modules/vitepress/bin/vitepress.js');
const files = join(root, 'docs/.vitepress/dist');

/** Error texts that users search for, and the section of the page on troubleshooting that has the fix. */
const SEARCHES = [
  ['LockBusyError', 'lockbusyerror'],
  ['LockUnavailableError', 'lockunavailableerror'],
  ['LockLostError', 'locklosterror'],
  ['LockReentryError', 'lockreentryerror'],
  ['StaleTokenError', 'staletokenerror'],
  ['Skipped BillingService.bill, because its lock is taken', 'a-job-did-not-run'],
  ['in quarantine until', 'new-redis-nodes-grant-no-locks'],
  ['WRONGPASS', 'wrong-password-or-missing-permissions'],
  ['does not release its locks when it is stopped', 'a-key-stays-taken-after-a-process-was-killed'],
  ['The failover state is now DRAINING', 'the-failover-state-changes'],
] as const;

describe('The documentation site', () => {
  let server: ManagedProcess | undefined;
  let browser: TestBrowser | undefined;
  let url = '';

  beforeAll(async () => {
    // Fails if a page links to another one that does not exist.
    await promisify(execFile)(process.execPath, [VITEPRESS, 'build', 'docs'], { cwd: root });
    const port = await freePort();
    server = await ManagedProcess.start(process.execPath, [VITEPRESS, 'preview', 'docs', '--port', `${port}`], {
      cwd: root,
    });
    await server.waitForOutput('localhost');
    url = `http://localhost:${port}`;
    browser = await TestBrowser.start();
  }, 240_000);

  afterAll(async () => {
    await browser?.stop();
    await server?.kill();
  });

  it('has a Markdown copy of each page, and lists them in llms.txt', async () => {
    const pages = (await readContents()).flatMap((chapter) => chapter.pages);
    expect(pages.length).toBeGreaterThan(20);
    const list = readFileSync(join(files, 'llms.txt'), 'utf8');
    for (const { link } of pages) {
      expect(list).toContain(`(${link.slice(1)}.md)`);
      expect(existsSync(join(files, `${link}.md`))).toBe(true);
    }
  });

  async function search(page: Page, text: string): Promise<string[]> {
    await page.getByRole('button', { name: 'Search' }).first().click();
    await page.getByRole('searchbox').fill(text);
    const results = page.locator('#localsearch-list a');
    await results.first().waitFor();
    return results.evaluateAll((links) => links.map((link) => link.getAttribute('href')!));
  }

  it.each(SEARCHES)('finds the fix for "%s"', async (text, section) => {
    const { page, faults } = await browser!.open(url);
    const found = await search(page, text);
    expect(found.slice(0, 3)).toContain(`/troubleshooting#${section}`);
    expect(faults.list).toEqual([]);
    await page.context().close();
  });

  it.each([
    ['a phone', { viewport: { width: 390, height: 844 } }],
    ['a dark theme', { colorScheme: 'dark' as const }],
  ])(
    'shows each page on %s without errors, and fits its width',
    async (_, options) => {
      const { page, faults } = await browser!.open(url, options);
      for (const { link } of (await readContents()).flatMap((chapter) => chapter.pages)) {
        await page.goto(url + link);
        await page.locator('main h1').waitFor();
        const overflow = await page.evaluate<number>('document.documentElement.scrollWidth - innerWidth');
        expect({ link, overflow }).toEqual({ link, overflow: 0 });
      }
      expect(faults.list).toEqual([]);
      await page.context().close();
    },
    300_000,
  );

  it('draws diagrams', async () => {
    const { page, faults } = await browser!.open(`${url}/architecture`);
    await page.locator('main svg[id^=diagram]').first().waitFor();
    expect(faults.list).toEqual([]);
    await page.context().close();
  });
});
