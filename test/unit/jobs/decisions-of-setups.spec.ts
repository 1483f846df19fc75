import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock, type DistributedLockModule } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { setUpBilling } from './billing-job.js';
import { setUpInvoices, type Call } from './invoice-loop.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';
import { DAY } from './record-fixtures.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const billing = setUpBilling(world);

describe('On a store with few methods', () => {
  it('a method runs on one instance without marks', async () => {
    for (const { store } of [await billing.start(), await billing.start()])
      Object.assign(store, { markDone: undefined, isDone: undefined });
    await pass(15_000);
    expect(billing.starts).toEqual([DUE]);
  });

  it('a loop does not follow a refused call without logs', async () => {
    const { store } = await startLoop((bill) => bill('a'));
    Object.assign(store, { readLogs: undefined });
    void world.operator.withLock('a', {}, () => sleep(11_000));
    await pass(20_000);
    expect(store.calls.inspect).toBe(0);
  });

  it('a loop with a refused call succeeds without `inspect`', async () => {
    const { store } = await startLoop((bill) => bill('a').then(() => bill('b')));
    Object.assign(store, { inspect: undefined });
    void world.operator.withLock('b', {}, () => sleep(11_000));
    await pass(15_000);
    expect((await status()).lastSuccess).toBeDefined();
  });
});

describe('A call with a key that is too long for the record', () => {
  const LONG = 'x'.repeat(500);
  const billBoth = async (bill: Call) => {
    for (const tenant of ['a', 'b']) await bill(tenant).catch(() => undefined);
  };

  it('stays reported until a retry has completed it, and the other call runs once', async () => {
    const work = () => [1, 3].includes(started.length) && billing.fail();
    await startLoop(billBoth, { options: { catchUp: '3d' }, keys: (tenant) => tenant + LONG, work });
    const results = [];
    await pass(15_000);
    for (let retry = 0; retry < 2; retry++) {
      results.push((await status()).incomplete?.result);
      await world.operator.retryJob('Invoices.bill');
      await pass(15_000);
    }
    expect([started.join(''), results, (await status()).incomplete]).toEqual(['abaa', ['failed', 'failed'], undefined]);
  });

  it('keeps its final error if `catchUp` would repeat the error of its second try', async () => {
    const retryErrors = () => started.length > 1;
    const loop = (bill: Call) => billBoth(() => bill('a'));
    await startLoop(loop, {
      options: { catchUp: { within: '3d', retryErrors } },
      keys: () => LONG,
      work: billing.fail,
    });
    await pass(40_000);
    expect([started.join(''), (await status()).incomplete?.result]).toEqual(['aa', 'failed']);
  });
});

it('Calls with other keys are counted apart, so their order can differ between instances', async () => {
  await startLoop((bill) => bill('a').then(() => bill('b')));
  await startLoop((bill) => sleep(1000).then(() => bill('b').then(() => bill('a'))));
  await pass(15_000);
  expect(started).toEqual(['a', 'b']);
});

describe('`TestLocks.runScheduled` runs each time that a test asks for', () => {
  const module = LockingTestingModule as unknown as typeof DistributedLockModule;
  const catchUp = { within: '100d', times: 'all' } as const;
  const [later, earlier] = [new Date(Number(DUE) + 59 * DAY), new Date(Number(DUE) - 31 * DAY)];

  it.each([
    ['a method', [Cron(MONTHLY, UTC), WithLock('a', { catchUp })]],
    ['a loop', [WithLock('a', { oncePerTick: true, catchUp })]],
  ])('in %s with a backlog', async (_, decorators) => {
    const Billing = jobClass('Billing.bill', decorators, (time) => billing.starts.push(time), [ScheduledTime()]);
    const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], () => undefined);
    const { app } = await world.start([Billing, Tasks], { module });
    const run = (time: Date, afterwards?: () => Promise<unknown>) =>
      app.get(TestLocks).runScheduled(time, () => app.get(Billing).bill().then(afterwards));
    await pass(100);
    await run(earlier);
    void run(DUE, () => sleep(1000));
    await pass(100);
    await run(later);
    await run(new Date(Number(earlier) - 30 * DAY));
    await pass(1000);
    expect(billing.starts).toHaveLength(4);
  });

  it('while a method owes an earlier time', async () => {
    const decorators = [Cron(MONTHLY, UTC), WithLock('a', { catchUp: { ...catchUp, retryErrors: true } })];
    const bill = (time: Date) => billing.starts.push(time) && billing.failOnce();
    const Billing = jobClass('Billing.bill', decorators, bill, [ScheduledTime()]);
    const { app } = await world.start(Billing, { module });
    await pass(11_000);
    await app.get(TestLocks).runScheduled(later, () => app.get(Billing).bill());
    await app.get(TestLocks).repeatScheduled(earlier, () => app.get(Billing).bill());
    expect(billing.starts).toEqual([DUE, later, earlier]);
  });
});
