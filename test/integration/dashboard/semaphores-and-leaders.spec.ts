import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { DashboardPage } from './dashboard-page.js';
import type { PodProcess } from './pod-process.js';
import { Stage } from './stage.js';

let stage: Stage;
let pods: readonly [PodProcess, PodProcess];
let dashboard: DashboardPage;

beforeAll(async () => {
  stage = await Stage.start('shop-a', 'shop-b');
  pods = stage.pods as unknown as typeof pods;
  dashboard = await stage.open();
}, 120_000);

afterAll(async () => {
  expect(dashboard?.faults.list).toEqual([]);
  await stage?.stop();
});

describe('The dashboard', () => {
  it('shows a semaphore in one row, and releases one of its slots', async () => {
    for (const pod of pods) await pod.hold('thumbnails', { slots: 3, ttl: '30s' });
    await dashboard.rowSays('thumbnails', '2 of 3 slots');
    await dashboard.rowSays('thumbnails', '2 processes');
    await dashboard.counts('1 lock');
    expect(await dashboard.tile('held')).toBe(1);

    await dashboard.open('thumbnails');
    const slot = dashboard.detail.locator('.slot', { hasText: pods[1].holder });
    const key = (await slot.getByRole('heading').textContent())!.replace('Slot ', '');
    await dashboard.search.fill('no such key');
    await dashboard.counts('0 of 1 lock');
    const keys = (await dashboard.detail.locator('.slot h3').allTextContents()).map((text) =>
      text.replace('Slot ', ''),
    );
    await dashboard.search.fill(keys.find((each) => each.includes('#slot-'))!);
    await dashboard.counts('1 lock');
    await dashboard.search.clear();
    await slot.getByRole('button', { name: 'Release by force' }).click();
    await dashboard.dialog.getByRole('button', { name: 'Release' }).click();
    await dashboard.page.locator('#notice').getByText('One slot of thumbnails was released.').waitFor();
    expect(await pods[1].lost(key)).toBe('taken');
    await dashboard.rowSays('thumbnails', '1 of 3 slots');
    await dashboard.rowSays('thumbnails', pods[0].holder);
  });

  it('marks the key of a leader', async () => {
    await pods[1].lead('feed');
    await dashboard.rowSays('feed', 'leader');
    await dashboard.rowSays('feed', pods[1].holder);
    await dashboard.open('feed');
    await dashboard.detail.getByText('held by the leader').waitFor();
  });
});
