import { describe, expect, it, jest } from '@jest/globals';
import { BillingLedger } from '../../sample/demo/billing-ledger.js';
import { Recording } from '../../sample/demo/recording.js';
import { billing } from '../../sample/demo/scenarios/billing.js';
import { interruptedBilling } from '../../sample/demo/scenarios/interrupted-billing.js';
import { BILLING_INTERVAL_MS } from '../../sample/demo/shop-application.js';
import { onTestFinished } from '../support/on-test-finished.js';

const ALL = ['a', 'b', 'c'];

/** Returns the failed checks. Each of the runs lists the accounts that it charges. The charges arrive at once. */
async function resultsOf(runs: string[][]): Promise<string[]> {
  const startedAt = Date.now();
  let charge!: (request: object) => void;
  const bank = { on: (_: string, handler: typeof charge) => (charge = handler) };
  const context: any = { instances: [], bank, report: { scenario: () => undefined } };
  const checks = billing(context);
  for (const [index, accounts] of runs.entries()) {
    const time = new Date(startedAt + index * BILLING_INTERVAL_MS).toISOString();
    for (const customer of accounts) charge({ customer, instance: 'shop-1', idempotencyKey: `${customer} ${time}` });
  }
  // Each look at the monotonic clock ends a wait.
  let elapsedMs = 0;
  jest.spyOn(performance, 'now').mockImplementation(() => (elapsedMs += 60_000));
  onTestFinished(() => jest.restoreAllMocks());
  return (await checks).filter(({ passed }) => !passed).map(({ result }) => result);
}

describe('The bank of the sample', () => {
  const fee = (customer: string, time: number) => ({
    instance: 'shop-1',
    customer,
    amount: 10,
    idempotencyKey: `${customer} ${new Date(time).toISOString()}`,
  });

  it('takes the fee from a card once for each run', () => {
    const ledger = new BillingLedger();
    for (const time of [0, 0, 1]) ledger.add(fee('a', time));

    expect([ledger.chargedFor(0), ledger.chargedFor(1)]).toEqual([['a'], ['a']]);
  });

  it('keeps a declined fee unpaid until the retry of its own run, however late that comes', () => {
    const ledger = new BillingLedger();
    ledger.add(fee('a', 0));
    ledger.addDeclined(fee('b', 0));
    ledger.addDeclined(fee('b', 0));
    for (let time = 1; time <= 1000; time++) ledger.add(fee('b', time));

    expect([ledger.unpaidFeesOf('a'), ledger.unpaidFeesOf('b')]).toEqual([0, 10]);
    expect([ledger.chargedFor(0), ledger.chargedFor(1)]).toEqual([['a'], []]);

    for (const account of ALL) ledger.add(fee(account, 0));

    expect(ledger.unpaidFeesOf('b')).toBe(0);
    expect(ledger.chargedFor(0)).toEqual(ALL);
  });
});

describe('The deploy of the sample', () => {
  it('lets another instance take over, even if the replacement would be faster', async () => {
    const ledger = new BillingLedger();
    let onCharge!: (request: object) => Promise<void>;
    const request = (instance: string, customer: string) => ({
      instance,
      customer,
      idempotencyKey: `${customer} 2030-01`,
    });
    const completeRun = (instance: string): void => {
      if (ledger.chargedFor(Date.parse('2030-01')).length === ALL.length) return;
      for (const account of ALL) ledger.add(request(instance, account));
    };
    const replaced = {
      name: 'shop-1',
      url: '',
      close: async () => void setImmediate(completeRun, 'shop-2'),
      start: async () => completeRun('shop-1'),
    };
    jest.spyOn(globalThis, 'fetch').mockResolvedValue(new Response());
    onTestFinished(() => jest.restoreAllMocks());
    const bank = { ledger, on: (_: string, handler: typeof onCharge) => (onCharge = handler) };
    const context: any = { instances: [replaced], bank, report: new Recording('', interruptedBilling) };

    const checks = interruptedBilling(context);
    ledger.add(request('shop-1', 'a'));
    void onCharge(request('shop-1', 'b'));

    expect(await checks).toMatchObject([{ result: 'charged a, b, c, begun by shop-1, ended by shop-2', passed: true }]);
  });
});

describe('The billing check of the sample', () => {
  it.each([
    ['is skipped', [], 'no account charged'],
    ['is incomplete', ['a'], 'accounts charged 1, 0, 0 ×, by shop-1'],
    ['charges twice', [...ALL, 'b'], 'accounts charged 1, 2, 1 ×, by shop-1'],
  ])('fails if a run %s', async (_, accounts, result) => {
    expect(await resultsOf([ALL, accounts, ALL])).toEqual([result]);
  });
});
