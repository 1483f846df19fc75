import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { hostname } from 'node:os';
import { Module, type CanActivate, type INestApplication, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, LockManager } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { RELEASE_HEADER } from '../../../lib/dashboard/protocol.js';
import { TestBrowser } from '../../support/servers/browser.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { Snippets } from '../docs/snippets.js';
import { DashboardPage } from './dashboard-page.js';
import { recordJobs } from './recorded-jobs.js';

const LOGIN = { username: 'admin', password: 'correct horse' };

const snippets = new Snippets('docs/dashboard.md');
let database: PostgresServer;
let browser: TestBrowser;
let app: INestApplication;
let url: string;

beforeAll(async () => {
  process.env['DASHBOARD_PASSWORD'] = LOGIN.password;
  [database, browser] = await Promise.all([PostgresServer.start(), TestBrowser.start(), snippets.write()]);
  const { AdminGuard } = await snippets.claim('class AdminGuard').load<{ AdminGuard: Type<CanActivate> }>();

  @Module({
    imports: [
      DistributedLockModule.forRoot({ store: postgres(database.url) }),
      LockDashboardModule.forRoot({ path: '/locks', guards: [AdminGuard] }),
    ],
  })
  class Shop {}

  app = await NestFactory.create(Shop, { logger: false });
  await app.listen(0, '127.0.0.1');
  url = `${await app.getUrl()}/locks`;
  await recordJobs(app.get(LockManager));
}, 120_000);

afterAll(async () => {
  await browser?.stop();
  await app?.close();
  await Promise.all([database?.stop(), snippets.remove()]);
});

describe('The dashboard with the password guard of the manual, on PostgreSQL', () => {
  it('shows nothing for a wrong password', async () => {
    const { page } = await browser.open(url, { httpCredentials: { ...LOGIN, password: 'wrong' } });
    expect(await page.locator('body').innerText()).toContain('Unauthorized');
  });

  it('shows locks and jobs after the login, and can change neither', async () => {
    const dashboard = await DashboardPage.open(browser, url, { httpCredentials: LOGIN });
    const { page, faults } = dashboard;
    await page.getByText('store up').waitFor();
    const lock = await app.get(LockManager).acquire('order:1');
    await dashboard.rowSays('order:1', `(${process.pid})`);
    await dashboard.search.fill('nobody');
    await dashboard.counts('0 of 1 lock');
    await dashboard.search.fill(`${hostname()} (${process.pid})`);
    await dashboard.open('order:1');
    await dashboard.detail.getByText(String(lock.fencingToken)).waitFor();
    await page.getByRole('button', { name: 'InvoicesService.send' }).click();
    await page.locator('.job .small-table').waitFor();
    // The title of each action ends with dots, because it asks for a confirmation.
    expect(await page.getByRole('button', { name: '…' }).count()).toBe(0);
    expect(faults.list).toEqual([]);

    const headers = { [RELEASE_HEADER.name]: RELEASE_HEADER.value };
    const release = await page.request.post(`${url}/release`, { headers, data: { key: 'order:1' } });
    const pause = await page.request.post(`${url}/jobs`, {
      headers,
      data: { action: 'pause', name: 'InvoicesService.send' },
    });
    expect([release.status(), pause.status()]).toEqual([404, 404]);

    await lock.release();
    await dashboard.gone('order:1');
  });
});
