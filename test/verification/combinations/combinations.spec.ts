import { expect, it } from '@jest/globals';
import { inPlainNode } from '../../support/processes/plain-node.js';

const call = inPlainNode<typeof import('./check.js')>(new URL('./check.ts', import.meta.url));

it('keeps the invariants for each combination of options and faults, or refuses it', async () => {
  expect(await call('checkScenarios', Number(process.env.SEED ?? 1), Number(process.env.RUNS ?? 1000))).toEqual([
    ...['LOCK_BUSY', 'LOCK_LOST', 'LOCK_OPTIONS', 'LOCK_REENTRY', 'LOCK_SHUTDOWN', 'LOCK_UNAVAILABLE'],
    ...['led', 'own', 're-entered', 'resumed', 'returned', 'skipped', 'transferred'],
  ]);
});
