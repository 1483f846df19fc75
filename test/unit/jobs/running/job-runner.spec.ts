import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();

describe('An outage that begins right after the grant for a run without `catchUp`', () => {
  it.each([
    ['the same instance', false],
    ['another instance', true],
  ])('lets it start once, on %s', async (_, isCrashing) => {
    let starts = 0;
    const work = () => sleep(++starts * 20_000);
    const create = () => jobClass('Billing.bill', [Cron(MONTHLY, UTC), WithLock('billing')], work);
    const first = await world.start(create());
    const second = await world.start(create());
    await pass(9000);
    for (const method of ['appendToLog', 'renew', 'release'] as const) first.store.fail(method, 'reject');
    second.store.fail('acquire', 'reject');
    while (first.store.calls.acquire === 0) await pass(10);
    first.store.fail('acquire', 'reject');
    await pass(10_000);
    expect(starts).toBe(0);
    if (isCrashing) first.crash();
    (isCrashing ? second : first).store.heal();
    await pass(90_000);
    expect(starts).toBe(1);
    const [job] = await world.operator.jobs();
    expect([job!.incomplete, job!.runs[0]!.result]).toEqual([undefined, 'done']);
  });
});
