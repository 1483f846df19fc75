import * as runtime from '../../../../lib/common/runtime.js';
import * as api from '../../../../lib/index.js';
import type { RunResult, Trace } from '../campaign.js';
import { play } from './play.js';
import { judge, listViolations, type Verdict } from './rules.js';
import type { Scenario } from './scenarios.js';
import { generateStory } from './story.js';
import { tell } from './tell.js';

export type StoryResult = RunResult & Verdict;

export async function simulate(seed: number, scenario: Scenario, trace?: Trace): Promise<StoryResult> {
  const seen = await play({ ...api, ...runtime }, seed, scenario);
  const verdict = judge(seen);
  if (trace) for (const line of [...tell(generateStory(seed, scenario), seen), ...verdict.wrongReports]) trace(line);
  return { seed, grants: seen.runs.length, violations: listViolations(verdict), ...verdict };
}
