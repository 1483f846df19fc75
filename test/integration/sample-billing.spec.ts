import { describe, expect, it, jest } from '@jest/globals';
import { billing } from '../../sample/demo/scenarios/billing.js';
import { BILLING_INTERVAL_MS } from '../../sample/demo/shop-application.js';
import { onTestFinished } from '../support/on-test-finished.js';

const ALL = ['a', 'b', 'c'];

/** Runs the scenario for `seconds`. Each of the runs lists the accounts that it charges. The charges arrive at once. */
async function resultsOf(mode: '--once' | 'Ctrl-C', runs: string[][], seconds: number): Promise<string[]> {
  const startedAt = Date.now();
  let charge!: (request: object) => void;
  const bank = { on: (_: string, handler: typeof charge) => (charge = handler) };
  const context: any = { instances: [], bank, report: { scenario: () => undefined } };
  const checks = billing(context, mode === 'Ctrl-C' ? Promise.resolve() : undefined);
  for (const [index, accounts] of runs.entries()) {
    const time = new Date(startedAt + index * BILLING_INTERVAL_MS).toISOString();
    for (const customer of accounts) charge({ customer, instance: 'shop-1', idempotencyKey: `${customer} ${time}` });
  }
  // Each look at the monotonic clock ends a wait.
  let elapsedMs = 0;
  jest.spyOn(performance, 'now').mockImplementation(() => (elapsedMs += 60_000));
  jest.spyOn(Date, 'now').mockReturnValue(startedAt + seconds * 1000);
  onTestFinished(() => jest.restoreAllMocks());
  return (await checks).filter(({ passed }) => !passed).map(({ result }) => result);
}

describe('The billing check of the sample', () => {
  const laterRuns = Array.from({ length: 15 }, () => ALL);

  it('passes at Ctrl-C while a missed run can still come, and another one is in progress', async () => {
    expect(await resultsOf('Ctrl-C', [ALL, [], ALL, ['a']], 6)).toEqual([]);
  });

  it('fails at Ctrl-C if the runs have stopped', async () => {
    expect(await resultsOf('Ctrl-C', [ALL, ALL], 25)).toEqual(['2 of 3', 'no account charged']);
  });

  describe.each([
    ['is skipped', [], 'no account charged'],
    ['is incomplete', ['a'], 'accounts charged 1, 0, 0 ×, by shop-1'],
    ['charges twice', [...ALL, 'b'], 'accounts charged 1, 2, 1 ×, by shop-1'],
  ])('fails if a run %s', (_, accounts, result) => {
    it('with --once', async () => {
      expect(await resultsOf('--once', [ALL, accounts, ALL], 30)).toEqual([result]);
    });

    it('at Ctrl-C', async () => {
      expect(await resultsOf('Ctrl-C', [ALL, accounts, ...laterRuns], 30)).toEqual(['15 of 16', result]);
    });
  });
});
