import type { Trace } from '../../campaign.js';
import type { Observations } from '../observations.js';
import type { Scenario } from '../scenarios.js';
import { generateStory, START } from '../story.js';
import { format, tell } from '../tell.js';
import { findDifferences, KINDS, type Difference } from './differences.js';
import { Player, StoryTimeoutError } from './player.js';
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
  const [first, second] = await Promise.all(players.map((player) => playWithinLimit(player, seed, scenario)));
  for (const [index, seen] of trace ? [first, second].entries() : []) {
    print(`${scenario.name}, seed ${seed}, on ${players[index]!.name}:`);
    for (const line of seen ? tell(generateStory(seed, scenario), seen) : []) print(`  ${line}`);
  }
  const differences: Difference[] =
    first && second
      ? findDifferences(first, second)
      : [{ kind: 'end of the story', time: START, before: describeEnd(first), after: describeEnd(second) }];
  if (differences.length > 0) print(`${scenario.name}, seed ${seed}:`);
  for (const { kind, time, before, after } of differences) print(`  ${kind}, ${format(time)}: ${before} -> ${after}`);
  return differences;
}

/** Returns undefined for a story that takes too long, so that the comparison goes on with the next one. */
async function playWithinLimit(player: Player, seed: number, scenario: Scenario): Promise<Observations | undefined> {
  try {
    return await player.play(seed, scenario);
  } catch (error) {
    if (error instanceof StoryTimeoutError) return undefined;
    throw error;
  }
}

function describeEnd(seen: Observations | undefined): string {
  return seen ? 'ends' : 'does not end in time';
}

function summarize(found: ReadonlyMap<number, readonly Difference[]>): string[] {
  return KINDS.map((kind) => {
    const seeds = [...found]
      .filter(([, differences]) => differences.some((each) => each.kind === kind))
      .map(([seed]) => seed);
    return `  ${kind}: ${seeds.length === 0 ? 'same' : `different in ${countSeeds(seeds)}`}`;
  });
}
