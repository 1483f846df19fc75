import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  LockManager,
  ScheduledTime,
  WithLock,
  type DistributedLockModule,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { setUpBilling } from '../billing-job.js';
import { NAME, setUpInvoices } from '../invoice-loop.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';
import { DAY } from '../record-fixtures.js';

const world = setUpApplications();
const { started } = setUpInvoices(world);
const billing = setUpBilling(world);
const fail = () => Promise.reject(new RangeError());
const failOnce = () => started.length === 1 && fail();

describe('A loop in a test of an application', () => {
  const [EARLIER, LATER] = [new Date(Number(DUE) - 2 * DAY), new Date(Number(DUE) - DAY)];
  const ALL_TIMES = { catchUp: { within: '3d', times: 'all', retryErrors: true } } as const;

  async function startTest(options: WithLockDecoratorOptions = {}, work = (): unknown => 0) {
    const decorators = [WithLock('a', { oncePerTick: true, ...options })];
    const Invoices = jobClass(NAME, decorators, () => {
      started.push('a');
      return work();
    });
    const { app, store } = await world.start(Invoices);
    const locks = new TestLocks({ locks: app.get(LockManager), store, runtime: systemRuntime });
    const bill = () => app.get(Invoices).bill();
    const run = async (how: 'runScheduled' | 'repeatScheduled', time: Date) => {
      void locks[how](time, bill).catch(() => undefined);
      await pass(1000);
    };
    return run;
  }

  it('can repeat a completed time', async () => {
    const run = await startTest();
    await run('runScheduled', EARLIER);
    await run('repeatScheduled', EARLIER);
    expect(started).toEqual(['a', 'a']);
  });

  it("can run a later time before an earlier one is caught up, also with `times: 'all'`", async () => {
    const run = await startTest(ALL_TIMES, failOnce);
    await run('runScheduled', EARLIER);
    await run('runScheduled', LATER);
    expect(started).toEqual(['a', 'a']);
  });

  it('gets no run for any time while the job is paused', async () => {
    const run = await startTest();
    await run('runScheduled', EARLIER);
    await world.operator.pauseJob(NAME);
    await run('runScheduled', LATER);
    expect(started).toEqual(['a']);
  });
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
