import 'reflect-metadata';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { LockDashboardModule } from 'nestjs-fenced-lock/dashboard';
import { TestBrowser } from '../../support/servers/browser.js';
import { DashboardPage } from './dashboard-page.js';

const HOUR_MS = 3_600_000;
const DAY_MS = 86_400_000;
const NOW = Date.now();

@Injectable()
class BillingService {
  @Cron('0 2 * * *', { timeZone: 'UTC' })
  @WithLock('job:billing')
  async bill(): Promise<void> {
    if (Date.now() > NOW - DAY_MS) throw new TypeError('A customer has no address.');
  }
}

@Injectable()
class CleanupService {
  @Cron('0 */6 * * *', { timeZone: 'UTC' })
  @WithLock('job:cleanup')
  async clean(): Promise<void> {}
}

@Module({
  imports: [
    ScheduleModule.forRoot(),
    DistributedLockModule.forRoot({ store: new MemoryStore() }),
    LockDashboardModule.forRoot({ guards: [{ canActivate: () => true }], release: true }),
  ],
  providers: [BillingService, CleanupService],
})
class ShopModule {}

/** Takes the picture of the README: a nightly job whose latest run has failed. */
export async function pictureFailedJob(path: string): Promise<void> {
  os.hostname = () => 'worker-x2x9k';
  syncBuiltinESMExports();
  await runLastTwoWeeks();
  const app = await NestFactory.create(ShopModule, { logger: false });
  const browser = await TestBrowser.start();
  try {
    await app.listen(0, '127.0.0.1');
    const screen = { viewport: { width: 1100, height: 700 }, deviceScaleFactor: 1.5 };
    const { page } = await DashboardPage.open(browser, `${await app.getUrl()}/locks`, screen);
    const jobs = (await page.locator('.card.jobs', { hasText: 'Run again' }).boundingBox())!;
    await page.screenshot({
      path,
      clip: { x: 0, y: 0, width: screen.viewport.width, height: jobs.y + jobs.height + 14 },
    });
  } finally {
    await browser.stop();
    await app.close();
  }
}

async function runLastTwoWeeks(): Promise<void> {
  mock.timers.enable({ apis: ['Date', 'setTimeout'], now: NOW - (NOW % HOUR_MS) - 14 * DAY_MS });
  // A mock function would record each call, which takes minutes.
  performance.now = () => Date.now() - NOW;
  const app = await NestFactory.createApplicationContext(ShopModule, { logger: false });
  while (Date.now() + HOUR_MS < NOW) {
    mock.timers.tick(HOUR_MS);
    await setImmediate();
  }
  await app.close();
  mock.reset();
  Reflect.deleteProperty(performance, 'now');
}
