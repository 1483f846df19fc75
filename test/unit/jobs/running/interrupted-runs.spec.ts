import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockShutdownError, ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { KEY, NAME, setUpBilling } from '../billing-job.js';
import {
  DUE,
  jobClass,
  MONTHLY,
  pass,
  passUntil,
  setUpApplications,
  sleep,
  UTC,
} from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { starts, start, incomplete, workUntilAborted, errors, Retry, holdKey, fail } = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;
const ONE_ATTEMPT = { catchUp: { within: '3d', attempts: 1 } } as const;

describe('A run that obeys its signal and returns early', () => {
  it('is caught up after the loss of its lock', async () => {
    await start(CATCH_UP, workUntilAborted);
    await pass(11_000);
    await world.operator.forceRelease(KEY);
    await pass(15_000);
    expect([starts, await incomplete()]).toEqual([[DUE, DUE], undefined]);
  });

  it('is caught up after a shutdown, which uses no attempt', async () => {
    const first = await start(ONE_ATTEMPT, workUntilAborted);
    await pass(11_000);
    await first.stop();
    await start(ONE_ATTEMPT);
    await pass(10_000);
    expect([starts, await incomplete()]).toEqual([[DUE, DUE], undefined]);
  });

  it('does not start on a late instance after a shutdown, if it has no `catchUp`', async () => {
    const first = await start({}, workUntilAborted);
    const late = await start();
    late.store.fail('acquire', 'reject');
    await pass(11_000);
    await first.stop();
    late.store.heal();
    await pass(15_000);
    expect([starts, (await incomplete())?.result]).toEqual([[DUE], 'lost']);
  });
});

describe('A run during a shutdown', () => {
  it('stops waiting for its key, which is no outage', async () => {
    const { stop } = await start({ wait: 30, onBusy: 'throw' }, undefined, Retry);
    holdKey(10_500);
    await pass(10_100);
    await stop();
    await pass(5000);
    expect([starts, errors]).toEqual([[], [expect.any(LockShutdownError)]]);
    expect((await incomplete())?.cause).not.toBe('unavailable');
  });

  it('starts if the store has granted its only request, because other instances have skipped it', async () => {
    const { store, stop } = await start();
    store.fail('acquire', 'late');
    await pass(10_100);
    setTimeout(() => store.heal(), 100);
    await stop();
    expect(starts).toEqual([DUE]);
  });

  it('rejects with the error of its method', async () => {
    const { stop } = await start({}, () => sleep(300).then(fail), Retry);
    await pass(10_100);
    await stop();
    expect(errors).toEqual([expect.any(RangeError)]);
  });
});

describe('A run that does not get its lock', () => {
  it('is reported as missed in an outage when `retryFor` is over', async () => {
    const { store } = await start({ retryFor: '100ms' });
    store.fail('acquire', 'reject');
    await pass(20_000);
    expect(await incomplete()).toEqual({ scheduledAt: DUE, result: 'missed', cause: 'unavailable', attempts: 0 });
  });

  it('is not promised any more if it finds its key taken after an outage', async () => {
    const { store } = await start({ wait: 0 });
    holdKey(12_000);
    store.fail('acquire', 'reject', 1);
    await pass(20_000);
    expect(await incomplete()).toMatchObject({ attempts: 0 });
    expect((await incomplete())?.retry).toBeUndefined();
  });

  it('starts once after an outage in which it has lost its lock before it could read its record', async () => {
    const { store } = await start({ ttl: 1 });
    await pass(9900);
    for (const method of ['readLogs', 'renew'] as const) store.fail(method, 'reject');
    await pass(15_000);
    store.heal();
    await pass(15_000);
    expect([starts, await incomplete()]).toEqual([[DUE], undefined]);
  });

  it("stops asking for its key at the next scheduled time with `onBusy: 'rerun'`", async () => {
    const decorators = [Cron('0,1 0 3 1 * *', UTC), WithLock(KEY, { onBusy: 'rerun' })];
    const { store } = await world.start(jobClass(NAME, decorators, (time) => starts.push(time), [ScheduledTime()]));
    holdKey(12_000);
    store.fail('acquire', 'late', 1);
    await pass(11_200);
    store.heal();
    await pass(3000);
    expect(starts).toEqual([new Date(Number(DUE) + 1000)]);
  });

  it("waits for longer than the default `wait` with `onBusy: 'rerun'`", async () => {
    const Billing = jobClass(NAME, [Cron(MONTHLY, UTC), WithLock(KEY, { onBusy: 'rerun' })], () => starts.push(DUE));
    await world.start(Billing, { defaults: { wait: 1 } });
    holdKey(13_000);
    await pass(15_000);
    expect(starts).toEqual([DUE]);
  });
});

describe('A crashed run without `catchUp`', () => {
  const TICK = Number(DUE) + 3_600_000;

  it.each([
    ['the first change of its key', [TICK - 40_000]],
    ['a later change of its key', [TICK - 600_000, TICK - 40_000]],
  ])('does not start again on an instance that has started just after %s', async (_when, changes) => {
    const runs: string[] = [];
    async function startInstance(name: string): Promise<void> {
      const lock = WithLock(() => `billing:${changes.filter((at) => at <= Date.now()).length}`);
      async function bill(): Promise<void> {
        if (runs.push(name) > 1) return;
        instance.crash();
        await sleep(3_600_000);
      }
      const instance = await world.start(jobClass('Billing.bill', [Cron('0 4 * * *', UTC), lock], bill));
    }
    await startInstance('old');
    await passUntil(TICK - 39_000);
    await startInstance('new');
    await passUntil(TICK + 180_000);
    expect([runs, (await incomplete())?.result]).toEqual([['old'], 'lost']);
  });
});
