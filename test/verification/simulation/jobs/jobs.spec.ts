import { describe, expect, it } from '@jest/globals';
import { MUTATIONS, SCENARIOS } from './scenarios.js';
import { simulate } from './simulation.js';

describe('Simulation of jobs, with crashes, deployments, outages and clocks apart', () => {
  it.each(SCENARIOS)('violates no invariant: $name', async (scenario) => {
    const { violations, grants } = await simulate(1, scenario);
    expect(violations).toEqual([]);
    expect(grants).toBeGreaterThan(2 * 365);
  });

  it.each(MUTATIONS)('detects the mutation: $name', async (scenario) => {
    expect((await simulate(1, scenario)).violations).not.toEqual([]);
  });
});
