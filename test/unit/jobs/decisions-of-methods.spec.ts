import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  LockBusyError,
  LockSignal,
  LockUnavailableError,
  ScheduledTime,
  WithLock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { markName } from '../../../lib/jobs/job-identity.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';
import { DAY, HOUR } from './record-fixtures.js';

const world = setUpApplications();
const NAME = 'Billing.bill';
const KEY = 'billing';
const LAST_MONTH = new Date('2029-12-01T03:00Z');
const CATCH_UP = { catchUp: '3d' } as const;
const ONE_ATTEMPT = { catchUp: { within: '3d', attempts: 1 } } as const;
type Work = (signal: AbortSignal) => unknown;
let starts: Date[];
let errors: unknown[];

beforeEach(() => void ([starts, errors] = [[], []]));

function start(options: WithLockDecoratorOptions = {}, work: Work = () => undefined, ...above: unknown[]) {
  const bill = (time: Date, signal: AbortSignal) => {
    starts.push(time);
    return work(signal);
  };
  const decorators = [Cron(MONTHLY, UTC), ...above, WithLock(KEY, options)];
  return world.start(jobClass(NAME, decorators, bill, [ScheduledTime(), LockSignal()]));
}

/** Notes the error of a call, and calls the method again after 2 s. */
function Retry(_: object, __: string, descriptor: PropertyDescriptor) {
  descriptor.value = new Proxy(descriptor.value, {
    apply: (...call) =>
      (Reflect.apply(...call) as Promise<void>).catch((error: unknown) => {
        errors.push(error);
        return sleep(2000).then(() => Reflect.apply(...call));
      }),
  });
}

const incomplete = async () => (await world.operator.jobs())[0]!.incomplete;
const holdKey = (ms: number) => void world.operator.withLock(KEY, {}, () => sleep(ms));
const fail = () => Promise.reject(new RangeError());
const failOnce = () => starts.length === 1 && fail();

async function workUntilAborted(signal: AbortSignal) {
  for (let step = 0; step < 10 && !signal.aborted; step++) await sleep(500);
}

async function passUntil(isReached: () => boolean | Promise<boolean>) {
  for (let step = 0; step < 300 && !(await isReached()); step++) await pass(100);
  expect(await isReached()).toBe(true);
}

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

  it('are also left by a run that an operator has asked for', async () => {
    await start();
    await pass(2000);
    await world.operator.retryJob(NAME, { at: LAST_MONTH });
    await passUntil(() => starts.length > 0);
    await pass(100);
    expect(await world.memory.isDone(KEY, markName(NAME, Number(starts[0])))).toBe(true);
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

  it.each(['appendToLog', 'markDone'] as const)('must be counted before it is caught up: %s', async (method) => {
    const { store } = await start(CATCH_UP, workUntilAborted);
    await pass(11_000);
    store.fail(method, 'reject');
    await world.operator.forceRelease(KEY);
    await pass(10_000);
    expect(starts).toEqual([DUE]);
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

describe('A run that has thrown', () => {
  it('keeps its key until the store has its end', async () => {
    const { store } = await start({}, () => sleep(1000).then(fail));
    await pass(10_500);
    store.fail('appendToLog', 'hang');
    await pass(600);
    expect(await world.operator.isLocked(KEY)).toBe(true);
    store.heal();
  });

  it.each<[string, () => unknown]>([
    ['false', () => false],
    ['a promise', () => Promise.resolve(true)],
  ])('is final if `retryErrors` returns %s', async (_, rule) => {
    await start({ catchUp: { within: '3d', retryErrors: rule as () => boolean } }, fail);
    await pass(20_000);
    expect(starts).toEqual([DUE]);
  });
});

describe('A decorator above `@WithLock`', () => {
  it('gets an error of the method, also if it looks like an outage', async () => {
    const error: unknown = Object.create(LockUnavailableError.prototype);
    await start({}, () => starts.length === 1 && Promise.reject(error as Error), Retry);
    await pass(15_000);
    expect([starts, errors.length, await incomplete()]).toEqual([[DUE, DUE], 1, undefined]);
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
    expect([errors, starts]).toEqual([[expect.any(LockBusyError)], [DUE]]);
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
  async function requestSlowly() {
    const { store } = await start({ ttl: 30 });
    await pass(15_000);
    starts = [];
    store.fail('acquire', 'hang');
    const { acquire } = store.calls;
    await world.operator.retryJob(NAME, { at: LAST_MONTH });
    while (store.calls.acquire === acquire) await pass(500);
    return store;
  }

  it('does not start if the job is paused before it has the lock', async () => {
    const store = await requestSlowly();
    await world.operator.pauseJob(NAME);
    store.heal();
    await pass(5000);
    expect(starts).toEqual([]);
  });

  it('does not start if it is resolved before that, also not in place of another request', async () => {
    const store = await requestSlowly();
    const november = new Date('2029-11-01T03:00Z');
    await world.operator.resolveJob(NAME);
    await world.operator.retryJob(NAME, { at: november });
    store.heal();
    await pass(10_000);
    expect(starts).toEqual([november]);
  });

  it('does not start if the lock is lost while the store records it', async () => {
    const store = await requestSlowly();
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
