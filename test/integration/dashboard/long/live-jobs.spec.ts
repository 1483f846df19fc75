import { createServer, type AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, LockManager, WithLock } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { eventually } from '../../../support/eventually.js';
import { jobClass, UTC } from '../../../support/locks/job-application.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { TestBrowser } from '../../../support/servers/browser.js';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { RedisServer, stopAll } from '../../../support/servers/redis-server.js';
import { DashboardPage } from '../dashboard-page.js';

const NAME = 'Billing.bill';
const PATIENCE = { timeoutMs: 60_000 };

let browser: TestBrowser;
let redis: RedisServer;
let database: PostgresServer;
let namespaces = 0;

beforeAll(async () => {
  [browser, redis, database] = await Promise.all([TestBrowser.start(), RedisServer.start(), PostgresServer.start()]);
}, 120_000);

afterAll(async () => {
  await browser?.stop();
  await Promise.all([stopAll(redis), database?.stop()]);
});

/** Starts an application with this job, and opens its details in the dashboard. */
async function open(store: 'Redis' | 'PostgreSQL', job: Type) {
  const options = store === 'Redis' ? { nodes: [redis.url], quarantine: 0 } : { store: postgres(database.url) };
  @Module({
    imports: [
      ScheduleModule.forRoot(),
      DistributedLockModule.forRoot({ ...options, namespace: `test${namespaces++}` }),
      LockDashboardModule.forRoot({ guards: [{ canActivate: () => true }], release: true }),
    ],
    providers: [job],
  })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false });
  await app.listen(0, '127.0.0.1');
  onTestFinished(() => app.close());
  const dashboard = await DashboardPage.open(browser, `${await app.getUrl()}/locks`);
  onTestFinished(() => dashboard.close());
  const row = dashboard.page.locator('.job');
  const toggle = () => row.getByRole('button', { name: NAME }).click();
  const confirm = async (name: string) => {
    await row.getByRole('button', { name }).first().click();
    await dashboard.dialog.getByRole('button', { name }).click();
    await dashboard.dialog.waitFor({ state: 'detached' });
  };
  return { page: dashboard.page, row, toggle, confirm, locks: app.get(LockManager) };
}

function yearly(work: () => unknown): Type {
  return jobClass(NAME, [Cron('0 3 1 1 *', UTC), WithLock('billing')], work);
}

/** Returns a daily job whose next run is due in a few seconds. */
function daily(work: () => unknown): Type {
  const due = new Date(Date.now() + 6000);
  const expression = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;
  return jobClass(NAME, [Cron(expression, UTC), WithLock('billing')], work);
}

describe.each(['Redis', 'PostgreSQL'] as const)('The dashboard with %s', (store) => {
  it('shows a run by hand as requested, running and done, and never as a problem', async () => {
    let runs = 0;
    const { promise: mayEnd, resolve: end } = Promise.withResolvers<void>();
    const { page, row, toggle, confirm, locks } = await open(
      store,
      yearly(() => runs++ > 0 && mayEnd),
    );
    await eventually(() => locks.runJob(NAME), PATIENCE);
    await row.getByText(/^done /).waitFor();
    await toggle();
    await page.evaluate(`new MutationObserver(() => {
      if (/missed|waiting for an instance|with a problem$/m.test(document.querySelector('.jobs').innerText)) window.hadAlarm = true;
    }).observe(document.body, { subtree: true, childList: true, characterData: true })`);
    const other = await locks.acquire('billing', { wait: '10s' });

    await confirm('Run now');
    expect(await row.getAttribute('class')).not.toContain('problem');
    await row.locator('.badge').getByText('requested').waitFor();
    const button = row.getByRole('button', { name: 'Run now' });
    expect(await button.isDisabled()).toBe(true);
    await other.release();
    await row.getByText(/^running for/).waitFor();
    expect(await button.isDisabled()).toBe(true);
    end();
    await row.getByText(/^done \(by hand\) /).waitFor();
    expect([runs, await button.isDisabled(), await page.evaluate('window.hadAlarm')]).toEqual([2, false, undefined]);

    await confirm('Pause');
    await row.getByText('Paused since').waitFor();
    await confirm('Run now');
    await row.getByRole('img', { name: 'The last runs: 3 done' }).waitFor();
    expect((await locks.jobs())[0]!.paused).toBeDefined();
  });

  it('follows the retry of a failed run with its next read', async () => {
    let runs = 0;
    const bank = createServer((socket) => socket.once('data', () => socket.resetAndDestroy())).listen(0, '127.0.0.1');
    onTestFinished(() => void bank.close());
    const charge = () => fetch(`http://127.0.0.1:${(bank.address() as AddressInfo).port}`);
    const { page, row, confirm } = await open(
      store,
      daily(() => runs++ === 0 && charge()),
    );
    await row.getByText('fetch failed (cause: Error ECONNRESET)').waitFor();
    await confirm('Run again');
    // A page that reads the jobs only every 10 s can't be this fast, however idle the machine is.
    await page.getByText('1 job, no current problem').waitFor({ timeout: 8000 });
    await row.getByText(/^done /).waitFor();
    expect(runs).toBe(2);
  });
});

describe('The dashboard', () => {
  it('shows the error of the open run, however many runs follow', async () => {
    let runs = 0;
    const errors = ['Card declined', 'Bank offline'];
    const lock = WithLock('billing', { catchUp: { within: '1h', times: 'all' } });
    const { row, toggle, locks } = await open(
      'Redis',
      jobClass(NAME, [Cron('* * * * * *', UTC), lock], () => {
        const message = errors[runs++];
        if (message) throw new Error(message);
      }),
    );
    await eventually(() => expect(runs).toBeGreaterThan(3), PATIENCE);
    await row.getByText('2 runs not done').waitFor();
    const [job] = await locks.jobs();
    await locks.resolveJob(NAME, job!.givenUp![1]!.scheduledAt);
    await row.getByText('1 run not done').waitFor();
    expect(await row.locator('.error-message').allTextContents()).toEqual(['Card declined']);

    await eventually(() => expect(runs).toBeGreaterThan(25), PATIENCE);
    expect(await row.locator('.error-message').allTextContents()).toEqual(['Card declined']);
    await toggle();
    await row.locator('.small-table').getByText('Card declined').waitFor();
    expect(await row.locator('p.error-message').allTextContents()).toEqual(['Card declined']);

    // The history keeps only the last 20 failures.
    const lastFailure = runs + 22;
    while (errors.length < lastFailure) errors.push('Bank offline');
    await eventually(() => expect(runs).toBeGreaterThan(lastFailure + 1), PATIENCE);
    await row.locator('.small-table').getByText('Card declined').waitFor({ state: 'detached' });
    await row.locator('p.error-message').getByText('Card declined').waitFor();
    await toggle();
    expect(await row.locator('.error-message').allTextContents()).toEqual(['Card declined']);
  });

  it('marks the jobs as outdated while the store is frozen', async () => {
    const { page } = await open(
      'Redis',
      yearly(() => undefined),
    );
    await page.getByText('1 job, no current problem').waitFor();
    redis.freeze();
    try {
      await page.locator('.jobs.outdated').getByText('present state unknown').waitFor();
      expect(await page.locator('#tile-jobs, #tile-problems').allTextContents()).toEqual(['–', '–']);
    } finally {
      redis.thaw();
    }
    await page.getByText('1 job, no current problem').waitFor();
  });
});
