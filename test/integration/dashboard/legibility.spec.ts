import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Locator } from 'playwright-core';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { TestBrowser } from '../../support/servers/browser.js';
import { historyOf } from '../../support/locks/job-history.js';
import { RedisServer, stopAll } from '../../support/servers/redis-server.js';
import { DashboardPage } from './dashboard-page.js';
import { PodProcess } from './pod-process.js';

const NAMESPACE = 'billing';
const CUSTOMER = 'customer:3f2b8c1e-7a4d-4e9b-b6c5-0d1f2a3b4c5d';
const [KEY, KEY_WITH_BADGE] = [`${CUSTOMER}:invoice:17`, `${CUSTOMER}:invoice:18`];
const JOB = `InvoicesService.send (${CUSTOMER}:eu)`;

let redis: RedisServer;
let browser: TestBrowser;
let pod: PodProcess;

beforeAll(async () => {
  [redis, browser] = await Promise.all([RedisServer.start(), TestBrowser.start()]);
  const other = new LockManager(await connectRedis({ nodes: [redis.url], ttlMs: 30_000, namespace: NAMESPACE }));
  const at = Date.now();
  const run = { token: 1, key: '', pod: 'report', pid: 7, scheduledAt: at, startedAt: at, durationMs: 0 };
  const event = { at, schedule: '0 3 * * *', zone: 'Europe/Berlin', nextAt: at + 600_000, run };
  for (const name of [JOB, 'Reports.send']) {
    await historyOf(other).record(name, 'done', event);
    await other.pauseJob(name);
  }
  pod = await PodProcess.start('billing-worker-7c9f8d5b6-x2x9k', [redis.url], 0, NAMESPACE);
  await pod.hold(KEY, { ttl: '10m', label: KEY });
  await pod.hold(KEY_WITH_BADGE, { ttl: '10m', minHold: '10m' });
  await pod.free(KEY_WITH_BADGE);
  await other.shutdown(500);
  pod.ask(KEY, { wait: '10m' });
}, 120_000);

afterAll(async () => {
  await pod?.process.kill();
  await browser?.stop();
  await stopAll(redis);
});

/** Returns the characters that neither the screen nor an element around them cuts off. An ellipsis can cover two of them. */
function visibleText(locator: Locator): Promise<string> {
  return locator.evaluate((element: any) => {
    const { document, getComputedStyle, innerWidth, NodeFilter } = globalThis as any;
    const texts = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
    const range = document.createRange();
    let visible = '';
    for (let node = texts.nextNode(); node; node = texts.nextNode()) {
      const frames = [{ left: 0, right: innerWidth }];
      for (let parent = node.parentElement; parent; parent = parent.parentElement) {
        if (getComputedStyle(parent).overflowX !== 'visible') frames.push(parent.getBoundingClientRect());
      }
      for (let index = 0; index < node.length; index++) {
        range.setStart(node, index);
        range.setEnd(node, index + 1);
        const { left, right } = range.getBoundingClientRect();
        if (frames.every((frame) => left > frame.left - 1 && right < frame.right + 1)) visible += node.data[index];
      }
    }
    return visible;
  });
}

/** Returns the class or the position of each cell that shows a title, with that title. */
function titlesOf(cells: Locator): Promise<string[]> {
  return cells.evaluateAll((elements: any[]) =>
    elements.flatMap((cell) => {
      const { content, display } = (globalThis as any).getComputedStyle(cell, '::before');
      const isShown = cell.checkVisibility() && display !== 'none' && content !== 'none';
      return isShown ? [`${cell.className || cell.cellIndex}: ${JSON.parse(content)}`] : [];
    }),
  );
}

describe.each([1280, 375])('The dashboard at a width of %d px', (width) => {
  const isPhone = width === 375;
  let dashboard: DashboardPage;

  beforeAll(async () => {
    dashboard = await DashboardPage.open(browser, pod.url, { viewport: { width, height: 900 }, isMobile: isPhone });
    await dashboard.page.locator('.job').first().waitFor();
    await dashboard.row(KEY).locator('.waiters strong').waitFor();
    // The details take room from the table.
    await dashboard.open(KEY);
  });

  afterAll(() => dashboard?.close());

  it('shows the start and the end of a long key in the table, also beside a badge', async () => {
    expect(await visibleText(dashboard.row(KEY).locator('.text'))).toMatch(/^customer:3f2b8c1e.*4c5d:invoice:17$/);
    expect(await visibleText(dashboard.row(KEY_WITH_BADGE).locator('.text'))).toMatch(/^customer.*voice:18$/);
    expect(await visibleText(dashboard.row(KEY_WITH_BADGE).locator('.badge'))).toBe('kept by minHold');
    expect(await dashboard.page.getByRole('gridcell', { name: KEY, exact: true }).count()).toBe(1);
  });

  it('shows whole keys and job names everywhere else', async () => {
    const { page, detail, dialog } = dashboard;
    expect(await visibleText(page.getByRole('button', { name: JOB }))).toBe(JOB);
    expect(await visibleText(page.locator('#labels th', { hasText: KEY }))).toBe(KEY);
    expect(await visibleText(page.locator('#detail-title'))).toBe(KEY);
    await detail.getByRole('button', { name: 'Release by force' }).click();
    expect(await visibleText(page.locator('#confirm-key'))).toBe(KEY);
    await dialog.getByRole('button', { name: 'Cancel' }).click();
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
  });

  it('shows the namespace, the number of paused jobs and the time zone of a schedule', async () => {
    const { page, faults } = dashboard;
    expect(await visibleText(page.getByRole('banner'))).toMatch(/namespace billing.*2 jobs paused/);
    expect(await visibleText(page.locator('.job-name .dim').first())).toBe('0 3 * * * (Europe/Berlin)');
    expect(faults.list).toEqual([]);
  });

  it('shows the title of its column at each value only if the table has no columns', async () => {
    const lockTitles = await titlesOf(dashboard.row(KEY).getByRole('gridcell'));
    const jobTitles = await titlesOf(dashboard.page.locator('.job-summary').first().locator('td'));
    expect(lockTitles).toEqual(
      isPhone ? ['holder: Held by', 'held: Held for', 'left: Ttl left', 'waiters: Waiting'] : [],
    );
    expect(jobTitles).toEqual(isPhone ? ['1: History', '2: Last run', '3: Next run'] : []);
  });
});
