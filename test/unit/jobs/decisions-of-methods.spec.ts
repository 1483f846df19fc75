import { describe, expect, it, jest } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { CurrentLock, LockBusyError, WithLock, type Lock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { toUnavailableError } from '../../../lib/common/errors.js';
import { markName } from '../../../lib/jobs/job-identity.js';
import { KEY, NAME, setUpBilling, type Work } from './billing-job.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';
import { DAY, HOUR } from './record-fixtures.js';

const world = setUpApplications();
const { starts, errors, start, Retry, incomplete, holdKey, fail, failOnce, workUntilAborted, passUntil } =
  setUpBilling(world);
const LAST_MONTH = new Date('2029-12-01T03:00Z');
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
    const { store } = await start({ ...CATCH_UP, ttl: '300ms' });
    await pass(9900);
    store.fail('appendToLog', 'late');
    store.fail('renew', 'reject');
    await pass(700);
    expect(starts).toEqual([]);
    store.heal();
    await pass(10_000);
    expect(starts).toEqual([DUE]);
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

  it('must be counted before it is caught up', async () => {
    const { store } = await start(CATCH_UP, workUntilAborted);
    await pass(11_000);
    store.fail('markDone', 'reject');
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

  it('is not caught up if a holder with `minHold` may have made it without a record', async () => {
    const options = { minHold: '5s' } as const;
    await start({ ...CATCH_UP, ...options });
    await pass(9900);
    await world.operator.withLock(KEY, options, () => undefined);
    await pass(15_000);
    expect([starts, (await incomplete())?.result]).toEqual([[], 'missed']);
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

describe('A decorator above `@WithLock`', () => {
  it('gets an error of the method, also if it looks like an outage', async () => {
    const error = toUnavailableError('other', 'no response');
    await start({}, () => starts.length === 1 && Promise.reject(error), Retry);
    await pass(15_000);
    expect([starts, errors, await incomplete()]).toEqual([[DUE, DUE], [error], undefined]);
  });

  it('can repeat a failed run although the job has been paused since', async () => {
    await start({}, failOnce, Retry);
    await pass(11_000);
    await world.operator.pauseJob(NAME);
    await pass(3000);
    expect(starts).toEqual([DUE, DUE]);
  });

  it('can repeat a call that has found its key taken', async () => {
    await start({ onBusy: 'throw' }, undefined, Retry);
    holdKey(11_000);
    await pass(15_000);
    expect([errors, starts, await incomplete()]).toEqual([[expect.any(LockBusyError)], [DUE], undefined]);
  });

  it('gets the refusal of its repeated call too', async () => {
    await start({ onBusy: 'throw' }, failOnce, Retry, Retry);
    await pass(11_000);
    holdKey(2000);
    await pass(5000);
    expect(errors).toEqual([expect.any(RangeError), expect.any(LockBusyError)]);
  });

  it('can repeat a failed run after a short outage', async () => {
    const { store } = await start({}, failOnce, Retry);
    await pass(11_000);
    store.fail('acquire', 'reject', 1);
    await pass(4000);
    expect(starts).toEqual([DUE, DUE]);
  });
});

describe('A request for an earlier time', () => {
  /** Returns when the instance has seen the request, and waits for its lock. */
  async function requestSlowly(work?: Work) {
    const { store, stop } = await start({ ttl: 30 }, (signal) => Number(starts[0]) < Number(DUE) && work?.(signal));
    await pass(15_000);
    starts.length = 0;
    store.fail('acquire', 'hang');
    const { acquire } = store.calls;
    await world.operator.retryJob(NAME, { at: LAST_MONTH });
    while (store.calls.acquire === acquire) await pass(500);
    return { store, stop };
  }

  const hasMark = () => world.memory.isDone(KEY, markName(NAME, Number(LAST_MONTH)));

  it('leaves the mark of its time', async () => {
    const { store } = await requestSlowly();
    store.heal();
    await pass(1000);
    expect([starts, await hasMark()]).toEqual([[LAST_MONTH], true]);
  });

  it('leaves no mark if it throws during a shutdown', async () => {
    const { store, stop } = await requestSlowly(() => sleep(300).then(fail));
    store.heal();
    await pass(100);
    await stop();
    expect([starts, await hasMark()]).toEqual([[LAST_MONTH], false]);
  });

  it('does not start if the job is paused before it has the lock', async () => {
    const { store } = await requestSlowly();
    await world.operator.pauseJob(NAME);
    store.heal();
    await pass(5000);
    expect(starts).toEqual([]);
  });

  it('does not start if it is resolved before that, also not in place of another request', async () => {
    const { store } = await requestSlowly();
    const november = new Date('2029-11-01T03:00Z');
    await world.operator.resolveJob(NAME);
    await world.operator.retryJob(NAME, { at: november });
    store.heal();
    await pass(10_000);
    expect([starts, world.linesWith('TypeError')]).toEqual([[november], []]);
  });

  it('does not start if the lock is lost while the store records it', async () => {
    const { store } = await requestSlowly();
    store.fail('appendToLog', 'late');
    store.heal('acquire');
    await passUntil(() => world.operator.isLocked(KEY));
    await world.operator.forceRelease(KEY);
    await pass(11_000);
    store.heal();
    await pass(1000);
    expect(starts).toEqual([]);
  });
});
