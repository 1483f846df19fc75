import { describe, expect, it, jest } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import {
  CurrentLock,
  LockManager,
  LockOptionsError,
  LockShutdownError,
  WithLock,
  type Lock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { markName } from '../../../../lib/jobs/job-identity.js';
import { KEY, NAME, setUpBilling, type Work } from '../billing-job.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';
import { DAY, HOUR } from '../record-fixtures.js';

const world = setUpApplications();
const { starts, errors, start, Retry, fail, incomplete, holdKey, failOnce, workUntilAborted } = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;
const ONE_ATTEMPT = { catchUp: { within: '3d', attempts: 1 } } as const;

function RetryAtOnce(_: object, __: string, descriptor: PropertyDescriptor) {
  descriptor.value = new Proxy(descriptor.value, {
    apply: (...call) => (Reflect.apply(...call) as Promise<void>).catch(() => Reflect.apply(...call)),
  });
}

describe('The marks of a run', () => {
  it.each<[WithLockDecoratorOptions, number]>([
    [{}, DAY],
    [{ rememberFor: '2h' }, 2 * HOUR],
    [CATCH_UP, 6 * DAY],
    [{ ...CATCH_UP, rememberFor: '2h' }, 6 * DAY],
  ])('last at least twice as long as `catchUp` can start it: %j', async (options, expectedMs) => {
    const markDone = jest.spyOn(world.memory, 'markDone');
    await start(options);
    await pass(11_000);
    expect(markDone).toHaveBeenCalledWith(KEY, expect.any(String), markName(NAME, Number(DUE)), expectedMs);
  });

  it.each([
    ['returns', () => undefined, true],
    ['throws', fail, false],
  ])('include the work of `once` only after a success: the method %s', async (_, work, isDone) => {
    await start({ once: 'january' }, work);
    await pass(11_000);
    expect([starts.length, await world.operator.isDone(KEY, 'january')]).toEqual([1, isDone]);
  });

  it('do not keep another instance from running a job with `oncePerTick: false`', async () => {
    for (const _ of [1, 2]) await start({ oncePerTick: false, wait: 5 });
    await pass(12_000);
    expect(starts).toHaveLength(2);
  });
});

describe('The start of a run', () => {
  it('is given up if the lock is lost while the store records it', async () => {
    // The wait for the store also ends in real time, so a stalled machine can start the run earlier, with a valid lock.
    const wasLost: boolean[] = [];
    const { store } = await start({ ...CATCH_UP, ttl: '300ms' }, (signal) => wasLost.push(signal.aborted));
    await pass(9900);
    store.fail('appendToLog', 'late');
    store.fail('renew', 'reject');
    await pass(700);
    store.heal();
    await pass(10_000);
    expect([starts, wasLost]).toEqual([[DUE], [false]]);
  });

  it('uses no attempt if a shutdown begins while the store records it', async () => {
    const first = await start(ONE_ATTEMPT, workUntilAborted);
    await pass(9900);
    first.store.fail('appendToLog', 'late');
    await pass(200);
    setTimeout(() => first.store.heal(), 100);
    await first.stop();
    await start(ONE_ATTEMPT);
    await pass(10_000);
    expect(await incomplete()).toBeUndefined();
  });

  it('must be stored before it is caught up', async () => {
    const { store } = await start(CATCH_UP, workUntilAborted);
    await pass(11_000);
    store.fail('appendToLog', 'reject');
    await world.operator.forceRelease(KEY);
    await pass(10_000);
    expect(starts).toEqual([DUE]);
  });

  it('must be stored before a retry', async () => {
    const { store } = await start({}, failOnce);
    await pass(12_000);
    await world.operator.retryJob(NAME);
    store.fail('appendToLog', 'reject');
    await pass(10_000);
    expect(starts).toEqual([DUE]);
  });

  it('is caught up after the `minHold` of another caller', async () => {
    const options = { minHold: '5s' } as const;
    await start({ ...CATCH_UP, ...options });
    await pass(9900);
    await world.operator.withLock(KEY, options, () => undefined);
    await pass(75_000);
    expect([starts, await incomplete()]).toEqual([[DUE], undefined]);
  });

  it('is not skipped for a holder that has its key only for a moment, as to check a mark', async () => {
    await start();
    holdKey(10_001);
    await pass(12_000);
    expect(starts).toEqual([DUE]);
  });

  it('comes if the key becomes free within its `wait`', async () => {
    await start({ wait: 5 });
    holdKey(13_000);
    await pass(16_000);
    expect(starts).toEqual([DUE]);
  });

  it('is missed if other work keeps it from the work of `once`', async () => {
    await start({ once: 'january', wait: 0 });
    holdKey(13_000);
    await pass(70_000);
    expect([starts, (await incomplete())?.result]).toEqual([[], 'missed']);
  });

  it('comes after an outage that has outlasted its grace period', async () => {
    const { store } = await start();
    store.fail('acquire', 'reject');
    await pass(70_000);
    store.heal();
    await pass(31_000);
    expect(starts).toEqual([DUE]);
  });

  it('is given up when `wait` is over', async () => {
    await start({ wait: 2 });
    holdKey(13_000);
    await pass(16_000);
    expect(starts).toEqual([]);
  });

  it('is no success if a pause has kept it from the work of `once`', async () => {
    await start({ once: 'january' });
    await pass(5000);
    await world.operator.pauseJob(NAME);
    await pass(8000);
    expect([starts, (await world.operator.jobs())[0]!.lastSuccess]).toEqual([[], undefined]);
  });

  it("is made again after a loss with `onBusy: 'rerun'`", async () => {
    const first = await start({ onBusy: 'rerun' }, () => sleep(DAY));
    await start({ onBusy: 'rerun' });
    await pass(11_000);
    first.crash();
    await pass(15_000);
    expect([starts, await incomplete()]).toEqual([[DUE, DUE], undefined]);
  });
});

describe('A run that has ended', () => {
  it.each<[string, WithLockDecoratorOptions, Work]>([
    ['has thrown', {}, fail],
    ['leaves no mark', { oncePerTick: false }, () => undefined],
  ])('keeps its key until the store has its end, if it %s', async (_, options, work) => {
    const { store } = await start(options, (signal) => sleep(1000).then(() => work(signal)));
    await pass(10_500);
    store.fail('appendToLog', 'hang');
    await pass(600);
    expect(await world.operator.isLocked(KEY)).toBe(true);
    store.heal();
  });

  it('has the mark of its time after an error, so that no other instance starts it', async () => {
    await start({}, fail);
    await pass(11_000);
    expect(await world.memory.isDone(KEY, markName(NAME, Number(DUE)))).toBe(true);
  });

  it('keeps the key of an interval only for its own `minHold`', async () => {
    await world.start(jobClass(NAME, [Interval(10_000), WithLock(KEY, { minHold: '1s' })], () => starts.push(DUE)));
    await pass(12_000);
    expect([starts.length, await world.operator.isLocked(KEY)]).toEqual([1, false]);
  });

  it('has failed if it releases its lock itself, and then throws during a shutdown', async () => {
    const decorators = [Cron(MONTHLY, UTC), WithLock(KEY, { oncePerTick: false })];
    const bill = (lock: Lock) => sleep(300).then(() => lock.release().then(fail));
    const { stop } = await world.start(jobClass(NAME, decorators, bill, [CurrentLock()]));
    await pass(10_100);
    await stop();
    expect((await incomplete())?.result).toBe('failed');
  });

  it('with an error is final if `retryErrors` returns a promise', async () => {
    const rule: () => unknown = () => Promise.resolve(true);
    await start({ catchUp: { within: '3d', retryErrors: rule as () => boolean } }, fail);
    await pass(20_000);
    expect(starts).toEqual([DUE]);
  });
});

describe('A run of a method', () => {
  it('can be tried again by a decorator during a shutdown', async () => {
    const work = () => starts.length === 1 && sleep(200).then(fail);
    const Billing = jobClass('Billing.bill', [Cron(MONTHLY, UTC), RetryAtOnce, WithLock(KEY)], () => {
      starts.push(DUE);
      return work();
    });
    const { stop } = await world.start(Billing);
    await pass(10_100);
    await stop();
    expect(starts).toEqual([DUE, DUE]);
  });

  it('rejects with the value that the method has thrown, also `undefined`', async () => {
    await start({}, jest.fn<() => Promise<void>>().mockRejectedValueOnce(undefined), Retry);
    await pass(11_000);
    expect(errors).toEqual([undefined]);
  });

  it('rejects at once with an error that is no outage', async () => {
    const Billing = jobClass('Billing.bill', [Cron(MONTHLY, UTC), Retry, WithLock(() => ['a', 'b'])], fail);
    const { store } = await world.start(Billing);
    Object.assign(store, { raiseFence: undefined, raise: undefined });
    await pass(10_100);
    expect(errors).toEqual([expect.any(LockOptionsError)]);
  });

  it('rejects at once if the application has shut down the manager', async () => {
    const { app } = await start({ onBusy: 'throw' }, undefined, Retry);
    await Promise.all([app.get(LockManager).shutdown(), pass(100)]);
    await pass(10_100);
    expect(errors).toEqual([expect.any(LockShutdownError)]);
  });

  it('starts later if it has lost its lock while it read its record', async () => {
    const { store } = await start();
    await pass(9900);
    store.fail('readLogs', 'late');
    await pass(200);
    await world.operator.forceRelease(KEY);
    await pass(2500);
    store.heal();
    await pass(10_000);
    expect([starts, await incomplete()]).toEqual([[DUE], undefined]);
  });
});

describe('A run of an interval', () => {
  it('starts on each instance with `oncePerTick: false`', async () => {
    const decorators = [Interval(10_000), WithLock(KEY, { oncePerTick: false })];
    for (const _ of [1, 2]) {
      await world.start(jobClass(NAME, decorators, () => starts.push(DUE)));
      await pass(1000);
    }
    await pass(11_000);
    expect(starts).toHaveLength(2);
  });

  it('can be tried again by a decorator', async () => {
    const decorators = [Interval(10_000), Retry, WithLock(KEY)];
    await world.start(jobClass(NAME, decorators, () => starts.push(DUE) === 1 && Promise.reject(new RangeError())));
    await pass(15_000);
    expect(starts).toHaveLength(2);
  });
});
