import { describe, expect, it } from '@jest/globals';
import { setUpBilling } from '../billing-job.js';
import { setUpInvoices } from '../invoice-loop.js';
import { DUE, pass, setUpApplications, sleep } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { startLoop, status } = setUpInvoices(world);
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
