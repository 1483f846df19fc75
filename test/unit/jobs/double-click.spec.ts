import { describe, expect, it } from '@jest/globals';
import { LockManager, type LockStore } from 'nestjs-fenced-lock';
import { DUE, pass, passUntil, setUpApplications, sleep } from '../../support/locks/job-application.js';
import { NAME, setUpBilling } from './billing-job.js';
import { NAME as LOOP_NAME, setUpTenants } from './tenant-loop.js';

const world = setUpApplications();
const { starts, start, fail } = setUpBilling(world);
const { tenants, startLoop } = setUpTenants(world);

/** Each answer takes 20 ms, so this instance stores its request after the other one has started the run. */
function distantInstance(): LockManager {
  const store = new Proxy({} as LockStore, {
    get: (_, name: 'isDone') =>
      typeof world.memory[name] === 'function'
        ? async (...args: [string, string]) => (await Promise.all([world.memory[name](...args), sleep(20)]))[0]
        : undefined,
  });
  return new LockManager(store);
}

async function doubleClick(near: LockManager, name: string): Promise<string[]> {
  const answers = Promise.all([distantInstance().runJob(name), near.runJob(name)]);
  await pass(130_000);
  return answers;
}

describe('Two calls of `runJob` that reach two instances', () => {
  it.each([
    ['succeeds', () => sleep(1500), undefined],
    ['fails', () => sleep(1500).then(fail), 'failed'],
  ])('cause one run of a method that %s', async (_, work, problem) => {
    const { app } = await start({}, () => starts.length > 1 && work());
    await passUntil(DUE, 10_000);
    expect(await doubleClick(app.get(LockManager), NAME)).toEqual(['requested', 'started']);
    const [job] = await world.operator.jobs();
    expect([starts, job!.requested, job!.incomplete?.result]).toEqual([[DUE, DUE], undefined, problem]);
  });

  it('cause one run of a loop', async () => {
    const { app } = await startLoop();
    await passUntil(DUE, 10_000);
    await doubleClick(app.get(LockManager), LOOP_NAME);
    expect(tenants.done).toHaveLength(2 * tenants.count);
  });
});

it('A run by hand that has lost its lock does not answer the retry that follows', async () => {
  const { app } = await start({}, () => starts.length === 2 && sleep(20_000));
  await passUntil(DUE, 10_000);
  await app.get(LockManager).runJob(NAME);
  await pass(1000);
  await world.operator.forceRelease('billing');
  await pass(5000);
  expect(await world.operator.runJob(NAME)).toBe('requested');
  await pass(130_000);
  expect(starts).toEqual([DUE, DUE, DUE]);
});
