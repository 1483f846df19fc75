import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, LockOptionsError, LockShutdownError, WithLock } from 'nestjs-fenced-lock';
import { KEY, setUpBilling } from './billing-job.js';
import { NAME, setUpInvoices, type Call } from './invoice-loop.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from './job-application.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const billing = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;
const { fail } = billing;
const result = async () => (await status()).incomplete?.result;

function RetryAtOnce(_: object, __: string, descriptor: PropertyDescriptor) {
  descriptor.value = new Proxy(descriptor.value, {
    apply: (...call) => (Reflect.apply(...call) as Promise<void>).catch(() => Reflect.apply(...call)),
  });
}

async function billEach(bill: Call, tenants: string) {
  for (const tenant of tenants) await bill(tenant).catch(() => sleep(10));
}

describe('A retry of a loop', () => {
  it('makes a call that fails for the first time on only one instance', async () => {
    let tenants = 'a';
    const settings = { options: CATCH_UP, work: fail };
    let loops = 0;
    // Each instance waits for the other one, and the second makes its calls later.
    const loop = async (bill: Call) => {
      const isSecond = ++loops % 2 === 0;
      while (loops % 2 === 1) await sleep(100);
      await sleep(isSecond ? 1000 : 0);
      await billEach(bill, tenants);
    };
    const instances = [await startLoop(loop, settings), await startLoop(loop, settings)];
    await pass(25_000);
    tenants = 'ab';
    await world.operator.retryJob(NAME);
    for (const { store } of instances) store.fail('appendToLog', 'hang');
    await billing.passUntil(() => loops === 4);
    for (const { store } of instances) store.heal();
    await pass(15_000);
    expect(started.join('')).toBe('aab');
  });

  it('ends the report of many failures beside a success', async () => {
    const work = (tenant: string) => tenant !== 'a' && started.length <= 9 && fail();
    await startLoop((bill) => billEach(bill, 'abcdefghi'), { options: CATCH_UP, work });
    await pass(15_000);
    await world.operator.retryJob(NAME);
    await pass(15_000);
    expect([started.slice(9).join(''), await result()]).toEqual(['bcdefghi', undefined]);
  });
});

it('`catchUp` repeats a loop although an operator has resolved an earlier time', async () => {
  const options = { catchUp: { within: '3d', retryErrors: () => started.length > 1 } } as const;
  const work = () => started.length <= 2 && fail();
  await startLoop((bill) => billEach(bill, 'a'), { options, work, schedule: '0,20 0 3 1 * *' });
  await pass(15_000);
  await world.operator.resolveJob(NAME);
  await pass(30_000);
  expect([started.join(''), await result()]).toEqual(['aaa', undefined]);
});

it('A loop that `catchUp` repeats for one method leaves out another one whose run is resolved', async () => {
  const options = { catchUp: { within: '3d', retryErrors: true } } as const;
  const loop = (bill: Call, mail: Call) => mail('a').then(() => bill('a').then(() => mail('b')));
  await startLoop(loop, { options, mailOptions: CATCH_UP, work: () => started.length === 2 && fail() });
  await pass(11_000);
  await world.operator.resolveJob('Letters.mail');
  await pass(15_000);
  expect(started).toEqual(['mail a', 'a', 'a']);
});

it('A call does not start if it gets its key after a shutdown has given up its loop', async () => {
  class Database {
    onModuleDestroy = () => sleep(2500);
  }
  const work = (tenant: string) => tenant === 'a' && sleep(800);
  const { app } = await startLoop((bill) => billEach(bill, 'ab'), { work, options: { wait: 5 } }, Database);
  void world.operator.withLock('b', {}, () => sleep(11_400));
  await pass(10_100);
  await Promise.all([app.close(), pass(10_000)]);
  expect(started).toEqual(['a']);
});

describe('A run of a method', () => {
  it('can be tried again by a decorator during a shutdown', async () => {
    const work = () => billing.starts.length === 1 && sleep(200).then(fail);
    const Billing = jobClass('Billing.bill', [Cron(MONTHLY, UTC), RetryAtOnce, WithLock(KEY)], () => {
      billing.starts.push(DUE);
      return work();
    });
    const { stop } = await world.start(Billing);
    await pass(10_100);
    await stop();
    expect(billing.starts).toEqual([DUE, DUE]);
  });

  it('rejects with the value that the method has thrown, also `undefined`', async () => {
    await billing.start({}, jest.fn<() => Promise<void>>().mockRejectedValueOnce(undefined), billing.Retry);
    await pass(11_000);
    expect(billing.errors).toEqual([undefined]);
  });

  it('rejects at once with an error that is no outage', async () => {
    const Billing = jobClass('Billing.bill', [Cron(MONTHLY, UTC), billing.Retry, WithLock(() => ['a', 'b'])], fail);
    const { store } = await world.start(Billing);
    Object.assign(store, { raiseFence: undefined, raise: undefined });
    await pass(10_100);
    expect(billing.errors).toEqual([expect.any(LockOptionsError)]);
  });

  it('rejects at once if the application has shut down the manager', async () => {
    const { app } = await billing.start({ onBusy: 'throw' }, undefined, billing.Retry);
    await Promise.all([app.get(LockManager).shutdown(), pass(100)]);
    await pass(10_100);
    expect(billing.errors).toEqual([expect.any(LockShutdownError)]);
  });

  it('starts later if it has lost its lock while it read its record', async () => {
    const { store } = await billing.start();
    await pass(9900);
    store.fail('readLogs', 'late');
    await pass(200);
    await world.operator.forceRelease(KEY);
    await pass(2500);
    store.heal();
    await pass(10_000);
    expect([billing.starts, await billing.incomplete()]).toEqual([[DUE], undefined]);
  });
});
