import { describe, expect, it } from '@jest/globals';
import { setUpInvoices, type Call } from '../invoice-loop.js';
import { pass, setUpApplications, sleep } from '../../../support/locks/job-application.js';
import { DAY } from '../record-fixtures.js';

const world = setUpApplications();
const { started, startLoop } = setUpInvoices(world);
const attempts = (count: number) => ({ catchUp: { within: '3d', attempts: count } }) as const;
const billOne = (bill: Call) => bill('a');
const hang = () => sleep(DAY);

async function billEachWithPause(bill: Call, tenants: string) {
  for (const tenant of tenants) await bill(tenant).catch(() => sleep(10));
}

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

  it('gives the attempt back for a call that throws in it, although the loop catches the error', async () => {
    const options = attempts(1);
    const work = () => sleep(500).then(() => Promise.reject(new RangeError()));
    const { stop } = await startLoop((bill) => billEachWithPause(bill, 'a'), { options, work });
    await pass(10_100);
    await stop();
    await startLoop(billOne, { options });
    await pass(45_000);
    expect(started).toEqual(['a', 'a']);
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

it('A call does not start if it gets its key after a shutdown has given up its loop', async () => {
  class Database {
    onModuleDestroy = () => sleep(2500);
  }
  const work = (tenant: string) => tenant === 'a' && sleep(800);
  const { app } = await startLoop((bill) => billEachWithPause(bill, 'ab'), { work, options: { wait: 5 } }, Database);
  void world.operator.withLock('b', {}, () => sleep(11_400));
  await pass(10_100);
  await Promise.all([app.close(), pass(10_000)]);
  expect(started).toEqual(['a']);
});
