import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { eventually } from '../../support/eventually.js';
import { jobClass, UTC } from '../../support/locks/job-application.js';
import { historyOf } from '../../support/locks/job-history.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { TestBrowser } from '../../support/servers/browser.js';
import { DashboardPage } from './dashboard-page.js';
import { findHidden, PHONE } from './notices.js';

const NAME = 'Zones.sync';
const ERROR = 'The bank has declined the card of account b';
const YEARLY = '0 3 1 1 *';
const PATIENCE = { timeoutMs: 90_000 };

let browser: TestBrowser;
beforeAll(async () => void (browser = await TestBrowser.start()), 120_000);
afterAll(() => browser?.stop());

/** Opens the dashboard of an application with these jobs on a phone. */
async function open(jobs: Type[], path = '/locks') {
  @Module({
    imports: [
      ScheduleModule.forRoot(),
      DistributedLockModule.forRoot({ store: new MemoryStore() }),
      LockDashboardModule.forRoot({ guards: [{ canActivate: () => true }], release: true }),
    ],
    providers: jobs,
  })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false });
  await app.listen(0, '127.0.0.1');
  onTestFinished(() => app.close());
  const dashboard = await DashboardPage.open(browser, `${await app.getUrl()}${path}`, { viewport: PHONE });
  onTestFinished(() => dashboard.close());
  const { page } = dashboard;
  const row = page.locator('.job', { hasText: NAME });
  const confirm = async (name: string) => {
    await row.getByRole('button', { name }).first().click();
    await dashboard.dialog.getByRole('button', { name }).click();
    await dashboard.dialog.waitFor({ state: 'detached' });
  };
  const toggle = () => row.getByRole('button', { name: NAME }).click();
  return { dashboard, page, row, confirm, toggle, locks: app.get(LockManager) };
}

const job = (name: string, schedule: string, work: () => unknown = () => {}, options = {}): Type =>
  jobClass(name, [Cron(schedule, UTC), WithLock(name, options)], work);

describe('The dashboard with more than five jobs', () => {
  const others = () => [...'ABCDEF'].map((letter) => job(`${letter}.run`, YEARLY));

  it.each(['Run again', 'Mark as resolved', 'Resume'])(
    'keeps a row and the focus in view after "%s"',
    async (action) => {
      let runs = 0;
      const failOnce = () => runs++ === 0 && Promise.reject(new Error(ERROR));
      const { page, row, confirm, locks } = await open([...others(), job(NAME, YEARLY, failOnce)]);
      await page.getByRole('button', { name: 'Show all 7 jobs' }).waitFor();
      await (action === 'Resume' ? locks.pauseJob(NAME) : locks.runJob(NAME));
      if (action === 'Run again')
        await row.locator('.job-actions > .primary:first-child', { hasText: action }).waitFor();
      await confirm(action);
      await row.locator('.job-details').waitFor({ state: 'detached' });
      if (action === 'Run again') await row.getByText(/^done /).waitFor();
      expect(await page.locator('.job').first().innerText()).toContain(NAME);
      await row.locator(':focus').waitFor();
      expect(await findHidden(row.locator(':focus'))).toEqual([]);
    },
  );

  it('moves the focus from "Show all" to the first job that it adds', async () => {
    const { page } = await open([...others(), job(NAME, YEARLY)]);
    await page.getByRole('button', { name: 'Show all 7 jobs' }).press('Enter');
    await page.locator(':focus').getByText('F.run').waitFor();
    expect(await findHidden(page.locator(':focus'))).toEqual([]);
  });
});

describe('The dashboard', () => {
  it('shows a run by hand in a pause as one entry, without missed times', async () => {
    const { row, confirm, toggle, locks } = await open([job(NAME, '* * * * * *')]);
    await row.getByText(/^done /).waitFor();
    await toggle();
    await confirm('Pause');
    const { since } = (await locks.jobs())[0]!.paused!;
    await eventually(() => expect(Date.now() - Number(since)).toBeGreaterThan(3000), PATIENCE);
    await confirm('Run now');
    await row.getByText(/^done \(by hand\) /).waitFor();
    const results = await row.locator('.small-table [data-title=Result]').allInnerTexts();
    expect(results[0]).toBe('done (by hand)');
    expect(results[1]).toBe('done');
  });

  it('shows the error of a failed run above the history, and in its full width there', async () => {
    let runs = 0;
    const failOnce = () => runs++ === 0 && Promise.reject(new Error(ERROR));
    const { row, toggle } = await open([
      job(NAME, '* * * * * *', failOnce, { catchUp: { within: '1h', times: 'all' } }),
    ]);
    await row.getByText(ERROR).waitFor();
    await toggle();
    const inHistory = row.locator('.small-table').getByText(ERROR);
    expect((await inHistory.boundingBox())!.width).toBeGreaterThan(PHONE.width / 2);
    const [top, buttons] = [row.getByText(ERROR).first(), row.locator('.job-actions')];
    expect((await top.boundingBox())!.y).toBeLessThan((await buttons.boundingBox())!.y);
  });

  it('shows the error of a run that is not done, although its job has succeeded since', async () => {
    let runs = 0;
    const { row, toggle } = await open([
      job(NAME, '* * * * * *', () => runs++ === 0 && Promise.reject(new Error(ERROR))),
    ]);
    await row.getByText(/^done /).waitFor();
    await toggle();
    await row.locator('.not-done').getByText(ERROR).waitFor();
  });

  it('opens at its path with a slash at the end', async () => {
    const { page } = await open([], '/locks/');
    expect(new URL(page.url()).pathname).toBe('/locks');
  });

  it('highlights no button for a job that was due without an instance', async () => {
    const { row, locks } = await open([]);
    const nextAt = Date.now() - 120_000;
    const event = { at: nextAt - 60_000, schedule: '0 3 * * *', nextAt, overdueAt: nextAt + 86_400_000 };
    await historyOf(locks).record(NAME, 'scheduled', event);
    await row.getByText('no instance with this job has been running since').waitFor();
    expect([await row.getByRole('button', { name: 'Forget' }).count(), await row.locator('.primary').count()]).toEqual([
      1, 0,
    ]);
  });

  it('does not call a forced release of its own lock a loss', async () => {
    const { dashboard, page, locks } = await open([]);
    await locks.acquire('order:1');
    await dashboard.open('order:1');
    await dashboard.detail.getByRole('button', { name: 'Release by force' }).click();
    await dashboard.dialog.getByRole('button', { name: 'Release' }).click();
    await dashboard.gone('order:1');
    await dashboard.detail.locator('#detail-past').getByText('released by force').waitFor();
    expect([await dashboard.tile('lost'), await page.getByText('has lost the lock').count()]).toEqual([0, 0]);
  });
});
