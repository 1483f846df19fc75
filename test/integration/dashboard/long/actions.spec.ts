/* Presses each button that changes something, and checks its effect in the application. Other files check the texts. */
import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, LockManager, MemoryStore, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { TestBrowser } from '../../../support/servers/browser.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { DashboardPage } from '../dashboard-page.js';

const NAME = 'Billing.bill';
const DAY_MS = 86_400_000;
const PATIENT = { timeoutMs: 60_000 };
/** The job is due half a day from now, so no scheduled run starts during the test. */
const LATEST = new Date(Date.now() - DAY_MS / 2).setUTCMinutes(0, 0, 0);
const timeOf = (daysAgo: number) => LATEST - daysAgo * DAY_MS;
const daysAgoOf = (time: Date | number) => (LATEST - Number(time)) / DAY_MS;

let browser: TestBrowser;
beforeAll(async () => void (browser = await TestBrowser.start()));
afterAll(() => browser?.stop());

function createShop(bill: (daysAgo: number) => void): Type {
  @Injectable()
  class Billing {
    @Cron(`0 ${new Date(LATEST).getUTCHours()} * * *`, { timeZone: 'UTC' })
    @WithLock('billing')
    async bill(@ScheduledTime() time: Date): Promise<void> {
      bill(daysAgoOf(time));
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
  return Shop;
}

/** Opens the page for a daily job. It had an instance only these numbers of days ago, and missed the times between. */
async function open(days: readonly number[], { hasFailedLast = false } = {}) {
  const billed: number[] = [];
  let isPast = true;
  const Shop = createShop((daysAgo) => {
    if (!isPast) billed.push(daysAgo);
    else if (hasFailedLast && daysAgo === 0) throw new RangeError();
  });
  jest.useFakeTimers({ doNotFake: ['nextTick', 'setImmediate', 'queueMicrotask'] });
  for (const day of days) {
    jest.setSystemTime(timeOf(day) - 60_000);
    const instance = await NestFactory.createApplicationContext(Shop, { logger: false });
    await jest.advanceTimersByTimeAsync(120_000);
    await instance.close();
  }
  jest.useRealTimers();
  isPast = false;

  const app = await NestFactory.create(Shop, { logger: false, forceCloseConnections: true });
  onTestFinished(() => app.close());
  await app.listen(0, '127.0.0.1');
  const dashboard = await DashboardPage.open(browser, `${await app.getUrl()}/locks`);
  onTestFinished(() => dashboard.close());
  onTestFinished(() => expect(dashboard.faults.list).toEqual([]));
  const { page, dialog } = dashboard;
  await page.getByRole('button', { name: NAME }).click();
  const locks = app.get(LockManager);

  /** Presses the first button with this name, and then confirms in the dialog, or presses `answer` there. */
  async function press(name: RegExp, answer = /^(?!Cancel)/): Promise<void> {
    await page.getByRole('button', { name }).first().click();
    await dialog.getByRole('button', { name: answer }).click();
    await dialog.waitFor({ state: 'hidden' });
  }
  const status = async () => (await locks.jobs())[0]!;
  const notDone = async () => ((await status()).notDone ?? []).map(({ first, last }) => [first, last].map(daysAgoOf));
  return { dashboard, locks, billed, press, status, notDone };
}

describe('A button of the dashboard', () => {
  // Each range is its first and its last time, in days ago.
  const [THREE_TIMES, ONE_TIME] = [
    [5, 3],
    [1, 1],
  ];

  it.each([
    { button: /^Run the first/, runs: [5], left: [[4, 3], ONE_TIME] },
    { button: /^Run all/, runs: [5, 4, 3], left: [ONE_TIME] },
    { button: /^Run:/, runs: [1], left: [THREE_TIMES] },
    { button: /^Resolve all/, runs: [], left: [ONE_TIME] },
    { button: /^Resolve:/, runs: [], left: [THREE_TIMES] },
  ])('settles only its own missed times: $button', async ({ button, runs, left }) => {
    const { billed, press, notDone } = await open([6, 2, 0]);
    expect(await notDone()).toEqual([THREE_TIMES, ONE_TIME]);
    await press(button);
    await eventually(async () => expect([billed, await notDone()]).toEqual([runs, left]), PATIENT);
  });

  it.each([
    { button: /^Run again/, runs: [0] },
    { button: /^Mark as resolved/, runs: [] },
  ])('settles a failed run: $button', async ({ button, runs }) => {
    const { billed, press, status, notDone } = await open([1, 0], { hasFailedLast: true });
    expect((await status()).incomplete).toMatchObject({ result: 'failed' });
    await press(button);
    await eventually(async () => expect([billed, await notDone()]).toEqual([runs, []]), PATIENT);
    expect((await status()).incomplete).toBeUndefined();
  });

  it("shows the server's reason for a refusal as text", async () => {
    const { page, dialog, faults } = (await open([1, 0], { hasFailedLast: true })).dashboard;
    const message = 'The <b>CSRF</b> `token` is missing';
    await page.route('**/locks/jobs', (route) => route.fulfill({ status: 403, json: { message } }));
    await page
      .getByRole('button', { name: /^Run again/ })
      .first()
      .click();
    await dialog.getByRole('button', { name: 'Run again' }).click();
    await eventually(async () => expect(await dialog.innerText()).toContain(message), PATIENT);
    expect(await dialog.innerText()).not.toContain('oncePerTick');
    // The browser logs the refused request.
    expect(faults.list.splice(0).filter((fault) => !fault.includes('403'))).toEqual([]);
  });

  it('sends one request after a double click, because a second one could start a second run', async () => {
    const { page, dialog } = (await open([0])).dashboard;
    await page.getByRole('button', { name: /^Run now/ }).click();
    const confirm = dialog.getByRole('button', { name: 'Run now' });
    await confirm.waitFor();
    // The server never answers, so the dialog stays open.
    await page.evaluate('requests = 0; fetch = () => new Promise(() => requests++); undefined');
    await confirm.dblclick();
    expect(await page.evaluate('requests')).toBe(1);
  });

  it('pauses, resumes and forgets a job, but only after the confirmation', async () => {
    const { locks, press, status } = await open([0]);
    await press(/^Pause/, /^Cancel/);
    expect((await status()).paused).toBeUndefined();
    await press(/^Pause/);
    expect((await status()).paused).toBeDefined();
    await press(/^Resume/);
    expect((await status()).paused).toBeUndefined();
    await press(/^Forget/);
    expect(await locks.jobs()).toEqual([]);
  });

  it('releases the chosen lock by force, and no other', async () => {
    const { dashboard, locks, press } = await open([0]);
    for (const key of ['order:1', 'order:2']) {
      const lock = await locks.acquire(key, { ttl: '10m' });
      onTestFinished(() => lock.release());
    }
    await dashboard.open('order:2');
    await press(/^Release by force/);
    expect([await locks.isLocked('order:1'), await locks.isLocked('order:2')]).toEqual([true, false]);
  });
});
