import type { Trace } from '../../campaign.js';
import { findKnownLimit } from '../known-limits.js';
import { judge, listViolations, type Verdict } from '../rules.js';
import type { Scenario } from '../scenarios.js';
import { generateStory } from '../story.js';
import { tell } from '../tell.js';
import { Player } from './player.js';
import { countSeeds, selectScenarios, type Selection } from './selection.js';

const GROUPS: Record<keyof Verdict, string> = {
  repeats: 'advice repeats a time whose completion was stored',
  losses: 'a time is lost in silence',
  wrongStarts: 'other wrong starts',
  wrongReports: 'late or false reports',
};

/** Plays stories on one build, and prints the rules that they break, and a summary. Returns whether each violation is a known limit. */
export async function judgeBuild(selection: Selection, print: Trace): Promise<boolean> {
  const scenarios = selectScenarios(selection);
  const player = new Player(selection.commit);
  const rows: string[] = [];
  let hasPassed = true;
  try {
    for (const whole of scenarios) {
      const verdicts = new Map<number, Verdict>();
      for (const seed of selection.seeds) {
        const scenario = selection.shrink ? await shrink(player, seed, whole) : whole;
        const seen = await player.play(seed, scenario);
        const verdict = judge(seen);
        verdicts.set(seed, verdict);
        if (selection.trace || selection.shrink)
          for (const line of tell(generateStory(seed, scenario), seen)) print(line);
        for (const finding of Object.values(verdict).flat()) {
          const limit = findKnownLimit(finding, seen);
          print(`${scenario.name}, seed ${seed}: ${finding}${limit ? ` (known limit: ${limit.name})` : ''}`);
        }
        hasPassed &&= listViolations(verdict).every((finding) => findKnownLimit(finding, seen));
      }
      rows.push(`${whole.name}: ${verdicts.size} stories on ${player.name}`, ...summarize(verdicts));
    }
  } finally {
    player.close();
  }
  for (const row of rows) print(row);
  return hasPassed;
}

/** Leaves out each step without which the story still breaks its first rule. */
async function shrink(player: Player, seed: number, whole: Scenario): Promise<Scenario> {
  const findRules = async (scenario: Scenario): Promise<string[]> =>
    Object.values(judge(await player.play(seed, scenario)))
      .flat()
      .map(ruleOf);
  const [rule] = await findRules(whole);
  if (rule === undefined) return whole;
  let shortest = whole;
  for (const index of [...generateStory(seed, whole).steps.keys()].reverse()) {
    const shorter = { ...shortest, omittedSteps: [...(shortest.omittedSteps ?? []), index] };
    if ((await findRules(shorter)).includes(rule)) shortest = shorter;
  }
  return shortest;
}

function ruleOf(finding: string): string {
  return finding.slice(0, finding.lastIndexOf(': '));
}

function summarize(verdicts: ReadonlyMap<number, Verdict>): string[] {
  return Object.entries(GROUPS).flatMap(([group, title]) => {
    const broken = [...verdicts].map(([seed, verdict]) => ({
      seed,
      rules: verdict[group as keyof Verdict].map(ruleOf),
    }));
    const count = (rule?: string): string =>
      countSeeds(
        broken.filter(({ rules }) => (rule ? rules.includes(rule) : rules.length > 0)).map(({ seed }) => seed),
      );
    const allRules = new Set(broken.flatMap(({ rules }) => rules));
    return [`  ${title}: ${count()}`, ...[...allRules].map((rule) => `    ${rule}: ${count(rule)}`)];
  });
}
