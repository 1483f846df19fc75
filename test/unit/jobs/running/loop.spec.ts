import { describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { NAME, setUpInvoices, type Call, type LoopOptions } from '../invoice-loop.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';
import { DAILY } from '../record-fixtures.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const billOne = (bill: Call) => bill('a');
const ignoreError = (bill: Call) => bill('a').catch(() => undefined);
const fail = () => Promise.reject(new RangeError());

describe('A loop', () => {
  it.each<[string, LoopOptions, boolean]>([
    ['returns', {}, true],
    ['throws', { work: fail }, false],
    ['throws, and has `once`', { work: fail, options: { once: 'january', rememberFor: '1d' } }, false],
  ])('has succeeded only if a call has: its call %s', async (_, settings, hasSucceeded) => {
    await startLoop(ignoreError, settings);
    await startLoop((bill) => sleep(1000).then(() => ignoreError(bill)), settings);
    await pass(12_000);
    expect((await status()).lastSuccess !== undefined).toBe(hasSucceeded);
  });

  it('goes on if the job is paused after its scheduled time', async () => {
    await startLoop(billOne);
    await startLoop((bill) => sleep(2000).then(() => bill('b')));
    await pass(11_000);
    await world.operator.pauseJob(NAME);
    await pass(2000);
    expect(started).toEqual(['a', 'b']);
  });

  it("waits for the loop of an earlier time with `times: 'all'`", async () => {
    const options = { catchUp: { within: '3d', times: 'all' } } as const;
    const loop = (bill: Call) => bill('a').then(() => (started.length === 1 ? sleep(70_000) : undefined));
    await startLoop(loop, { options, schedule: '* * * * *' });
    await pass(75_000);
    expect(started).toEqual(['a']);
    await pass(15_000);
    expect(started).toEqual(['a', 'a']);
  });

  it('is not completed by the tick of another job', async () => {
    await startLoop(
      (bill) => bill('a').then(fail),
      {},
      jobClass('Other.tick', [Cron('5 0 3 * * *', UTC)], () => 0),
    );
    await pass(20_000);
    expect((await status()).incomplete?.result).toBe('failed');
  });

  it('can wait for a key during a shutdown', async () => {
    const loop = (bill: Call) => bill('a').then(() => bill('b'));
    const { stop } = await startLoop(loop, { options: { wait: 5 }, work: (tenant) => tenant === 'a' && sleep(200) });
    void world.operator.withLock('b', {}, () => sleep(10_400));
    await pass(10_100);
    await stop();
    expect(started).toEqual(['a', 'b']);
  });

  it('is also made by a job with `oncePerTick: false`', async () => {
    const Invoices = jobClass(NAME, [WithLock('a', { oncePerTick: true })], () => started.push('a'));
    for (const lateMs of [0, 1000]) {
      const decorators = [Cron(MONTHLY, UTC), WithLock(`tasks:${lateMs}`, { oncePerTick: false })];
      const Tasks = jobClass('Tasks.tick', decorators, () => sleep(lateMs).then(() => app.get(Invoices).bill()));
      const { app } = await world.start([Invoices, Tasks]);
    }
    await pass(12_000);
    expect(started).toEqual(['a']);
  });
});

describe("A loop with `times: 'all'`", () => {
  const options = { catchUp: { within: '3d', times: 'all' } } as const;

  it('does not wait for another instance with the same time', async () => {
    await startLoop(billOne, { options, work: () => sleep(3000) });
    const { store } = await startLoop((bill) => bill('b'), { options });
    await pass(9900);
    store.fail('readLogs', 'hang');
    await pass(400);
    store.heal();
    await pass(500);
    expect(started).toEqual(['a', 'b']);
  });

  it('starts on time after a completed loop', async () => {
    await startLoop(billOne, { options, schedule: '0,5 0 3 1 * *' });
    await pass(15_100);
    expect(started).toEqual(['a', 'a']);
  });
});

describe('The outcome of a loop', () => {
  it('has a failed call although many calls of the previous time have failed', async () => {
    const loop = async (bill: Call) => {
      for (const tenant of started.length === 0 ? 'abcdefghij' : 'k') await bill(tenant).catch(() => sleep(10));
    };
    await startLoop(loop, { work: fail, schedule: '0,1 0 3 1 * *' });
    await pass(15_000);
    expect((await status()).incomplete).toMatchObject({ scheduledAt: new Date(Number(DUE) + 1000), result: 'failed' });
  });

  it.each([
    ['is changed by a tick without calls', {}, undefined],
    ['is not changed by a false start', { isFalseStart: true }, 'failed'],
    ['is not changed by a tick without a time', { time: undefined }, 'failed'],
  ])('%s', async (_, changes, result) => {
    const { app } = await startLoop((bill) => bill('a').then(fail));
    await pass(12_000);
    const tick = { time: Number(DUE), nextTime: Infinity, schedule: DAILY, caller: 'Tasks.tick', ...changes };
    const ended = Promise.resolve({ status: 'fulfilled', value: undefined } as const);
    app.get(LockManager).scheduledJobs.loops.ticked({ type: 'scheduler', tick, ended });
    await pass(1000);
    expect((await status()).incomplete?.result).toBe(result);
  });

  it('is unknown, and not missed, before a loop that gets its locks while the history fails', async () => {
    const settings = { schedule: '* * * * *' };
    const first = await startLoop(billOne, settings);
    await pass(12_000);
    await first.stop();
    await pass(90_000);
    const failing = new FaultyStore(world.memory);
    for (const method of ['readLogs', 'appendToLog'] as const) failing.fail(method, 'reject');
    await startLoop(billOne, { ...settings, store: failing });
    await pass(45_000);
    failing.heal();
    await pass(70_000);
    expect((await status()).notDone).toMatchObject([{ first: new Date(Number(DUE) + 60_000), result: 'unknown' }]);
  });

  it('is not reported for an interval whose work of `once` is done elsewhere', async () => {
    const Invoices = jobClass(
      NAME,
      [WithLock('{0}', { oncePerTick: true, once: 'january', rememberFor: '1d' })],
      () => undefined,
    );
    const Tasks = jobClass('Tasks.tick', [Interval(5000)], () => app.get(Invoices).bill('a'));
    const { app, store } = await world.start([Invoices, Tasks]);
    void world.operator.withLock('a', { once: 'january', rememberFor: '1d' }, () => sleep(9000));
    await pass(12_000);
    expect([store.calls.inspect, (await status())?.lastSuccess]).toEqual([0, undefined]);
  });
});

describe('A paused loop', () => {
  it.each([
    ['makes no call if it has begun in an outage that has hidden the pause', true, ['a']],
    ['makes its calls after such an outage if it has been resumed in time', false, ['a', 'b']],
  ])('%s', async (_, staysPaused, expected) => {
    async function billAfterOutage(bill: Call) {
      await sleep(25_000);
      store.heal();
      await bill('b');
    }
    const loop = (bill: Call) => (started.length === 0 ? bill('a') : billAfterOutage(bill));
    const { store } = await startLoop(loop, { schedule: '0,5 0 3 1 * *' });
    await pass(14_000);
    store.fail('readLogs', 'reject');
    await world.operator.pauseJob(NAME);
    if (!staysPaused) await world.operator.resumeJob(NAME);
    await pass(30_000);
    expect(started).toEqual(expected);
  });

  it('makes no further call and does not fail when it learns of the pause after an outage', async () => {
    const loop = (bill: Call) => (started.length === 0 ? bill('a') : sleep(20_000).then(() => bill('b').then(fail)));
    const { app, store } = await startLoop(loop, { schedule: '0,5 0 3 1 * *' });
    await pass(12_000);
    const { lastSuccess } = await status();
    await world.operator.pauseJob(NAME);
    store.fail('readLogs', 'reject');
    await pass(15_000);
    store.heal();
    await pass(1000);
    await app.get(LockManager).jobs();
    await pass(15_000);
    const after = await status();
    expect([started, after.lastSuccess, after.incomplete]).toEqual([['a'], lastSuccess, undefined]);
  });
});
