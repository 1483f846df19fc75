import { SCENARIOS, type Scenario } from '../scenarios.js';

/** The stories that a command plays. */
export interface Selection {
  /** Default: the working tree. */
  readonly commit?: string | undefined;
  /** A part of the names of the scenarios. */
  readonly scenario: string;
  readonly seeds: readonly number[];
  /** Also prints each story, with all that has happened. */
  readonly trace: boolean;
  /** Without a comparison: prints the fewest steps of each story that break the same rule. */
  readonly shrink?: boolean;
}

const LISTED_SEEDS = 8;

export function selectScenarios({ scenario }: Selection): Scenario[] {
  const scenarios = SCENARIOS.filter(({ name }) => name.includes(scenario));
  if (scenarios.length > 0) return scenarios;
  const names = SCENARIOS.map(({ name }) => `"${name}"`).join(', ');
  throw new Error(`Only stories can be played on a commit. Give --scenario a part of one of these names: ${names}.`);
}

export function countSeeds(seeds: readonly number[]): string {
  if (seeds.length === 0) return '0';
  return `${seeds.length} (seeds ${seeds.slice(0, LISTED_SEEDS).join(', ')}${seeds.length > LISTED_SEEDS ? ', …' : ''})`;
}
