import { expect, it } from '@jest/globals';
import fc from 'fast-check';
import { Model } from './model.js';
import { scenarios } from './scenario.js';

it('keeps the invariants for each combination of options and faults, or refuses it', async () => {
  const outcomes = new Set<string>();
  await fc.assert(
    fc.asyncProperty(scenarios, async (scenario) => {
      const model = new Model();
      await model.run(scenario);
      for (const outcome of model.outcomes) outcomes.add(outcome);
      expect([...model.violations]).toEqual([]);
    }),
    { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.RUNS ?? 1000) },
  );
  expect([...outcomes].sort()).toEqual([
    ...['LOCK_BUSY', 'LOCK_LOST', 'LOCK_OPTIONS', 'LOCK_REENTRY', 'LOCK_SHUTDOWN', 'LOCK_UNAVAILABLE'],
    ...['led', 'own', 're-entered', 'resumed', 'returned', 'skipped', 'transferred'],
  ]);
}, 300_000);
