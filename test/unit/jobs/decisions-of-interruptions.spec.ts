import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  LockShutdownError,
  LockUnavailableError,
  ScheduledTime,
  WithLock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { markName } from '../../../lib/jobs/job-identity.js';
import { KEY, NAME, setUpBilling, type Work } from './billing-job.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';
import { DAY } from './record-fixtures.js';

const world = setUpApplications();
const { starts, errors, start, Retry, incomplete, holdKey, fail, failOnce, workUntilAborted, passUntil } =
  setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;

describe('A run that has lost its lock and throws', () => {
  const failIfAborted: Work = (signal) => workUntilAborted(signal).then(() => signal.throwIfAborted());

  it('is reported at once, and not repeated by a decorator if its time has a mark since', async () => {
    await start({}, failIfAborted, Retry);
    await pass(10_100);
    await world.operator.forceRelease(KEY);
    await passUntil(() => errors.length > 0);
    expect(await incomplete()).toEqual({ scheduledAt: DUE, result: 'lost', attempts: 1 });
    await pass(1800);
    await world.operator.withLock(KEY, { once: markName(NAME, Number(DUE)) }, () => undefined);
    await pass(3000);
    expect(starts).toEqual([DUE]);
  });

  it('is repeated by a decorator despite the mark of an earlier failure', async () => {
    await start({}, (signal) => failOnce() || failIfAborted(signal), Retry, Retry);
    await pass(12_100);
    await world.operator.forceRelease(KEY);
    await pass(6000);
    expect(starts).toEqual([DUE, DUE, DUE]);
  });
});

describe('A repetition by the monitor', () => {
  /** Returns when `catchUp` waits for the lock for a missed time. */
  async function catchUpSlowly(options: WithLockDecoratorOptions, ...above: unknown[]) {
    const first = await start(CATCH_UP);
    await pass(3000);
    await first.stop();
    await pass(15_000);
    const { store } = await start({ ...CATCH_UP, ttl: 60, ...options }, undefined, ...above);
    store.fail('acquire', 'hang');
    await passUntil(() => store.calls.acquire > 0);
    return store;
  }

  it('comes later without an error if it finds the key taken, also with `minHold`', async () => {
    const store = await catchUpSlowly({ onBusy: 'throw', minHold: '1s' }, Retry);
    holdKey(1000);
    store.heal();
    await pass(10_000);
    expect([errors, starts]).toEqual([[], [DUE]]);
  });

  it('does not `wait` for the key', async () => {
    const store = await catchUpSlowly({ wait: 30 });
    holdKey(10_000);
    store.heal();
    await pass(1000);
    const { acquire } = store.calls;
    await pass(8000);
    expect(store.calls.acquire).toBe(acquire);
  });

  it('does not wait for the end of an outage', async () => {
    const store = await catchUpSlowly({ onBusy: 'throw' }, Retry);
    store.fail('isDone', 'reject');
    store.heal('acquire');
    await pass(1000);
    expect(errors).toEqual([expect.any(LockUnavailableError)]);
  });

  it('does not start without the current record', async () => {
    const store = await catchUpSlowly({});
    store.fail('readLogs', 'reject');
    store.heal('acquire');
    await pass(15_000);
    expect(starts).toEqual([]);
  });

  it('does not start if the mark of its attempt shows that the lock is lost', async () => {
    const store = await catchUpSlowly({});
    store.fail('markDone', 'hang');
    store.heal('acquire');
    await passUntil(() => store.calls.markDone > 0);
    await world.operator.forceRelease(KEY);
    store.fail('acquire', 'hang');
    store.heal('markDone');
    await pass(1000);
    expect(starts).toEqual([]);
  });

  it('follows an error within seconds, also on an instance that has found the mark of the failure', async () => {
    const options = { catchUp: { within: '3d', retryErrors: true } } as const;
    const first = await start(options, failOnce);
    await start(options);
    await pass(11_000);
    await first.stop();
    await pass(15_000);
    expect(starts).toEqual([DUE, DUE]);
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
    const { store } = await start();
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

describe('A run beside a release that knows jobs only by their names', () => {
  const addEvent = (log: string, fields: object) =>
    world.memory.appendToLog(log, JSON.stringify({ at: Date.now(), schedule: MONTHLY, key: KEY, ...fields }), DAY);

  it('is skipped if that release has marked its time under a former name', async () => {
    await addEvent('Former.bill scheduled', { nextAt: Number(DUE) });
    await start();
    await pass(9900);
    await world.operator.withLock(KEY, { once: markName('Former.bill', Number(DUE)) }, () => undefined);
    await pass(1000);
    expect(starts).toEqual([]);
  });

  it('does not start late if only the history shows that it has started there', async () => {
    const { store } = await start({ ttl: 60 });
    await pass(9900);
    store.fail('acquire', 'hang');
    await pass(8000);
    const run = { token: 1, key: KEY, pod: 'old', pid: 1, startedAt: Date.now(), scheduledAt: Number(DUE) };
    await addEvent(`${NAME} running`, { run });
    store.heal();
    await pass(3000);
    expect(starts).toEqual([]);
  });
});
