import { describe, expect, it } from '@jest/globals';
import { inPlainNode } from '../../../support/plain-node.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import { MUTATIONS, SCENARIOS } from './scenarios.js';
import type { StoryResult } from './simulation.js';

const call = inPlainNode<typeof import('../run-scenario.js')>(new URL('../run-scenario.ts', import.meta.url));

/** Each batch has its own time limit. */
const [FIRST_SEEDS, STORIES] = IS_THOROUGH ? [[1, 401, 801, 1201, 1601], 400] : [[1], 30];
const MOST_WITH_WRONG_REPORTS = IS_THOROUGH ? 3 : 0;
/** The stories in which the package still breaks a rule. docs/reports/simulation.md describes them. */
const KNOWN_VIOLATIONS: Partial<Record<string, readonly number[]>> = {
  'stories of a team with one job': [45],
};
/** The earlier seeds take ten seconds without a result. */
const FIRST_SEED_OF_MUTATIONS = 28;

describe('Through Nest and the public API', () => {
  describe.each(SCENARIOS)('the $name', ({ name }) => {
    it.each(FIRST_SEEDS)('complete each time once, or name it, from seed %i on', async (firstSeed) => {
      const result = await call('run', name, firstSeed, STORIES);
      const failed = result.failed.filter(({ seed }) => !KNOWN_VIOLATIONS[name]?.includes(seed));
      expect(await call('explain', name, { ...result, failed })).toBe('');
      expect(result.grants).toBeGreaterThan(3 * STORIES);
      const wrong = (result.runs as readonly StoryResult[]).filter(({ wrongReports }) => wrongReports.length > 0);
      expect(wrong.slice(MOST_WITH_WRONG_REPORTS)).toEqual([]);
    });
  });

  it.each(MUTATIONS)('the stories detect the mutation: $name', async ({ name }) => {
    expect((await call('run', name, FIRST_SEED_OF_MUTATIONS, 40, 1)).failed).not.toEqual([]);
  });
});
