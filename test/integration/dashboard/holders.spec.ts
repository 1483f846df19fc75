import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { eventually } from '../../support/eventually.js';
import type { DashboardPage } from './dashboard-page.js';
import type { PodProcess } from './pod-process.js';
import { Stage } from './stage.js';

let stage: Stage;
let pods: readonly PodProcess[];
let dashboard: DashboardPage;

beforeAll(async () => {
  stage = await Stage.start('shop-a', 'shop-b', 'shop-c');
  pods = stage.pods;
}, 120_000);

afterAll(() => stage?.stop());

beforeEach(async () => {
  dashboard = await stage.open();
});
afterEach(async () => {
  expect(dashboard.faults.list).toEqual([]);
  await dashboard.close();
});

describe('The dashboard in a browser', () => {
  it('shows the current and previous holders of a job', async () => {
    const [, b, c] = pods as [PodProcess, PodProcess, PodProcess];
    const first = await b.hold('job:billing', { ttl: '30s' });
    await dashboard.rowSays('job:billing', b.holder);
    await dashboard.rowSays('job:billing', String(first));
    c.ask('job:billing', { ttl: '30s', wait: '60s' });
    await dashboard.row('job:billing').locator('.waiters', { hasText: /^1$/ }).waitFor();
    await dashboard.open('job:billing');
    expect(await dashboard.detail.locator('.lane').allTextContents()).toEqual([b.holder]);

    await b.free('job:billing');
    const second = await c.got('job:billing');
    await dashboard.rowSays('job:billing', c.holder);
    await dashboard.rowSays('job:billing', String(second));
    expect(second).toBeGreaterThan(first);
    await dashboard.detail.locator('.lane', { hasText: c.holder }).waitFor();
    expect(await dashboard.detail.locator('.lane').allTextContents()).toEqual([b.holder, c.holder]);
    expect(await dashboard.detail.locator('#detail-past li').allTextContents()).toEqual([
      expect.stringContaining(b.holder),
    ]);

    await c.free('job:billing');
    await dashboard.gone('job:billing');
    await dashboard.detail.getByText('not held').waitFor();
  });

  it('marks the lock of a frozen holder amber, then red, and then as lost', async () => {
    const c = pods[2]!;
    await c.hold('job:report', { ttl: '12s' });
    await c.hold('job:calm', { ttl: '10m' });
    await dashboard.rowSays('job:report', c.holder);
    expect(await dashboard.row('job:report').getAttribute('class')).toContain('well');
    await dashboard.open('job:report');
    c.process.freeze();
    try {
      const colour = async (): Promise<string> =>
        dashboard
          .row('job:report')
          .evaluate((row) => (globalThis as any).getComputedStyle(row).backgroundColor as string);
      const well = await colour();
      await dashboard.page.locator('.row.late', { hasText: 'job:report' }).waitFor();
      const amber = await colour();
      await dashboard.page.locator('.row.critical', { hasText: 'job:report' }).waitFor();
      await dashboard.rowSays('job:report', 'about to expire');
      expect(await dashboard.tile('late')).toBe(1);
      const red = await colour();
      expect(new Set([well, amber, red]).size).toBe(3);

      await dashboard.gone('job:report');
      await dashboard.page
        .locator('.loss', { hasText: 'job:report' })
        .filter({ hasText: 'not renewed in time' })
        .waitFor();
      const announcement = `${c.holder} has lost the lock job:report: not renewed in time.`;
      await dashboard.page.locator('#live', { hasText: announcement }).waitFor({ state: 'attached' });
      await dashboard.detail.locator('.hold.expired').waitFor({ state: 'attached' });
      await dashboard.detail.locator('#detail-past .bad', { hasText: c.holder }).waitFor();
      expect(await dashboard.row('job:calm').getAttribute('class')).toContain('well');
    } finally {
      c.process.thaw();
    }
    expect(await c.lost('job:report')).toBe('expired');
    await c.free('job:calm');
  });

  it('marks a holder that has stalled before the page was opened', async () => {
    const [, b, c] = pods as [PodProcess, PodProcess, PodProcess];
    await c.hold('job:stalled', { ttl: '10m' });
    // This much of the lease is left after five minutes without a renewal.
    const redis = new Redis(stage.redis.url);
    expect(await redis.pexpire('lock:{job:stalled}', 300_000).finally(() => redis.disconnect())).toBe(1);
    // This pod has not read the locks yet.
    const second = await stage.open({}, b);
    expect(await second.row('job:stalled').getAttribute('class')).toContain('late');
    await second.page.getByRole('banner').getByText(`${c.holder}: renewal overdue`).waitFor();
    await second.close();
    await c.free('job:stalled');
  });

  it('releases a lock after a confirmation, and the next holder gets a higher token', async () => {
    const [a, b, c] = pods as [PodProcess, PodProcess, PodProcess];
    const first = await b.hold('job:stuck', { ttl: '9s' });
    c.ask('job:stuck', { ttl: '30s', wait: '60s' });
    await dashboard.rowSays('job:stuck', b.holder);
    await dashboard.open('job:stuck');

    await dashboard.detail.getByRole('button', { name: 'Release by force' }).click();
    await dashboard.dialog.getByText(b.holder).waitFor();
    await dashboard.dialog.getByRole('button', { name: 'Cancel' }).click();
    await dashboard.dialog.waitFor({ state: 'hidden' });
    expect(await dashboard.row('job:stuck').textContent()).toContain(b.holder);

    await dashboard.detail.getByRole('button', { name: 'Release by force' }).click();
    await dashboard.dialog.getByRole('button', { name: 'Release' }).click();
    await dashboard.page.locator('#notice', { hasText: 'job:stuck was released.' }).waitFor();
    expect(await c.got('job:stuck')).toBeGreaterThan(first);
    expect(await b.lost('job:stuck')).toBe('taken');
    await dashboard.rowSays('job:stuck', c.holder);
    await dashboard.detail.locator('#detail-past li', { hasText: 'released by force' }).waitFor();
    await c.free('job:stuck');
    expect(a.process.running).toBe(true);
  });

  it('does not release the lock if another holder has it by now', async () => {
    const [, b, c] = pods as [PodProcess, PodProcess, PodProcess];
    await b.hold('job:quick', { ttl: '30s' });
    await dashboard.rowSays('job:quick', b.holder);
    await dashboard.open('job:quick');
    await dashboard.detail.getByRole('button', { name: 'Release by force' }).click();
    await b.free('job:quick');
    await c.hold('job:quick', { ttl: '30s' });
    await dashboard.dialog.getByRole('button', { name: 'Release' }).click();
    await dashboard.page.locator('#notice', { hasText: 'another process holds it now' }).waitFor();
    await dashboard.rowSays('job:quick', c.holder);
    await c.free('job:quick');
  });

  it('shows the time to acquire locks, and the contention of each label', async () => {
    const [a, b] = pods as [PodProcess, PodProcess, PodProcess];
    await b.hold('job:busy', { ttl: '30s' });
    a.ask('job:busy', { label: 'nightly' });
    expect(await a.refused('job:busy')).toBe('LOCK_BUSY');
    await a.hold('job:free', { label: 'nightly' });
    await a.free('job:free');
    const line = dashboard.page.locator('#labels tr', { hasText: 'nightly' });
    await eventually(async () => expect(await line.getByRole('cell').allTextContents()).toEqual(['1', '0', '1', '0']));
    await dashboard.page.locator('#contention').getByRole('img', { name: '1 busy' }).waitFor();
    await dashboard.page
      .locator('#waits')
      .getByRole('img', { name: /\d+ grants?\. ≤/ })
      .waitFor();
    await b.free('job:busy');
  });
});
