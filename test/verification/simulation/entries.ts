/*
 * The invariants of the simulations. All but the campaign `tokens` run the real lock manager.
 *
 * - Two leases of a key are never valid at the same time, as their holders calculate them, if the speeds of the clocks
 *   differ by at most 1 %. A paused process still relies on its lock.
 * - A confirmed `minHold` counts as a lease in the campaigns `tokens`, `failover` and `restarts`.
 * - A roll call undoes no forced release that the holder has heard of. Among healthy instances, it keeps each lock.
 * - A key has at most as many holders as slots, also while instances use different numbers.
 * - An exclusive holder has no other holder beside it.
 * - `onLeadershipLost` runs for each leadership, and has ended before the next leader starts, unless the lock was lost.
 * - A lease never becomes valid again after another attempt got the key.
 * - Tokens rise, whatever the clocks show. Only after data loss do they depend on wall clocks.
 * - The signal aborts at the end of the lease, or a few ms later. After a suspension or a change of the wall clock, it
 *   aborts within a second.
 * - Work with `once` is not granted again after its completion was confirmed, while a majority of the nodes has its mark.
 *   Failed work does not count as done.
 * - At most one process resumes a ticket, and none after the key was granted to another attempt.
 * - Each scheduled time, and each tenant of a loop, is completed or reported. A run that is marked as done does not start
 *   again, `catchUp` keeps to its attempts, and each start that a warning promises comes or is withdrawn.
 *   `stories/rules.ts` has all rules for jobs.
 * - Every call ends within its limit. Pauses of the process don't count.
 * - No timer, no listener, and no key beyond its ttl is left. Nothing renews a lock after its release.
 *
 * The guarantees exclude two combinations of faults, so no run contains them: a suspended machine whose wall clock is set
 * back, and changes of wall clocks together with data loss.
 *
 * No known seed needs the rule that locks migrate only in their own epoch, so a test on a real PostgreSQL checks it.
 */
// This must come before the first import of the package.
import './stories/global-clock.js';
import type { Mutated, RunResult, Simulate } from './campaign.js';
import * as failover from './failover/scenarios.js';
import { simulate as simulateFailover } from './failover/simulation.js';
import * as manager from './manager/scenarios.js';
import { simulate as simulateManager } from './manager/simulation.js';
import * as restarts from './restarts/scenarios.js';
import { simulate as simulateRestarts } from './restarts/simulation.js';
import * as stories from './stories/scenarios.js';
import { simulate as simulateStory } from './stories/simulation.js';
import * as tokens from './tokens/scenarios.js';
import { simulate as simulateTokens } from './tokens/simulation.js';

export interface Entry {
  readonly campaign: string;
  readonly scenario: string;
  readonly isMutation: boolean;
  /** The number of seeds in the tests. 0 for a mutation that needs too many. */
  readonly runs: number | undefined;
  readonly simulate: Simulate;
  /** For a mutation: returns all findings of a seed without it. */
  readonly control?: (seed: number) => Promise<string[]>;
}

interface Scenarios<S> {
  readonly SCENARIOS: readonly S[];
  readonly MUTATIONS: readonly Mutated<S>[];
  readonly withoutMutation: (mutation: S) => S;
}

function entries<S extends { readonly name: string; readonly runs?: number }>(
  name: string,
  simulate: (seed: number, scenario: S, ...trace: [Parameters<Simulate>[1]]) => ReturnType<Simulate>,
  { SCENARIOS, MUTATIONS, withoutMutation }: Scenarios<S>,
): Entry[] {
  const toEntry = (scenario: S): Entry => ({
    campaign: name,
    scenario: scenario.name,
    isMutation: false,
    runs: scenario.runs,
    simulate: (seed, trace) => simulate(seed, scenario, trace),
  });
  const toMutationEntry = (mutation: Mutated<S>): Entry => ({
    ...toEntry(mutation),
    isMutation: true,
    simulate: async (seed, trace) => {
      const result = await simulate(seed, mutation, trace);
      return { ...result, violations: findingsOf(result).filter((finding) => finding.includes(mutation.breaks)) };
    },
    control: async (seed) => findingsOf(await simulate(seed, withoutMutation(mutation), undefined)),
  });
  return [...SCENARIOS.map(toEntry), ...MUTATIONS.map(toMutationEntry)];
}

function findingsOf({ violations, wrongReports = [] }: RunResult): string[] {
  return [...violations, ...wrongReports];
}

/** All scenarios and mutations. */
export const ENTRIES: readonly Entry[] = [
  ...entries('tokens', simulateTokens, tokens),
  ...entries('manager', simulateManager, manager),
  ...entries('failover', simulateFailover, failover),
  ...entries('restarts', simulateRestarts, restarts),
  ...entries('stories', simulateStory, stories),
];
