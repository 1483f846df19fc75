import { describe, expect, it, jest } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LockManager, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { markName } from '../../../lib/jobs/job-identity.js';
import { NAME, setUpInvoices, type Call, type LoopOptions } from './invoice-loop.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';
import { DAILY, DAY, MINUTE } from './record-fixtures.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const CATCH_UP = { catchUp: '3d' } as const;
const attempts = (count: number) => ({ catchUp: { within: '3d', attempts: count } }) as const;

/** Calls the method a second time after an error. */
function Retry(_: object, __: string, descriptor: PropertyDescriptor) {
  descriptor.value = new Proxy(descriptor.value, {
    apply: (...call) => (Reflect.apply(...call) as Promise<void>).catch(() => Reflect.apply(...call)),
  });
}

const billOne = (bill: Call) => bill('a');
const ignoreError = (bill: Call) => bill('a').catch(() => undefined);
const fail = () => Promise.reject(new RangeError());
const hang = () => sleep(DAY);

async function workUntilAborted(_: string, signal: AbortSignal) {
  for (let step = 0; step < 10 && !signal.aborted; step++) await sleep(500);
}

describe('A call of a loop', () => {
  it('is completed if a decorator repeats it after an error', async () => {
    await startLoop(billOne, { work: () => started.length === 1 && fail(), above: [Retry] });
    await pass(15_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it("starts again on a later instance after a loss with `onBusy: 'rerun'`, which ends the report", async () => {
    const options = { onBusy: 'rerun' } as const;
    await startLoop(ignoreError, { options, work: workUntilAborted });
    await startLoop((bill) => sleep(5000).then(() => bill('a')), { options });
    await pass(11_000);
    await world.operator.forceRelease('a');
    await pass(10_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('does not start if its lock is lost while the store marks its start', async () => {
    const { store } = await startLoop(billOne, { options: { ttl: 30 } });
    store.fail('markDone', 'late');
    await pass(10_100);
    await world.operator.forceRelease('a');
    await pass(11_000);
    store.heal();
    await pass(100);
    expect(started).toEqual([]);
  });

  it('does not start if the mark of its start shows that its lock is lost', async () => {
    const { store } = await startLoop(billOne, { options: { ttl: 30 } });
    store.fail('markDone', 'hang');
    await pass(10_100);
    await world.operator.forceRelease('a');
    store.fail('acquire', 'hang');
    store.heal('markDone');
    await pass(1000);
    expect(started).toEqual([]);
  });

  it('starts again on a later instance after an error, if it names its work with `once`', async () => {
    const options = { once: 'january' };
    await startLoop(ignoreError, { options, work: fail });
    await startLoop((bill) => sleep(1000).then(() => bill('a')), { options });
    await pass(12_000);
    expect(started).toEqual(['a', 'a']);
  });

  it('is other work than a call that shares only its first key', async () => {
    const keys = (tenant: string) => ['account', `tenant:${tenant}`];
    await startLoop(billOne, { keys });
    await startLoop((bill) => sleep(1000).then(() => bill('b')), { keys });
    await pass(12_000);
    expect(started).toEqual(['a', 'b']);
  });

  it.each<['latest' | 'all', number]>([
    ['latest', 2 * 60 * MINUTE],
    ['all', 6 * DAY],
  ])("has a mark that outlasts the repetitions of `times: '%s'`", async (times, expectedMs) => {
    const markDone = jest.spyOn(world.memory, 'markDone');
    await startLoop(billOne, { options: { catchUp: { within: '3d', times } }, schedule: '0 * * * *' });
    await pass(11_000);
    expect(markDone).toHaveBeenCalledWith('a', expect.any(String), markName(NAME, Number(DUE)), expectedMs);
  });

  it('stays failed after a final error, also among many errors that are repeated', async () => {
    const tenants = [...'abcdefghij'];
    const work = (tenant: string) => {
      if (tenant === 'i') throw new RangeError();
      if (started.length <= tenants.length) throw new TypeError();
    };
    const options = { catchUp: { within: '3d', retryErrors: (error: unknown) => error instanceof TypeError } } as const;
    const loop = async (bill: Call) => {
      for (const tenant of tenants) await bill(tenant).catch(() => sleep(10));
    };
    await startLoop(loop, { options, work });
    await pass(25_000);
    expect([started.slice(tenants.length).join(''), (await status()).incomplete?.result]).toEqual([
      'abcdefghj',
      'failed',
    ]);
  });
});

describe('A loop', () => {
  it.each<[string, LoopOptions, boolean]>([
    ['returns', {}, true],
    ['throws', { work: fail }, false],
    ['throws, and has `once`', { work: fail, options: { once: 'january' } }, false],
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

describe('An attempt of `catchUp`', () => {
  it('is used by a loop whose call loses its lock', async () => {
    await startLoop(ignoreError, { options: attempts(1), work: workUntilAborted });
    await pass(11_000);
    await world.operator.forceRelease('a');
    await pass(10_000);
    expect([started, (await status()).incomplete?.result]).toEqual([['a'], 'lost']);
  });

  it('is not used by a loop that ignores the error of its last call during a shutdown', async () => {
    const first = await startLoop(ignoreError, { options: attempts(1), work: () => sleep(300).then(fail) });
    await pass(10_100);
    await first.stop();
    await startLoop(billOne, { options: attempts(1) });
    await pass(10_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('is not used by a loop that crashes before its first call', async () => {
    const settings = { options: attempts(1), schedule: '* * * * *' };
    const first = await startLoop((bill) => (started.length === 0 ? bill('a') : hang()), settings);
    await pass(72_000);
    first.crash();
    await startLoop(billOne, settings);
    await pass(40_000);
    expect(started).toEqual(['a', 'a']);
  });

  it.each([
    ['is used by a repetition that crashes before its first call', 'crash', ['a']],
    ['is not used by a repetition that a shutdown stops before its first call', 'stop', ['a', 'a']],
  ] as const)('%s', async (_, end, expected) => {
    const options = attempts(2);
    let isRepeating = false;
    const first = await startLoop(ignoreError, { options, work: workUntilAborted });
    await pass(11_000);
    first.crash();
    const prepare = (bill: Call) => {
      isRepeating = true;
      return sleep(1000).then(() => (end === 'stop' ? bill('a') : hang()));
    };
    const second = await startLoop(prepare, { options });
    for (let step = 0; step < 120 && !isRepeating; step++) await pass(500);
    await second[end]();
    await startLoop(billOne, { options });
    await pass(40_000);
    expect([isRepeating, started]).toEqual([true, expected]);
  });
});

describe('A loop that `catchUp` repeats for one method', () => {
  const loop = async (bill: Call, mail: Call) => {
    for (const tenant of ['a', 'b']) await bill(tenant).then(() => mail(tenant));
  };

  it.each<[string, WithLockDecoratorOptions, string[]]>([
    ['within its window', CATCH_UP, ['a', 'a', 'mail a', 'b', 'mail b']],
    ['after its window', { catchUp: '2s' }, ['a', 'a', 'b']],
    ['without `catchUp`', {}, ['a', 'a', 'b']],
  ])('calls another method only while that could be caught up itself: %s', async (_, mailOptions, expected) => {
    const options = { catchUp: { within: '2s', retryErrors: true } } as const;
    await startLoop(loop, { options, mailOptions, work: () => started.length === 1 && fail() });
    await pass(25_000);
    expect(started).toEqual(expected);
  });
});

describe('A call that has found its key taken', () => {
  it('is not reported as missing while the store does not say', async () => {
    const { store } = await startLoop(billOne);
    void world.operator.withLock('a', {}, () => sleep(11_000));
    await pass(10_500);
    store.fail('isDone', 'reject');
    await pass(5000);
    expect(world.linesWith('"a"')).toEqual([]);
  });

  it('is reported as missing if only `minHold` keeps the key', async () => {
    await startLoop((bill) => bill('a').then(() => bill('b')));
    await world.operator.withLock('b', { minHold: '1h' }, () => undefined);
    await pass(15_000);
    expect([started, (await status()).incomplete?.result]).toEqual([['a'], 'missed']);
  });
});

describe('A loop that waits for a taken key', () => {
  it.each<[string, WithLockDecoratorOptions, string[]]>([
    ['after a call of its own', {}, ['a', 'b']],
    ['with `catchUp`', CATCH_UP, ['b']],
  ])('still counts as running: %s', async (_, options, tenants) => {
    let loops = 0;
    const loop = async (bill: Call) => {
      loops++;
      for (const tenant of tenants) await bill(tenant);
    };
    await startLoop(loop, { options });
    void world.operator.withLock('b', { ttl: 600 }, () => sleep(60_000));
    await pass(50_000);
    expect([loops, (await status()).incomplete]).toEqual([1, undefined]);
  });

  it('is completed if the holder does the work of `once`', async () => {
    await startLoop(billOne, { options: { once: 'january' } });
    void world.operator.withLock('a', { once: 'january' }, () => sleep(12_000));
    await pass(20_000);
    expect([started, (await status()).incomplete]).toEqual([[], undefined]);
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
    app.get(LockManager).scheduledJobs.ticked({ type: 'scheduler', tick, ended });
    await pass(1000);
    expect((await status()).incomplete?.result).toBe(result);
  });

  it('is not reported for an interval whose work of `once` is done elsewhere', async () => {
    const Invoices = jobClass(NAME, [WithLock('{0}', { oncePerTick: true, once: 'january' })], () => undefined);
    const Tasks = jobClass('Tasks.tick', [Interval(5000)], () => app.get(Invoices).bill('a'));
    const { app, store } = await world.start([Invoices, Tasks]);
    void world.operator.withLock('a', { once: 'january' }, () => sleep(9000));
    await pass(12_000);
    expect([store.calls.inspect, (await status())?.lastSuccess]).toEqual([0, undefined]);
  });
});

describe('A paused loop', () => {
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

describe('A shutdown', () => {
  class Database {
    onModuleDestroy = () => sleep(1500);
  }

  it('gives no attempt back on an instance that has made no call', async () => {
    const options = attempts(1);
    const first = await startLoop(billOne, { options, work: hang });
    const second = await startLoop((bill) => sleep(1000).then(() => bill('b')), { options });
    await pass(10_500);
    await second.stop();
    first.crash();
    await startLoop(billOne, { options });
    await pass(45_000);
    expect(started).toEqual(['a']);
  });

  it('keeps a loop from its first call, although the application is still open', async () => {
    const { stop } = await startLoop((bill) => sleep(500).then(() => bill('a')), {}, Database);
    await pass(10_100);
    await stop();
    expect(started).toEqual([]);
  });

  it('lets a loop make only the call that was already granted', async () => {
    const { store, stop } = await startLoop((bill) => bill('a').then(() => bill('b')), {}, Database);
    store.fail('acquire', 'late', 1);
    await pass(10_100);
    setTimeout(() => store.heal(), 100);
    await stop();
    expect(started).toEqual(['a']);
  });

  it('keeps a call from waiting for the end of an outage', async () => {
    const loop = (bill: Call) => bill('a').then(() => bill('b'));
    const { store, stop } = await startLoop(loop, { work: (tenant) => tenant === 'a' && sleep(200) });
    await pass(10_100);
    store.fail('acquire', 'reject', 1);
    await stop();
    expect(started).toEqual(['a']);
  });
});
