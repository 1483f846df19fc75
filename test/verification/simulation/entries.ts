import type { Simulate } from './campaign.js';
import * as failover from './failover/scenarios.js';
import { simulate as simulateFailover } from './failover/simulation.js';
import * as jobs from './jobs/scenarios.js';
import { simulate as simulateJobs } from './jobs/simulation.js';
import * as manager from './manager/scenarios.js';
import { simulate as simulateManager } from './manager/simulation.js';
import * as tokens from './tokens/scenarios.js';
import { simulate as simulateTokens } from './tokens/simulation.js';

export interface Entry {
  readonly campaign: string;
  readonly scenario: string;
  readonly isMutation: boolean;
  /** The number of seeds in the tests. 0 for a mutation that needs too many. */
  readonly runs: number | undefined;
  readonly simulate: Simulate;
}

function entries<S extends { readonly name: string; readonly runs?: number }>(
  name: string,
  simulate: (seed: number, scenario: S, ...trace: [Parameters<Simulate>[1]]) => ReturnType<Simulate>,
  { SCENARIOS, MUTATIONS }: { readonly SCENARIOS: readonly S[]; readonly MUTATIONS: readonly S[] },
): Entry[] {
  return [...SCENARIOS, ...MUTATIONS].map((scenario) => ({
    campaign: name,
    scenario: scenario.name,
    isMutation: MUTATIONS.includes(scenario),
    runs: scenario.runs,
    simulate: (seed, trace) => simulate(seed, scenario, trace),
  }));
}

/** All scenarios and mutations. */
export const ENTRIES: readonly Entry[] = [
  ...entries('tokens', simulateTokens, tokens),
  ...entries('manager', simulateManager, manager),
  ...entries('failover', simulateFailover, failover),
  ...entries('jobs', simulateJobs, jobs),
];
