import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { TestLocks } from 'nestjs-fenced-lock/testing';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { NAME, setUpInvoices, type Call } from './invoice-loop.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';
import { DAY } from './record-fixtures.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const MAIL = 'Letters.mail';
const CATCH_UP = { catchUp: '3d' } as const;
const REPEATS_ERRORS = { catchUp: { within: '3d', retryErrors: true } } as const;

const fail = () => Promise.reject(new RangeError());
const failOnce = () => started.length === 1 && fail();
const billEach = (tenants: string) => async (bill: Call) => {
  for (const tenant of tenants) await bill(tenant).catch(() => undefined);
};

async function retry() {
  await world.operator.retryJob(NAME);
  await pass(8000);
}

describe('A retry of a loop', () => {
  it('repeats only the failed call if its marks do not tell, as those of an earlier release', async () => {
    const markDone = world.memory.markDone.bind(world.memory);
    const earlier = jest
      .spyOn(world.memory, 'markDone')
      .mockImplementation(async (...call) => /^(success|failure) of/.test(call[2]) || markDone(...call));
    await startLoop(billEach('ab'), { options: CATCH_UP, work: failOnce });
    await pass(12_000);
    earlier.mockRestore();
    await retry();
    expect([started, (await status()).incomplete]).toEqual([['a', 'b', 'a'], undefined]);
  });

  it('ends a failure if the call succeeds, also if its mark is unreadable then', async () => {
    const work = () => failOnce() || store.fail('isDone', 'reject');
    const { store } = await startLoop(billEach('a'), { options: CATCH_UP, work });
    await pass(12_000);
    await retry();
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('makes no call if the run is resolved before the loop has read the record', async () => {
    let loops = 0;
    const loop = (bill: Call) => {
      if (++loops === 2) store.fail('readLogs', 'hang');
      return billEach(loops === 1 ? 'a' : 'ab')(bill);
    };
    const { store } = await startLoop(loop, { options: CATCH_UP, work: failOnce });
    await pass(12_000);
    await world.operator.retryJob(NAME);
    for (let step = 0; step < 50 && loops < 2; step++) await pass(100);
    await world.operator.resolveJob(NAME);
    store.heal();
    await pass(5000);
    expect([loops, started]).toEqual([2, ['a']]);
  });
});

describe('A loop that `catchUp` repeats', () => {
  const loop = async (bill: Call, mail: Call) => {
    await mail('a');
    await bill('a');
    await mail('b');
  };
  const work = () => started.length === 2 && fail();

  it('does not complete another method whose calls it leaves out', async () => {
    await startLoop(loop, { options: REPEATS_ERRORS, work });
    await pass(25_000);
    expect([started, (await status(MAIL)).incomplete?.result]).toEqual([['mail a', 'a', 'a'], 'failed']);
  });

  it('does not call another method that has been paused since the scheduled time', async () => {
    await startLoop(loop, { options: REPEATS_ERRORS, mailOptions: CATCH_UP, work });
    await pass(11_000);
    await world.operator.pauseJob(MAIL);
    await pass(14_000);
    expect(started).toEqual(['mail a', 'a', 'a']);
  });

  it('does not make a failed call on a later instance before its next execution', async () => {
    const settings = { options: REPEATS_ERRORS, work: failOnce };
    for (const lateMs of [0, 500]) await startLoop((bill) => sleep(lateMs).then(() => billEach('a')(bill)), settings);
    await pass(11_000);
    expect(started).toEqual(['a']);
    await pass(15_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('is not held back by the resolved run of an earlier time', async () => {
    const settings = { options: REPEATS_ERRORS, work: () => started.length <= 2 && fail(), schedule: '0,2 0 3 1 * *' };
    await startLoop(billEach('a'), settings);
    await pass(11_000);
    await world.operator.resolveJob(NAME);
    await pass(20_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a', 'a'], undefined]);
  });
});

describe('The marks that earlier releases count attempts by', () => {
  it.each<[string, WithLockDecoratorOptions, string[]]>([
    ['with `catchUp`', CATCH_UP, ['attempt 1', 'attempt 2']],
    ['without it', {}, ['attempt 2']],
  ])('are left by a run and its retry %s', async (_, options, expected) => {
    const markDone = jest.spyOn(world.memory, 'markDone');
    await world.start(jobClass(NAME, [Cron(MONTHLY, UTC), WithLock('a', options)], fail));
    await pass(12_000);
    await retry();
    expect(markDone.mock.calls.flatMap(([, , mark]) => /^attempt \d/.exec(mark) ?? [])).toEqual(expected);
  });
});

it('A retry that succeeds keeps its key until the store has its end', async () => {
  const work = () => (started.push('a') === 1 ? fail() : sleep(10).then(() => store.fail('appendToLog', 'hang')));
  const { store } = await world.start(jobClass(NAME, [Cron(MONTHLY, UTC), WithLock('a')], work));
  await pass(12_000);
  await world.operator.retryJob(NAME);
  for (let step = 0; step < 50 && started.length < 2; step++) await pass(100);
  await pass(100);
  expect([started.length, await world.operator.isLocked('a')]).toEqual([2, true]);
  store.heal();
});

it('A request for an earlier time is dropped if it is resolved while a decorator delays the call', async () => {
  let calls = 0;
  function Delay(_: object, __: string, descriptor: PropertyDescriptor) {
    descriptor.value = new Proxy(descriptor.value, {
      apply: (...call) => sleep(++calls * 1000).then(() => Reflect.apply(...call)),
    });
  }
  const { app } = await world.start(
    jobClass(NAME, [Cron(MONTHLY, UTC), Delay, WithLock('a')], () => started.push('a')),
  );
  await pass(15_000);
  await world.operator.retryJob(NAME, { at: new Date('2029-12-01T03:00Z') });
  for (let step = 0; step < 150 && calls < 2; step++) await pass(500);
  await app.get(LockManager).resolveJob(NAME);
  await pass(2000);
  expect([calls, started, world.linesWith('TypeError')]).toEqual([2, ['a'], []]);
});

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
