import { describe, expect, it } from '@jest/globals';
import { inPlainNode } from '../../../support/plain-node.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import { MUTATIONS, OPEN_RUN_MUTATIONS, OPEN_RUN_SCENARIOS, SCENARIOS } from './scenarios.js';

const call = inPlainNode<typeof import('../run-scenario.js')>(new URL('../run-scenario.ts', import.meta.url));

/** The scenarios with loops have the daily jobs too, but not for a whole year. */
const isSelected = ({ hasLoops }: { hasLoops?: true }) => IS_THOROUGH || hasLoops;

describe('Simulation of jobs, with crashes, deployments, outages and clocks apart', () => {
  it.each(SCENARIOS.filter(isSelected))('violates no invariant: $name', async (scenario) => {
    const { failed, grants } = await call('run', scenario.name, 1, 1);
    expect(failed).toEqual([]);
    expect(grants).toBeGreaterThan(1.5 * (scenario.hasLoops ? 60 : 365));
  });

  it.each(MUTATIONS.filter(isSelected))('detects the mutation: $name', async (scenario) => {
    expect((await call('run', scenario.name, 1, 1)).failed).not.toEqual([]);
  });
});

describe('Simulation of jobs that keeps its own list of open runs, with an operator who retries and resolves', () => {
  it.each(OPEN_RUN_SCENARIOS)('agrees with the reports: $name', async ({ name, episodes }) => {
    const { failed, grants } = await call('run', name, 1, IS_THOROUGH ? 5 : 1);
    expect(failed).toEqual([]);
    expect(grants).toBeGreaterThan(3 * episodes);
  });

  it.each(OPEN_RUN_MUTATIONS)('detects the mutation: $name', async ({ name }) => {
    expect((await call('run', name, 1, 2, 1)).failed).not.toEqual([]);
  });
});
