import { describe, expect, it } from '@jest/globals';
import { loadRelease } from '../../support/releases.js';
import { pass, setUpApplications } from '../../support/locks/job-application.js';
import { NAME, setUpTenants } from '../../unit/jobs/tenant-loop.js';

const world = setUpApplications();
const { tenants, startLoop } = setUpTenants(world);
const startRelease = async () => startLoop(undefined, { release: await loadRelease('0.3.0') });
const incomplete = async () => (await world.operator.jobs())[0]!.incomplete;

async function fixAndRetry(): Promise<void> {
  tenants.broken.clear();
  expect(await world.operator.retryJob(NAME)).toBe(true);
  await pass(80_000);
}

describe('A retry of a loop beside the release 0.3.0', () => {
  it('completes the calls that have failed in this one, and both agree about that', async () => {
    const release = await loadRelease('0.3.0');
    tenants.broken = new Set([0, 1, 2, 3, 4, 5, 6, 7]);
    await startLoop();
    await pass(11_000);
    const { app } = await startRelease();
    await pass(20_000);
    await fixAndRetry();
    const [job] = await app.get(release.LockManager).jobs();
    expect([tenants.done.length, tenants.started.length]).toEqual([10, 18]);
    expect([job!.incomplete, await incomplete()]).toEqual([undefined, undefined]);
  });

  it('is the only thing that repeats a failed call, if both share the loop', async () => {
    tenants.broken = new Set([1, 4, 6, 9]);
    await startLoop();
    await startRelease();
    await pass(30_000);
    expect(tenants.started).toHaveLength(10);
    await fixAndRetry();
    expect([tenants.done.toSorted().join(''), await incomplete()]).toEqual(['0123456789', undefined]);
  });

  it('keeps reporting the failures of that release which the record does not name', async () => {
    tenants.broken = new Set([0, 1, 2, 3, 4, 5, 6, 7]);
    await startRelease();
    await pass(11_000);
    await startLoop();
    await pass(20_000);
    await fixAndRetry();
    expect(tenants.done).toEqual([8, 9, 0, 1, 2, 3, 4]);
    expect(await incomplete()).toMatchObject({ result: 'failed', resolveOnly: true });
  });
});
