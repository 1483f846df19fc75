import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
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
    await startLoop((bill) => billEach(bill, tenants).then(() => sleep(10_000)), settings);
    await startLoop((bill) => sleep(1000).then(() => billEach(bill, tenants)), settings);
    await pass(25_000);
    tenants = 'ab';
    await world.operator.retryJob(NAME);
    await pass(30_000);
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

it('A call does not start if it gets its key after a shutdown has given up its loop', async () => {
  class Database {
    onModuleDestroy = () => sleep(2500);
  }
  const work = (tenant: string) => tenant === 'a' && sleep(200);
  const { app, store } = await startLoop((bill) => billEach(bill, 'ab'), { work }, Database);
  await pass(10_100);
  store.fail('acquire', 'late', 1);
  setTimeout(() => store.heal(), 1500);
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
    await billing.start({}, () => billing.starts.length === 1 && Promise.reject(undefined), billing.Retry);
    await pass(11_000);
    expect(billing.errors).toEqual([undefined]);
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
