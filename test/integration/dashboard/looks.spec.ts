import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import type { BrowserContextOptions } from 'playwright-core';
import { measureLabels, overlap } from './chart-labels.js';
import { contrastFaults } from './contrast.js';
import type { DashboardPage } from './dashboard-page.js';
import type { PodProcess } from './pod-process.js';
import { Stage } from './stage.js';

const LONG = `report:${'x'.repeat(400)}`;

let stage: Stage;
let pods: readonly PodProcess[];
let dashboard: DashboardPage;

beforeAll(async () => {
  stage = await Stage.start('shop-a', 'shop-with-a-rather-long-name-7c9f8d5b6-x2x9k');
  pods = stage.pods;
  const [a, b] = pods as [PodProcess, PodProcess];
  await b.hold(LONG, { ttl: '10m' });
  await b.hold('job:billing', { ttl: '10m' });
  await b.hold('ticket:kept', { ttl: '10m', minHold: '10m' });
  await b.free('ticket:kept');
  a.ask('job:billing', { wait: '10m', label: 'job:billing' });
}, 120_000);

afterEach(async () => {
  expect(dashboard.faults.list).toEqual([]);
  await dashboard.close();
});

afterAll(() => stage?.stop());

async function open(options: BrowserContextOptions = {}): Promise<DashboardPage> {
  dashboard = await stage.open(options);
  await dashboard.row('job:billing').waitFor();
  return dashboard;
}

/** A lock without renewal is marked amber, then red, and then as lost. */
async function expectContrastThroughLoss(shown: DashboardPage): Promise<void> {
  await shown.page.locator('.row.late').waitFor();
  await shown.open('job:lost');
  expect(await contrastFaults(shown.page)).toEqual([]);
  await shown.page.locator('.row.critical').waitFor();
  expect(await contrastFaults(shown.page)).toEqual([]);
  await shown.page.locator('.loss').first().waitFor();
  await shown.gone('job:lost');
  expect(await contrastFaults(shown.page)).toEqual([]);
}

const phone = { viewport: { width: 375, height: 720 }, isMobile: true, hasTouch: true, deviceScaleFactor: 2 };

describe('The dashboard on a phone', () => {
  it('does not scroll horizontally, even with long keys and names', async () => {
    const { page } = await open(phone);
    const width = (): Promise<number> => page.evaluate<number>('document.documentElement.scrollWidth');
    expect(await width()).toBe(375);
    await dashboard.open(LONG);
    expect(await width()).toBe(375);
    await dashboard.detail.getByRole('button', { name: 'Release by force' }).click();
    await dashboard.dialog.waitFor();
    expect(await width()).toBe(375);
    const box = (await dashboard.dialog.boundingBox())!;
    expect([box.x >= 0, box.x + box.width <= 375]).toEqual([true, true]);
    await dashboard.dialog.getByRole('button', { name: 'Cancel' }).click();
  });

  it.each([320, 375])('has chart labels of 12 px that fit and do not overlap, at a width of %d px', async (width) => {
    await pods[0]!.hold('job:counted');
    await pods[0]!.free('job:counted');
    const { page } = await open({ ...phone, viewport: { width, height: 720 } });
    await dashboard.open('job:billing');
    await page.locator('#waits .granted').first().waitFor();
    for (const chart of ['#waits', '#contention', '.timeline']) {
      const labels = await measureLabels(page.locator(chart));
      expect(labels.length).toBeGreaterThan(2);
      expect(labels.filter(({ size }) => size < 12)).toEqual([]);
      expect(labels.filter(({ left, right }) => left < 0 || right > width)).toEqual([]);
      expect(labels.filter((one) => labels.some((other) => one !== other && overlap(one, other)))).toEqual([]);
    }
  });

  it('shows key, holder, time and lease of a row within the screen', async () => {
    await open(phone);
    const row = dashboard.row('job:billing');
    for (const part of ['.key', '.holder', '.held', '.left']) {
      const box = (await row.locator(part).boundingBox())!;
      expect([part, box.width > 0, box.x >= 0, box.x + box.width <= 375]).toEqual([part, true, true, true]);
    }
    const heights = await dashboard.page
      .getByRole('button')
      .evaluateAll((buttons: any[]) => buttons.map(({ offsetHeight }) => Number(offsetHeight)).filter((px) => px > 0));
    expect(Math.min(...heights)).toBeGreaterThanOrEqual(24);
  });
});

describe('The dashboard on a narrow screen', () => {
  it('cuts long pod names at the start, because pods differ at the end', async () => {
    await open({ viewport: { width: 1120, height: 800 } });
    const cell = dashboard.row('job:billing').locator('.holder');
    const [seen, name] = [(await cell.boundingBox())!, (await cell.locator('bdi').boundingBox())!];
    expect(name.width).toBeGreaterThan(seen.width);
    expect(Math.abs(seen.x + seen.width - (name.x + name.width))).toBeLessThan(2);
  });
});

describe('The dashboard in light and in dark mode', () => {
  it('has enough contrast for all texts', async () => {
    const [light, dark] = [await open({ colorScheme: 'light' }), await open({ colorScheme: 'dark' })];
    await pods[1]!.hold('job:lost', { ttl: '16s', autoRenew: false });
    await Promise.all([expectContrastThroughLoss(light), expectContrastThroughLoss(dark)]);
    expect(light.faults.list).toEqual([]);
    await light.close();
  });
});

describe('The page', () => {
  it('follows the color scheme of the browser', async () => {
    const ground = 'getComputedStyle(document.body).backgroundColor';
    const grounds: string[] = [];
    for (const colorScheme of ['light', 'dark'] as const) {
      await open({ colorScheme });
      grounds.push(await dashboard.page.evaluate<string>(ground));
      await dashboard.close();
    }
    expect(grounds).toEqual(['rgb(245, 246, 248)', 'rgb(14, 17, 23)']);
  });

  it('has no animations if the browser asks for reduced motion', async () => {
    const seconds = 'getComputedStyle(document.querySelector(".fill")).transitionDuration';
    await open({ reducedMotion: 'reduce' });
    expect(await dashboard.page.evaluate(seconds)).toBe('0s');
    await dashboard.close();
    await open({ reducedMotion: 'no-preference' });
    expect(await dashboard.page.evaluate(seconds)).toBe('1s');
  });
});
