import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Module, type INestApplication } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import type { Locator } from 'playwright-core';
import { DistributedLockModule, LockManager, MemoryStore, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { TestBrowser } from '../../support/servers/browser.js';
import { eventually } from '../../support/eventually.js';
import { contrastFaults } from './contrast.js';
import { DashboardPage } from './dashboard-page.js';
import { findHidden, PHONE } from './notices.js';

const NAME = 'Billing.bill';
const DAY_MS = 86_400_000;
/** The job is due half a day from now, so no scheduled run starts during the test. */
const HOUR = (new Date().getUTCHours() + 12) % 24;
const TODAY = new Date().setUTCHours(HOUR, 0, 0, 0);
const LATEST = TODAY < Date.now() ? TODAY : TODAY - DAY_MS;
const daysAgo = (days: number) => LATEST - days * DAY_MS;
const textOf = (days: number) => new Date(daysAgo(days)).toISOString().replace(/T(.{8}).*/, ' $1 UTC');
const billed: number[] = [];
let isBroken = true;

@Injectable()
class Billing {
  @Cron(`0 ${HOUR} * * *`, { timeZone: 'UTC' })
  @WithLock('billing')
  async bill(@ScheduledTime() time: Date): Promise<void> {
    if (isBroken && Number(time) === daysAgo(1)) throw new RangeError();
    billed.push(Number(time));
  }
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    DistributedLockModule.forRoot({ store: new MemoryStore() }),
    LockDashboardModule.forRoot({ guards: [{ canActivate: () => true }], release: true }),
  ],
  providers: [Billing],
})
class Shop {}

let app: INestApplication;
let browser: TestBrowser;

/** An instance exists only around these times, so the times between them are missed. */
async function runOnlyOn(days: readonly number[]): Promise<void> {
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask'] });
  for (const day of days) {
    jest.setSystemTime(daysAgo(day) - 60_000);
    const instance = await NestFactory.createApplicationContext(Shop, { logger: false });
    await jest.advanceTimersByTimeAsync(120_000);
    await instance.close();
  }
  jest.useRealTimers();
}

beforeAll(async () => {
  await runOnlyOn([6, 1, 0]);
  app = await NestFactory.create(Shop, { logger: false });
  await app.listen(0, '127.0.0.1');
  browser = await TestBrowser.start();
}, 120_000);

afterAll(async () => {
  await browser?.stop();
  await app?.close();
});

async function openJob(width: number) {
  const dashboard = await DashboardPage.open(browser, `${await app.getUrl()}/locks`, {
    viewport: { width, height: 900 },
  });
  const { page } = dashboard;
  await page.getByText('1 job, no current problem').waitFor();
  await page.getByText('1 with runs that are not done').waitFor();
  expect(await page.locator('.job-name .badge').allTextContents()).toEqual(['5 runs not done']);
  await page.getByRole('button', { name: NAME }).press('Enter');
  return dashboard;
}

describe('The dashboard, for a job with runs that are not done', () => {
  it.each([1280, 375])('lists each range at a width of %d px', async (width) => {
    const { page, faults } = await openJob(width);
    expect(await page.locator('.not-done li p').allTextContents()).toEqual([
      `missed: 4 runs from ${textOf(5)} to ${textOf(2)}`,
      `failed: the run for ${textOf(1)}`,
    ]);
    expect(await page.evaluate('document.documentElement.scrollWidth')).toBe(width);
    expect([await contrastFaults(page), faults.list]).toEqual([[], []]);
  });

  it('runs a time once, says why it starts no other, and resolves a range', async () => {
    const { page, dialog, faults } = await openJob(1280);
    const locks = app.get(LockManager);
    const choose = (name: string) => page.getByRole('button', { name }).press('Enter');
    const confirm = (name: string) => dialog.getByRole('button', { name }).click();
    const notice = (text: string) => page.locator('#notice', { hasText: text }).waitFor();

    await choose(`Run the first: the run for ${textOf(5)}`);
    await confirm('Run again');
    await notice(`the run for ${textOf(5)} is requested`);
    await eventually(() => expect(billed).toContain(daysAgo(5)));

    // Somebody else completes the time while the dialog is open.
    await choose(`Run the first: the run for ${textOf(4)}`);
    await locks.retryJob(NAME, { at: new Date(daysAgo(4)) });
    await eventually(async () => expect((await locks.jobs())[0]!.notDone![0]!.count).toBe(2));
    await confirm('Run again');
    await notice(`nothing was requested, because the run for ${textOf(4)} is completed`);

    await choose(`Resolve all: 2 runs from ${textOf(3)} to ${textOf(2)}`);
    await confirm('Mark as resolved');
    await page.getByText('1 run not done').waitFor();
    expect(billed).toEqual([6, 0, 5, 4].map(daysAgo));
    const scheduled = page.locator('.job .small-table').getByRole('rowheader');
    expect(await scheduled.allTextContents()).toEqual([0, 1, 4, 5, 6].map(textOf));

    // The request of a page that still shows a time which the store no longer knows.
    await page.route('**/jobs', (route) =>
      route.continue({ postData: { action: 'retry', name: NAME, at: daysAgo(9) } }),
    );
    await choose(`Run: the run for ${textOf(1)}`);
    await confirm('Run again');
    await dialog.getByText('The request failed. It is unknown whether a run has completed this time.').waitFor();
    expect(faults.list).toEqual([]);
  }, 60_000);

  it('keeps the focus after a failed request and a retry, which waits for "Resume" in a pause', async () => {
    const { page, dialog } = await DashboardPage.open(browser, `${await app.getUrl()}/locks`, { viewport: PHONE });
    const button = (name: string) => page.locator('main').getByRole('button', { name });
    const hasFocus = (element: Locator) => element.and(page.locator(':focus')).waitFor({ timeout: 30_000 });
    const confirm = async (): Promise<void> => {
      await hasFocus(dialog.getByRole('button', { name: 'Cancel' }));
      await page.keyboard.press('Tab');
      await page.keyboard.press('Enter');
    };
    isBroken = false;
    await button(NAME).press('Enter');

    // The button is where the notice appears.
    await page.evaluate('scrollTo(0, 0)');
    await page.setViewportSize({ ...PHONE, height: Math.ceil((await button('Pause').boundingBox())!.y) + 70 });
    await page.route('**/jobs', (route) => route.fulfill({ status: 503 }), { times: 1 });
    await button('Pause').press('Enter');
    await confirm();
    await dialog.getByText('The request failed').waitFor();
    await hasFocus(dialog.getByRole('button', { name: 'Pause' }));
    await page.keyboard.press('Enter');
    await page.locator('#notice', { hasText: 'is paused' }).waitFor();
    await hasFocus(button('Resume'));
    const expectUncovered = () =>
      eventually(async () => expect(await findHidden(page.locator('#notice, .job-actions button'))).toEqual([]));
    await expectUncovered();
    // A row can grow after the notice has appeared.
    await page.locator('.job-actions').evaluate((element) => (element.style.paddingTop = '30px'));
    await expectUncovered();

    await page.setViewportSize(PHONE);
    await button(`Run: the run for ${textOf(1)}`).press('Enter');
    await dialog.getByText('The job is paused, so the retry waits for “Resume”.').waitFor();
    await confirm();
    await page.locator('#notice', { hasText: 'the retry waits for “Resume”' }).waitFor();
    await page.getByText('A retry waits for “Resume”.').waitFor();
    expect(billed).not.toContain(daysAgo(1));

    await button(`Run: the run for ${textOf(1)}`).focus();
    await app.get(LockManager).resumeJob(NAME);
    await page.locator('.not-done').waitFor({ state: 'detached' });
    expect(billed).toContain(daysAgo(1));
    await hasFocus(button(NAME));
  }, 120_000);
});
