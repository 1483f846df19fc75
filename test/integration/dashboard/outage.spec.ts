import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { TestBrowser } from '../../support/servers/browser.js';
import { freePort } from '../../support/servers/free-port.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { DashboardPage } from './dashboard-page.js';
import { PodProcess } from './pod-process.js';

let nodes: RedisServer[];
let browser: TestBrowser;
let pod: PodProcess;
let port: number;
let dashboard: DashboardPage;

const startPod = (): Promise<PodProcess> =>
  PodProcess.start(
    'shop-a',
    nodes.map(({ url }) => url),
    port,
  );

beforeAll(async () => {
  [nodes, browser, port] = await Promise.all([startRedisNodes(3), TestBrowser.start(), freePort()]);
}, 120_000);

afterAll(async () => {
  await browser?.stop();
  await stopAll(nodes);
});

beforeEach(async () => {
  pod = await startPod();
  dashboard = await DashboardPage.open(browser, pod.url);
});

afterEach(async () => {
  await dashboard.close();
  await pod.process.kill();
});

const node = (index: number) => dashboard.page.locator('.node', { hasText: String(nodes[index]!.port) });

describe('The dashboard in an outage', () => {
  it('shows which node is down, and when it is up again', async () => {
    await pod.hold('job:billing', { ttl: '10m' });
    await dashboard.rowSays('job:billing', pod.holder);
    expect(await dashboard.page.locator('.node.up').count()).toBe(3);
    await dashboard.page.getByText('store up').waitFor();
    // Several nodes don't count waiters.
    expect(await dashboard.page.locator('#tile-waiting').textContent()).toBe('–');
    await node(1).filter({ hasText: /\d ms/ }).waitFor();

    await nodes[1]!.kill();
    await dashboard.page.getByText('store degraded').waitFor();
    await node(1).filter({ hasText: 'down' }).waitFor();
    await dashboard.rowSays('job:billing', '2 of 3 nodes');

    await nodes[1]!.restart();
    await dashboard.page.getByText('store up').waitFor({ timeout: 60_000 });
  });

  it('shows a read error, and keeps the known locks', async () => {
    await pod.hold('job:reports', { ttl: '10m' });
    await dashboard.rowSays('job:reports', pod.holder);
    nodes.slice(0, 2).forEach((server) => server.freeze());
    try {
      await dashboard.page.getByRole('alert').filter({ hasText: 'cannot be read' }).waitFor({ timeout: 60_000 });
      await dashboard.page.getByText('store down').waitFor();
      expect(await dashboard.row('job:reports').count()).toBe(1);
      await dashboard.open('job:reports');
      await dashboard.detail.getByRole('button', { name: 'Release by force' }).click();
      await dashboard.dialog.getByRole('button', { name: 'Release' }).click();
      await dashboard.dialog.getByText('Not released: the store is unavailable').waitFor({ timeout: 60_000 });
    } finally {
      nodes.slice(0, 2).forEach((server) => server.thaw());
    }
    await dashboard.page.getByRole('alert').waitFor({ state: 'hidden', timeout: 60_000 });
  });

  it('shows when it is disconnected, and connects again after a restart', async () => {
    await pod.process.stop();
    await dashboard.page.getByText('not connected').first().waitFor({ timeout: 60_000 });
    pod = await startPod();
    await pod.hold('job:mail', { ttl: '10m' });
    await dashboard.page.getByText('live', { exact: true }).waitFor({ timeout: 60_000 });
    await dashboard.rowSays('job:mail', pod.holder);
  });
});
