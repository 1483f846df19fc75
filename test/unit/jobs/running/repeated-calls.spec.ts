import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { CurrentLock, WithLock, type Lock } from 'nestjs-fenced-lock';
import { NAME, setUpInvoices, type Call } from '../invoice-loop.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const CATCH_UP = { catchUp: '3d' } as const;
const REPEATS_ERRORS = { catchUp: { within: '3d', retryErrors: true } } as const;
const ignore = () => undefined;
const result = async () => (await status()).incomplete?.result;

/** Returns work that throws at these starts, counted from 1. */
const failingAt =
  (...starts: number[]) =>
  () =>
    starts.includes(started.length) && Promise.reject(new RangeError());

const tryTwice = (call: () => Promise<void>) => call().catch(call).catch(ignore);

async function retry() {
  await world.operator.retryJob(NAME);
  await pass(15_000);
}

describe('Another try of a call that has thrown', () => {
  const billTwo = async (bill: Call) => {
    for (const tenant of 'ab') await tryTwice(() => bill(tenant, { number: 1 }));
  };

  it.each([{}, CATCH_UP, REPEATS_ERRORS])('completes the call, also as its third try: %j', async (options) => {
    const loop = (bill: Call) => bill('a').catch(() => tryTwice(() => bill('a')));
    await startLoop(loop, { options, work: failingAt(1, 2) });
    await startLoop((bill) => sleep(1000).then(() => loop(bill)), { options });
    await pass(25_000);
    expect([started.join(''), await result()]).toEqual(['aaa', undefined]);
  });

  describe('of more tenants than the record can name', () => {
    const TENANTS = 'abcdefgh';
    const billEach = (tenants: string) => async (bill: Call) => {
      for (const tenant of tenants) await tryTwice(() => bill(tenant));
    };
    const failFirstTry = async (tenant: string) => {
      await sleep(300);
      if (tenant === 'z' || started.filter((each) => each === tenant).length === 1) throw new RangeError();
    };

    it.each([
      [{}, 1],
      [CATCH_UP, 1],
      [CATCH_UP, 2],
      [{ catchUp: { within: '3d', retryErrors: true, attempts: 1 } }, 2],
    ] as const)('completes the run: %j on %d instances', async (options, instances) => {
      for (let count = 0; count < instances; count++)
        await startLoop(billEach(TENANTS), { options, work: failFirstTry });
      await pass(40_000);
      expect([started.length, await result()]).toEqual([16, undefined]);
    });

    it.each([
      ['before', 2000],
      ['after', 8000],
    ])('does not hide the failure of a tenant that only another instance has, %s its end', async (_, laterMs) => {
      const settings = { options: CATCH_UP, work: failFirstTry };
      await startLoop((bill) => billEach(TENANTS)(bill).then(() => sleep(2000)), settings);
      await startLoop((bill) => sleep(laterMs + 2000).then(() => billEach('z')(bill)), settings);
      await pass(40_000);
      expect([started.length, await result()]).toEqual([18, 'failed']);
    });
  });

  it('is not named in the report about another tenant, also if the history has dropped its success', async () => {
    const loop = async (bill: Call) => {
      for (const tenant of 'abcdefghijklmnopqrstuvwxyz') await tryTwice(() => bill(tenant));
    };
    await startLoop(loop, { work: failingAt(1, 27, 28) });
    await pass(80_000);
    expect(world.lines.at(-1)!.match(/"\w"/g)).toEqual(['"z"']);
  });

  it('causes no warning about a second call', async () => {
    await startLoop(billTwo, { work: failingAt(1) });
    await pass(15_000);
    expect([started.join(''), world.linesWith('a second time')]).toEqual(['aab', []]);
  });

  it('is not repeated by a retry for another tenant', async () => {
    await startLoop(billTwo, { options: CATCH_UP, work: failingAt(1, 3, 4) });
    await pass(15_000);
    await retry();
    expect([started.join(''), await result()]).toEqual(['aabbb', undefined]);
  });

  it('is not repeated when `catchUp` repeats the error of another tenant', async () => {
    await startLoop(billTwo, { options: REPEATS_ERRORS, work: failingAt(1, 3, 4) });
    await pass(25_000);
    expect([started.join(''), await result()]).toEqual(['aabbb', undefined]);
  });

  it('leaves the next call with its key the same work on all instances', async () => {
    const loop = async (bill: Call) => {
      for (const number of [1, 2]) await tryTwice(() => bill('a', { number })).then(() => sleep(2000));
    };
    const work = () => started.length === 1 && sleep(100).then(() => Promise.reject(new RangeError()));
    await startLoop(loop, { work });
    await startLoop((bill) => sleep(1000).then(() => loop(bill)));
    await pass(20_000);
    expect([started.join(''), await result()]).toEqual(['aaa', undefined]);
  });

  it('is skipped if the error was a refusal, and the holder has done the work', async () => {
    const options = { onBusy: 'throw' } as const;
    const billLater = (bill: Call) => sleep(2000).then(() => bill('a'));
    await startLoop((bill) => bill('a'), { options, work: () => sleep(3000) });
    await startLoop((bill) => billLater(bill).catch(() => billLater(bill)), { options });
    await pass(20_000);
    expect([started, await result()]).toEqual([['a'], undefined]);
  });

  it('can complete its lock itself', async () => {
    const complete = (lock: Lock) => {
      started.push('a');
      return failingAt(1)() || lock.complete();
    };
    const Invoices = jobClass(NAME, [WithLock('a', { oncePerTick: true })], complete, [CurrentLock()]);
    const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], () => tryTwice(() => app.get(Invoices).bill()));
    const { app } = await world.start([Invoices, Tasks]);
    await pass(15_000);
    expect([started.join(''), await result()]).toEqual(['aa', undefined]);
  });

  it('starts after the loss of the lock', async () => {
    const work = (_: string, signal: AbortSignal) =>
      started.length === 1 && sleep(4000).then(() => signal.throwIfAborted());
    await startLoop((bill) => tryTwice(() => bill('a')), { work });
    await pass(10_100);
    await world.operator.forceRelease('a');
    await pass(10_000);
    expect([started.join(''), await result()]).toEqual(['aa', undefined]);
  });

  it('leaves a final error reported if a shutdown interrupts it', async () => {
    const work = () => sleep(started.length === 1 ? 0 : 300).then(() => Promise.reject(new RangeError()));
    const loop = (bill: Call) => tryTwice(() => bill('a'));
    const { stop } = await startLoop(loop, { options: CATCH_UP, work });
    await pass(10_100);
    await stop();
    await startLoop(loop, { options: CATCH_UP });
    await pass(45_000);
    expect([started.join(''), await result()]).toEqual(['aa', 'failed']);
    await retry();
    expect([started.join(''), await result()]).toEqual(['aaa', undefined]);
  });
});

describe('A further call with the same key', () => {
  const billInvoices = async (bill: Call) => {
    for (const number of [1, 2]) await bill('a', { number }).catch(ignore);
  };

  it.each([{}, CATCH_UP])('does not hide the failure of the first one: %j', async (options) => {
    await startLoop(billInvoices, { options, work: failingAt(1) });
    await pass(15_000);
    expect([started.join(''), await result()]).toEqual(['aa', 'failed']);
  });

  it('causes one warning for the method, with the key and both remedies', async () => {
    const loop = async (bill: Call) => {
      for (const tenant of 'aabb') await bill(tenant);
    };
    await startLoop(loop);
    await pass(15_000);
    expect(world.lines).toEqual([expect.stringMatching(/Invoices.bill a second time .* "a".* its own key.*`once`/)]);
  });

  it('does not hide the failure of other work of `once`', async () => {
    const once = (_: string, __: unknown, { number }: { number: number }) => `invoice ${number}`;
    await startLoop(billInvoices, { options: { once, rememberFor: '1d' }, work: failingAt(1) });
    await pass(15_000);
    expect([started.join(''), await result()]).toEqual(['aa', 'failed']);
  });

  it('does not hide that failure by succeeding at its second try', async () => {
    const loop = async (bill: Call) => {
      await bill('a', { number: 1 }).catch(ignore);
      await tryTwice(() => bill('a', { number: 2 }));
    };
    await startLoop(loop, { work: failingAt(1, 2) });
    await pass(15_000);
    expect([started.join(''), await result()]).toEqual(['aaa', 'failed']);
  });

  it('is not repeated by a retry, which completes the key only with the first one', async () => {
    await startLoop(billInvoices, { options: CATCH_UP, work: failingAt(1, 3) });
    await pass(15_000);
    await retry();
    expect([started.length, await result()]).toEqual([3, 'failed']);
    await retry();
    expect([started.length, await result()]).toEqual([4, undefined]);
  });

  it('is other work after a successful second try, also with the same arguments', async () => {
    await startLoop((bill) => tryTwice(() => bill('a')).then(() => bill('a')), { work: failingAt(1) });
    await pass(15_000);
    expect(started.join('')).toBe('aaa');
  });

  it('is other work after a skip, also with the same arguments', async () => {
    await startLoop((bill) => bill('a'), { work: () => sleep(3000) });
    const billLater = (bill: Call) => sleep(2000).then(() => bill('a'));
    await startLoop((bill) => billLater(bill).then(() => billLater(bill)));
    await pass(20_000);
    expect(started).toEqual(['a', 'a']);
  });
});
