import type { Trace } from '../../campaign.js';
import { judge, type Verdict } from '../rules.js';
import { generateStory } from '../story.js';
import { tell } from '../tell.js';
import { Player } from './player.js';
import { countSeeds, selectScenarios, type Selection } from './selection.js';

const GROUPS: Record<keyof Verdict, string> = {
  violations: 'violations',
  wrongReports: 'late or false reports',
};

/** Plays stories on one build, and prints the rules that they break, and a summary. Returns whether there is no violation. */
export async function judgeBuild(selection: Selection, print: Trace): Promise<boolean> {
  const scenarios = selectScenarios(selection);
  const player = new Player(selection.commit);
  const rows: string[] = [];
  let hasPassed = true;
  try {
    for (const scenario of scenarios) {
      const verdicts = new Map<number, Verdict>();
      for (const seed of selection.seeds) {
        const seen = await player.play(seed, scenario);
        const verdict = judge(seen);
        verdicts.set(seed, verdict);
        if (selection.trace) for (const line of tell(generateStory(seed, scenario), seen)) print(line);
        for (const finding of Object.values(verdict).flat()) print(`${scenario.name}, seed ${seed}: ${finding}`);
        hasPassed &&= verdict.violations.length === 0;
      }
      rows.push(`${scenario.name}: ${verdicts.size} stories on ${player.name}`, ...summarize(verdicts));
    }
  } finally {
    player.close();
  }
  for (const row of rows) print(row);
  return hasPassed;
}

function summarize(verdicts: ReadonlyMap<number, Verdict>): string[] {
  return Object.entries(GROUPS).flatMap(([group, title]) => {
    const broken = [...verdicts].map(([seed, verdict]) => ({
      seed,
      rules: verdict[group as keyof Verdict].map((finding) => finding.slice(0, finding.lastIndexOf(': '))),
    }));
    const count = (rule?: string): string =>
      countSeeds(
        broken.filter(({ rules }) => (rule ? rules.includes(rule) : rules.length > 0)).map(({ seed }) => seed),
      );
    const allRules = new Set(broken.flatMap(({ rules }) => rules));
    return [`  ${title}: ${count()}`, ...[...allRules].map((rule) => `    ${rule}: ${count(rule)}`)];
  });
}
