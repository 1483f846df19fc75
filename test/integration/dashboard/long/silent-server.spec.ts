import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { historyOf } from '../../../support/locks/job-history.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import type { DashboardPage } from '../dashboard-page.js';
import { PodProcess } from '../pod-process.js';
import { recordJobs } from '../recorded-jobs.js';
import { Stage } from '../stage.js';

let stage: Stage;
let pod: PodProcess;
let dashboard: DashboardPage;

beforeEach(async () => {
  stage = await Stage.start('shop-a');
  pod = stage.pods[0]!;
  await pod.hold('order:1', { ttl: '10m' });
  const other = new LockManager(await connectRedis({ nodes: [stage.redis.url], ttlMs: 30_000 }));
  await recordJobs(other);
  await other.shutdown(500);
  dashboard = await stage.open();
  await dashboard.page.getByText('2 with a problem').waitFor();
  await dashboard.open('order:1');
}, 120_000);

afterEach(() => stage?.stop());

async function recordFailedRun(): Promise<void> {
  const other = new LockManager(await connectRedis({ nodes: [stage.redis.url], ttlMs: 30_000 }));
  const at = Date.now() - 60_000;
  const run = { token: 1, key: '', pod: 'report', pid: 7, scheduledAt: at, startedAt: at, durationMs: 0 };
  await historyOf(other).record('Reports.send', 'failed', { at, schedule: '0 * * * *', nextAt: at + 3_600_000, run });
  await other.shutdown(500);
}

const notice = (text: RegExp) => dashboard.page.locator('#notice').getByText(text).waitFor();
const dialogButton = (name: string) => dashboard.dialog.getByRole('button', { name });

describe('The dashboard of an application that is frozen', () => {
  it('says after "Cancel" that a release may still be carried out, and then that it was', async () => {
    await dashboard.page.locator('#detail-release').click();
    pod.process.freeze();
    await dialogButton('Release').click();
    await dialogButton('Cancel').click();
    await notice(/^The release of order:1 has no answer yet. It may still be carried out/);
    await dashboard.page.locator('#connection-notice').waitFor();
    await notice(/may still be carried out/);
    const actions = await dashboard.page.locator('.job-actions button, #detail-release').all();
    expect(await Promise.all(actions.map((button) => button.isDisabled()))).toEqual(actions.map(() => true));
    await dashboard.page.locator('#detail-release').dispatchEvent('click');
    expect(await dashboard.dialog.count()).toBe(0);

    pod.process.thaw();
    await notice(/^order:1 was released.$/);
  });

  it('does not say "Sending" for good, and reports the late answer to a retry', async () => {
    await recordFailedRun();
    await dashboard.page
      .locator('.job', { hasText: 'Reports.send' })
      .getByRole('button', { name: 'Run again' })
      .click();
    pod.process.freeze();
    await dialogButton('Run again').click();
    await dashboard.dialog.getByText(/has not answered within 10 s.*may still be carried out/).waitFor();
    expect(await dialogButton('Run again').isDisabled()).toBe(true);
    pod.process.thaw();
    await notice(/^Reports.send: the run for .* is requested/);
  });

  it('says that the outcome is unknown if the application then ends', async () => {
    await dashboard.page.locator('#detail-release').click();
    pod.process.freeze();
    await dialogButton('Release').click();
    await pod.process.kill();
    await dashboard.dialog.getByText('it is unknown whether the request was carried out').waitFor();
  });
});

describe('The dashboard', () => {
  it('has no jobs after a restart with an empty store', async () => {
    await pod.process.kill();
    const restarted = await PodProcess.start('shop-a', [stage.redis.url], Number(new URL(pod.url).port), 'empty');
    onTestFinished(() => restarted.process.kill());
    await dashboard.page.getByText('namespace empty').waitFor();
    await dashboard.page.locator('.jobs').waitFor({ state: 'detached' });
    expect(await dashboard.page.locator('#connection').textContent()).toBe('live');
  });

  it('keeps the focus near the locks after the release of the last one', async () => {
    await dashboard.page.locator('#detail-release').press('Enter');
    await dialogButton('Release').press('Enter');
    await dashboard.gone('order:1');
    await dashboard.focusIsOn('detail');
    await dashboard.page.keyboard.press('Escape');
    await dashboard.focusIsOn('search');
  });
});
