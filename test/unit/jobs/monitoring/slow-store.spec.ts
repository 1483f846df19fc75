import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, LockUnavailableError, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { PHRASES } from '../../../support/phrases.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';
import { setUpTenants } from '../tenant-loop.js';

const world = setUpApplications();
const { tenants, startLoop } = setUpTenants(world);
const NAME = 'Billing.bill';
let runs: number;

beforeEach(() => void (runs = 0));

function startJob(work: () => unknown = () => undefined, options: WithLockDecoratorOptions = {}, key: any = 'billing') {
  return world.start(jobClass(NAME, [Cron(MONTHLY, UTC), WithLock(key, options)], () => (runs++, work())));
}

describe.each(['late', 'reject'] as const)('A pause holds if the read of the record is %s for seconds', (fault) => {
  it('for a method', async () => {
    const { store } = await startJob();
    await pass(5000);
    await world.operator.pauseJob(NAME);
    store.fail('readLogs', fault);
    await pass(9000);
    store.heal();
    await pass(20_000);
    expect([runs, world.lines]).toEqual([0, []]);
  });

  it('for a loop', async () => {
    const { store } = await startLoop({}, { schedule: '0,20 0 3 1 * *' });
    await pass(25_000);
    await world.operator.pauseJob('Reports.send');
    store.fail('readLogs', fault);
    await pass(9000);
    store.heal();
    await pass(20_000);
    expect(tenants.started).toHaveLength(10);
  });
});

it('A job runs with a warning if its record stays unreadable', async () => {
  const { store } = await startJob();
  await pass(5000);
  store.fail('readLogs', 'reject');
  await pass(20_000);
  expect([runs, world.lines]).toEqual([1, [expect.stringContaining('can have missed a recent pause')]]);
});

describe('No instance reports a run that succeeds', () => {
  it.each(['acquire', 'appendToLog'] as const)('if `%s` is slow at its start', async (method) => {
    const { store } = await startJob(() => sleep(15_000));
    // Another instance can tell only from the key that the run is starting.
    if (method === 'appendToLog') await world.start([]);
    await pass(9000);
    store.fail(method, 'hang');
    await pass(method === 'acquire' ? 6000 : 12_000);
    store.heal();
    await pass(30_000);
    expect([runs, world.linesWith(PHRASES.incompleteRun)]).toEqual([1, []]);
  });

  it('if the end of a retry is recorded late', async () => {
    const { store } = await startJob(() => {
      if (runs === 1) throw new RangeError();
      store.fail('appendToLog', 'hang');
      setTimeout(() => store.heal(), 9000);
      return sleep(4000);
    });
    await world.start([]);
    await pass(20_000);
    await world.operator.retryJob(NAME);
    const results = new Set<string | undefined>();
    for (let second = 0; second < 15; second++) {
      await pass(1000);
      results.add((await world.operator.jobs())[0]!.incomplete?.result);
    }
    expect([runs, [...results].includes('lost')]).toEqual([2, false]);
  });

  it('if only its mark shows that, and the mark is unreadable', async () => {
    const holder = await startJob();
    await pass(5000);
    holder.store.fail('appendToLog', 'reject');
    await pass(6000);
    holder.crash();
    const { app, store } = await startJob();
    store.fail('isDone', 'reject');
    await pass(20_000);
    await expect(app.get(LockManager).jobs()).rejects.toThrow(LockUnavailableError);
    store.heal();
    await pass(40_000);
    expect(world.linesWith(PHRASES.incompleteRun)).toEqual([]);
  });
});

it('The report about a run with a past date in its key promises no repeat', async () => {
  const startOn = (day: string) =>
    startJob(
      () => sleep(60_000),
      { catchUp: '3d' },
      () => `billing:${day}`,
    );
  const { crash } = await startOn('2030-01-01');
  await pass(12_000);
  crash();
  await startOn('2030-01-02');
  await pass(20_000);
  const [report] = world.linesWith(PHRASES.incompleteRun);
  expect(report).toContain('only on an instance whose key function still returns "billing:2030-01-01"');
  expect(report).not.toContain(PHRASES.instanceWithJob);
});
