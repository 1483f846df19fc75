import { describe, expect, it, jest } from '@jest/globals';
import { LockManager, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { markName } from '../../../../lib/jobs/job-identity.js';
import { isRecordLog } from '../../../../lib/jobs/storage/record-format.js';
import { HeldLock } from '../../../../lib/locks/holding/held-lock.js';
import { setUpBilling } from '../billing-job.js';
import { NAME, setUpInvoices, type Call } from '../invoice-loop.js';
import { DUE, pass, setUpApplications, sleep } from '../../../support/locks/job-application.js';
import { DAY, MINUTE } from '../record-fixtures.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const billing = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;
const billOne = (bill: Call) => bill('a');
const ignoreError = (bill: Call) => bill('a').catch(() => undefined);
const fail = () => Promise.reject(new RangeError());

/** Calls the method a second time after an error. */
function Retry(_: object, __: string, descriptor: PropertyDescriptor) {
  descriptor.value = new Proxy(descriptor.value, {
    apply: (...call) => (Reflect.apply(...call) as Promise<void>).catch(() => Reflect.apply(...call)),
  });
}

async function workUntilAborted(_: string, signal: AbortSignal) {
  for (let step = 0; step < 10 && !signal.aborted; step++) await sleep(500);
}

describe('A call of a loop', () => {
  it('is completed if a decorator repeats it after an error', async () => {
    await startLoop(billOne, { work: () => started.length === 1 && fail(), above: [Retry] });
    await pass(15_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('comes after an outage that has outlasted the grace period', async () => {
    const { store } = await startLoop(ignoreError);
    store.fail('acquire', 'reject');
    await pass(70_000);
    store.heal();
    await pass(31_000);
    expect(started).toEqual(['a']);
  });

  it('is repeated by a retry after `catchUp` has given up its latest time', async () => {
    const options = { catchUp: { within: '3d', times: 'all' } } as const;
    await startLoop(ignoreError, { options, work: () => started.length === 1 && fail() });
    await pass(15_000);
    expect((await status()).givenUp).toHaveLength(1);
    await world.operator.retryJob(NAME);
    await pass(15_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('is no success if a pause has kept it from the work of `once`, also if the store loses the record', async () => {
    const options = { once: 'january', rememberFor: '1s' };
    const { stop } = await startLoop(billOne, { options, schedule: '* * * * *' });
    await pass(20_000);
    await world.operator.pauseJob(NAME);
    await pass(MINUTE);
    await stop();
    const history = [...(await world.memory.readLogs())].filter(([log]) => !isRecordLog(log));
    jest.spyOn(world.memory, 'readLogs').mockResolvedValue(new Map(history));
    const [rebuilt] = await new LockManager(world.memory).jobs();
    expect(Number(rebuilt!.lastSuccess)).toBeLessThan(Number(DUE) + MINUTE);
  });

  it('does not start if an earlier release has started it under the former spelling of its key', async () => {
    const formerKey = '0B6F1C1E-7A52-4C3D-9E11-5D2A8F4B7C90';
    const isDone = world.memory.isDone.bind(world.memory);
    jest
      .spyOn(world.memory, 'isDone')
      .mockImplementation(async (key, mark) => (key === formerKey && mark.startsWith('start of')) || isDone(key, mark));
    // A store that reads marks with the grant has looked only under the current key.
    jest.spyOn(HeldLock.prototype, 'wasGrantedWithout').mockReturnValue(true);
    await startLoop((bill) => bill(formerKey).then(() => bill('b')));
    await pass(15_000);
    expect(started).toEqual(['b']);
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

  it('starts under a new lock if the first is lost while the store marks its start', async () => {
    const aborted: boolean[] = [];
    const work = (_: string, signal: AbortSignal) => aborted.push(signal.aborted);
    const { store } = await startLoop(billOne, { options: { ttl: 30 }, work });
    store.fail('markDone', 'late');
    await pass(10_100);
    await world.operator.forceRelease('a');
    await pass(11_000);
    store.heal();
    await pass(100);
    expect([started, aborted]).toEqual([['a'], [false]]);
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
    const options = { once: 'january', rememberFor: '1d' };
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
    await pass(75_000);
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
    await startLoop(billOne, { options: { once: 'january', rememberFor: '1d' } });
    void world.operator.withLock('a', { once: 'january', rememberFor: '1d' }, () => sleep(12_000));
    await pass(20_000);
    expect([started, (await status()).incomplete]).toEqual([[], undefined]);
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
