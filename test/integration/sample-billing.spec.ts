import { describe, expect, it, jest } from '@jest/globals';
import { BillingLedger } from '../../sample/demo/billing-ledger.js';
import { billing } from '../../sample/demo/scenarios/billing.js';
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
  it('takes the fee from a card once for each run', () => {
    const ledger = new BillingLedger();
    for (const month of ['2030-01', '2030-01', '2030-02'])
      ledger.add({ instance: 'shop-1', customer: 'a', amount: 10, idempotencyKey: `a ${month}` });

    expect([ledger.cardBalanceOf('a'), ledger.cardBalanceOf('b')]).toEqual([-20, 0]);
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
