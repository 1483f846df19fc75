import { describe, expect, it } from '@jest/globals';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import type { RunResult } from './campaign.js';
import * as failover from './failover/scenarios.js';
import type { FailoverRunResult } from './failover/simulation.js';
import * as manager from './manager/scenarios.js';
import * as restarts from './restarts/scenarios.js';
import type { RestartsRunResult } from './restarts/simulation.js';
import * as tokens from './tokens/scenarios.js';

const call = inPlainNode<typeof import('./run-scenario.js')>(new URL('./run-scenario.ts', import.meta.url));

/** `npm run simulate` runs many more seeds. */
const MOST_QUICK_RUNS = 5;
/** Only a fifth of the seeds of this scenario move a lock, so five seeds often miss that. */
const MORE_QUICK_RUNS: Partial<Record<string, number>> = { 'failover with reboots': 20 };
/** A mutation that needs more seeds is only tried in a thorough run. */
const MOST_QUICK_MUTATION_RUNS = 100;

interface Scenario {
  readonly name: string;
  readonly runs: number;
  readonly minGrantsPerRun?: number;
}

interface Campaign {
  readonly scenarios: Record<'SCENARIOS' | 'MUTATIONS', readonly Scenario[]>;
  /** Runs without grants can't violate anything, so each campaign needs at least this many grants for each run. */
  readonly minGrantsPerRun: number;
  checkCoverage?(runs: readonly RunResult[], scenario: string): void;
}

function testCampaign({ scenarios, minGrantsPerRun, checkCoverage }: Campaign): void {
  it.each(scenarios.SCENARIOS)('violates no invariant: $name', async (scenario) => {
    const { name, runs: allRuns } = scenario;
    const runs = IS_THOROUGH ? allRuns : Math.min(allRuns, MORE_QUICK_RUNS[name] ?? MOST_QUICK_RUNS);
    const result = await call('run', name, 100_001, runs);
    expect(await call('explain', name, result)).toBe('');
    expect(result.grants).toBeGreaterThan((scenario.minGrantsPerRun ?? minGrantsPerRun) * runs);
    checkCoverage?.(result.runs, name);
  });

  const mutations = scenarios.MUTATIONS.filter(
    ({ runs }) => runs > 0 && (IS_THOROUGH || runs <= MOST_QUICK_MUTATION_RUNS),
  );
  it.each(mutations)('detects the mutation: $name', async ({ name, runs }) => {
    const { failed } = await call('run', name, 1, runs, 1);
    expect(failed).not.toEqual([]);
    expect(await call('control', name, failed[0]!.seed)).toEqual([]);
  });
}

describe('Simulation of stores and nodes, with faults of networks, nodes and clocks', () => {
  testCampaign({ scenarios: tokens, minGrantsPerRun: 1 });

  it('repeats a run exactly for the same seed', async () => {
    const [mutation] = tokens.MUTATIONS;
    const first = await call('run', mutation!.name, 1, 50);
    expect(await call('run', mutation!.name, 1, 50)).toEqual(first);
    const [{ seed } = { seed: 0 }] = first.failed;
    expect((await call('run', mutation!.name, seed, 1)).failed).toEqual(first.failed.slice(0, 1));
  });
});

describe('Simulation of lock managers on Redlock, with process pauses, suspended machines, outages, data loss and clock skew', () => {
  testCampaign({ scenarios: manager, minGrantsPerRun: 3 });

  it('repeats every event of a run for the same seed', async () => {
    const [scenario] = manager.SCENARIOS;
    const trace = () => call('trace', scenario!.name, 7);
    const first = await trace();
    expect(first.length).toBeGreaterThan(5);
    expect(await trace()).toEqual(first);
  });
});

describe('Simulation of the roll call, with restarts, snapshots, and instances that join, freeze and leave', () => {
  testCampaign({
    scenarios: restarts,
    minGrantsPerRun: 4,
    checkCoverage: (runs: readonly RestartsRunResult[], scenario) => {
      // After a reboot of everything, no holder is left.
      expect(runs.some(({ reclaims }) => reclaims > 0)).toBe(!scenario.includes('together with Redis'));
      if (scenario.includes('healthy')) expect(runs.some(({ earlyEnds }) => earlyEnds > 0)).toBe(true);
    },
  });
});

describe('Simulation of the failover between Redis and Postgres, with process pauses, outages, late messages and clock skew', () => {
  testCampaign({
    scenarios: failover,
    minGrantsPerRun: 4,
    checkCoverage: (runs: readonly FailoverRunResult[], scenario) => {
      if (scenario.startsWith('no failover')) return;
      expect(runs.filter(({ movedLocks }) => movedLocks > 0).length).toBeGreaterThanOrEqual(runs.length / 20);
      expect(runs.filter(({ returns }) => returns > 0).length).toBeGreaterThanOrEqual(runs.length / 20);
    },
  });
});
