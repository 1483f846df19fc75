import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, LockManager, type DistributedLockModuleOptions } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { postgres } from 'nestjs-fenced-lock/postgres';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { TestBrowser } from '../../support/servers/browser.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { DashboardPage } from './dashboard-page.js';

const KEYS = ['order:1', 'order:2'];
const TTL_MS = 9000;
const PATIENCE = { timeoutMs: 60_000 };

let browser: TestBrowser;
beforeAll(async () => void (browser = await TestBrowser.start()), 120_000);
afterAll(() => browser?.stop());

async function startInstance(options: DistributedLockModuleOptions) {
  @Module({ imports: [DistributedLockModule.forRoot(options), LockDashboardModule.forRoot({ allowUnguarded: true })] })
  class AppModule {}
  const app = await NestFactory.create(AppModule, { logger: false });
  await app.listen(0, '127.0.0.1');
  onTestFinished(() => app.close());
  return app;
}

it.each(['Redis', 'PostgreSQL'])(
  'The dashboard says that an outage of %s may have ended the locks of another instance',
  async (store) => {
    const server = await (store === 'Redis' ? RedisServer.start() : PostgresServer.start());
    onTestFinished(() => server.stop());
    const start = () =>
      startInstance(store === 'Redis' ? { nodes: [server.url], quarantine: 0 } : { store: postgres(server.url) });
    const [holder, viewer] = [await start(), await start()];
    const locks = await Promise.all(KEYS.map((key) => holder.get(LockManager).acquire(key, { ttl: TTL_MS / 1000 })));
    const dashboard = await DashboardPage.open(browser, `${await viewer.getUrl()}/locks`);
    onTestFinished(() => dashboard.close());
    const { page } = dashboard;
    await dashboard.counts('2 locks');

    await server.kill();
    const expiredAt = Date.now() + (store === 'Redis' ? TTL_MS : 0);
    await page.getByRole('heading', { name: /^Locks held at \d\d:/ }).waitFor();
    expect(await page.locator('#tile-held, #tile-late, #tile-lost').allTextContents()).toEqual(['–', '–', '–']);
    await eventually(() => expect(Date.now() > expiredAt && locks.every(({ held }) => !held)).toBe(true), PATIENCE);

    await server.restart();
    await page.locator('#tile-lost').getByText('0 to 2').waitFor();
    expect(await page.locator('.loss').getByText('may have been lost').count()).toBe(2);
    await page.locator('.loss').getByRole('button', { name: KEYS[0]! }).click();
    await dashboard.detail.locator('#detail-past').getByText('end unknown').waitFor();
  },
  180_000,
);
