import { describe, expect, it } from '@jest/globals';
import { DUE, pass, passUntil, setUpApplications, sleep } from '../../support/locks/job-application.js';
import { NAME, setUpBilling } from './billing-job.js';

const world = setUpApplications();
const { starts, start, fail, failOnce, incomplete } = setUpBilling(world);
const retryRange = (at: Date) => world.operator.retryJob(NAME, { at, until: new Date(), ifIncomplete: true });

describe('In the first seconds after a scheduled time', () => {
  it.each([
    ['its time', () => world.operator.retryJob(NAME, { at: DUE, ifIncomplete: true })],
    ['a range that ends now', () => retryRange(new Date(0))],
    ['a range that begins with it', () => retryRange(DUE)],
  ])('a failed run can be retried by %s', async (_, retry) => {
    await start({}, failOnce);
    await passUntil(DUE, 500);
    expect(await retry()).toBe(true);
    await pass(70_000);
    expect([starts, await incomplete()]).toEqual([[DUE, DUE], undefined]);
  });

  it('a completed run can be repeated', async () => {
    await start();
    await passUntil(DUE, 500);
    expect(await world.operator.retryJob(NAME, { at: DUE })).toBe(true);
    await pass(70_000);
    expect(starts).toEqual([DUE, DUE]);
  });

  it('a range leaves out a run that fails after the request', async () => {
    await start({}, () => sleep(1000).then(fail));
    await passUntil(DUE, 500);
    expect(await retryRange(new Date(0))).toBe(false);
    await pass(70_000);
    expect(starts).toEqual([DUE]);
  });

  it('a run that may still start cannot be retried', async () => {
    await (await start()).stop();
    await passUntil(DUE, 500);
    await expect(world.operator.retryJob(NAME, { at: DUE })).rejects.toThrow('has passed');
  });
});
