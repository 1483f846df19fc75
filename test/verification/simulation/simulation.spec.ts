import { describe, expect, it } from '@jest/globals';
import { campaign, explainFailure, type RunResult, type Simulate } from './campaign.js';
import * as failover from './failover/scenarios.js';
import { simulate as simulateFailover, type FailoverRunResult } from './failover/simulation.js';
import * as manager from './manager/scenarios.js';
import { simulate as simulateManager } from './manager/simulation.js';
import * as tokens from './tokens/scenarios.js';
import { simulate as simulateTokens } from './tokens/simulation.js';

interface Scenario {
  readonly name: string;
  readonly runs: number;
}

interface Campaign<S extends Scenario, R extends RunResult> {
  readonly simulate: (seed: number, scenario: S, ...trace: [Parameters<Simulate>[1]?]) => Promise<R>;
  readonly scenarios: { readonly SCENARIOS: readonly S[]; readonly MUTATIONS: readonly S[] };
  /** Runs without grants can't violate anything, so each campaign needs at least this many grants for each run. */
  readonly minGrantsPerRun: number;
  readonly mutationTags: string[];
  readonly checkCoverage?: (runs: readonly R[]) => void;
}

function testCampaign<S extends Scenario, R extends RunResult>(campaignToTest: Campaign<S, R>): void {
  const { simulate, scenarios, minGrantsPerRun, mutationTags, checkCoverage } = campaignToTest;
  const bind =
    (scenario: S): Simulate<R> =>
    (seed, trace) =>
      simulate(seed, scenario, trace);

  async function expectNoViolations(scenario: S, firstSeed: number, count: number): Promise<void> {
    const result = await campaign(bind(scenario), firstSeed, count);
    expect(await explainFailure(scenario.name, bind(scenario), result)).toBe('');
    expect(result.grants).toBeGreaterThan(minGrantsPerRun * count);
    checkCoverage?.(result.runs);
  }

  it.each(scenarios.SCENARIOS)('violates no invariant: $name', (scenario) =>
    expectNoViolations(scenario, 1, Math.ceil(scenario.runs / 4)),
  );

  it.each(scenarios.SCENARIOS)('violates no invariant in many runs: $name', (scenario) =>
    expectNoViolations(scenario, 100_001, scenario.runs),
  );

  it.each(scenarios.MUTATIONS.filter(({ runs }) => runs > 0))('detects the mutation: $name', async (scenario) => {
    const { failed } = await campaign(bind(scenario), 1, scenario.runs, 1);
    expect(failed.length).toBeGreaterThan(0);
  });
}

describe('Simulation of stores and nodes, with faults of networks, nodes and clocks', () => {
  testCampaign({ simulate: simulateTokens, scenarios: tokens, minGrantsPerRun: 1, mutationTags: [] });

  it('repeats a run exactly for the same seed', async () => {
    const [mutation] = tokens.MUTATIONS;
    const simulate: Simulate = (seed) => simulateTokens(seed, mutation!);
    const first = await campaign(simulate, 1, 50);
    expect(await campaign(simulate, 1, 50)).toEqual(first);
    const [{ seed } = { seed: 0 }] = first.failed;
    expect((await campaign(simulate, seed, 1)).failed).toEqual(first.failed.slice(0, 1));
  });
});

describe('Simulation of lock managers on Redlock, with process pauses, suspended machines, outages, data loss and clock skew', () => {
  testCampaign({ simulate: simulateManager, scenarios: manager, minGrantsPerRun: 3, mutationTags: [] });

  it('repeats every event of a run for the same seed', async () => {
    const [scenario] = manager.SCENARIOS;
    const trace = async (): Promise<string[]> => {
      const lines: string[] = [];
      await simulateManager(7, scenario!, (line) => lines.push(line));
      return lines;
    };
    const first = await trace();
    expect(first.length).toBeGreaterThan(5);
    expect(await trace()).toEqual(first);
  });
});

describe('Simulation of the failover between Redis and Postgres, with process pauses, outages, late messages and clock skew', () => {
  testCampaign({
    simulate: simulateFailover,
    scenarios: failover,
    minGrantsPerRun: 10,
    mutationTags: ['slow'],
    checkCoverage: (runs: readonly FailoverRunResult[]) => {
      expect(runs.filter(({ movedLocks }) => movedLocks > 0).length).toBeGreaterThanOrEqual(runs.length / 20);
      expect(runs.filter(({ returns }) => returns > 0).length).toBeGreaterThanOrEqual(runs.length / 20);
    },
  });
});
