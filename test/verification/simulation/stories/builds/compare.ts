import type { Trace } from '../../campaign.js';
import type { Scenario } from '../scenarios.js';
import { generateStory } from '../story.js';
import { format, tell } from '../tell.js';
import { findDifferences, KINDS, type Difference } from './differences.js';
import { Player } from './player.js';
import { countSeeds, selectScenarios, type Selection } from './selection.js';

/** Plays the same stories on two builds, and prints each difference and a summary. Returns whether there is none. */
export async function compare(base: string, selection: Selection, print: Trace): Promise<boolean> {
  const scenarios = selectScenarios(selection);
  const players = [new Player(base), new Player(selection.commit)] as const;
  const rows: string[] = [];
  let isSame = true;
  try {
    for (const scenario of scenarios) {
      const found = new Map<number, Difference[]>();
      for (const seed of selection.seeds)
        found.set(seed, await compareStory(players, seed, { ...scenario, ignoresAdvice: true }, selection, print));
      rows.push(
        `${scenario.name}: ${found.size} stories, ${players[0].name} -> ${players[1].name}`,
        ...summarize(found),
      );
      isSame &&= [...found.values()].flat().length === 0;
    }
  } finally {
    for (const player of players) player.close();
  }
  for (const row of rows) print(row);
  return isSame;
}

async function compareStory(
  players: readonly [Player, Player],
  seed: number,
  scenario: Scenario,
  { trace }: Selection,
  print: Trace,
): Promise<Difference[]> {
  const seen = await Promise.all([players[0].play(seed, scenario), players[1].play(seed, scenario)]);
  for (const [index, { name }] of trace ? players.entries() : []) {
    print(`${scenario.name}, seed ${seed}, on ${name}:`);
    for (const line of tell(generateStory(seed, scenario), seen[index]!)) print(`  ${line}`);
  }
  const differences = findDifferences(...seen);
  if (differences.length > 0) print(`${scenario.name}, seed ${seed}:`);
  for (const { kind, time, before, after } of differences) print(`  ${kind}, ${format(time)}: ${before} -> ${after}`);
  return differences;
}

function summarize(found: ReadonlyMap<number, readonly Difference[]>): string[] {
  return KINDS.map((kind) => {
    const seeds = [...found]
      .filter(([, differences]) => differences.some((each) => each.kind === kind))
      .map(([seed]) => seed);
    return `  ${kind}: ${seeds.length === 0 ? 'same' : `different in ${countSeeds(seeds)}`}`;
  });
}
