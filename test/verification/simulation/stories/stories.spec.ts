import { describe, expect, it } from '@jest/globals';
import { inPlainNode } from '../../../support/processes/plain-node.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import { KNOWN_LIMITS } from './known-limits.js';
import { MUTATIONS, SCENARIOS } from './scenarios.js';
import type { StoryResult } from './simulation.js';

const call = inPlainNode<typeof import('../run-scenario.js')>(new URL('../run-scenario.ts', import.meta.url));

/** Each batch has its own time limit. */
const [FIRST_SEEDS, STORIES] = IS_THOROUGH ? [[1, 401, 801, 1201, 1601], 400] : [[1], 30];
/** The stories of these scenarios take several times as long. */
const SLOW_STORIES = IS_THOROUGH ? 30 : 4;

describe('Through Nest and the public API', () => {
  describe.each(SCENARIOS)('the $name', ({ name, disablesJob, historyFault, hasRestarts }) => {
    const isSlow = historyFault ?? hasRestarts;
    const stories = isSlow ? SLOW_STORIES : STORIES;
    // One batch of the stories with a disabled job keeps the release run within its time.
    it.each(disablesJob || isSlow ? [1] : FIRST_SEEDS)(
      'complete each time once, or name it, from seed %i on',
      async (firstSeed) => {
        const result = await call('run', name, firstSeed, stories);
        expect(await call('explain', name, result)).toBe('');
        expect(result.grants).toBeGreaterThan(3 * stories);
        const wrong = (result.runs as readonly StoryResult[]).filter(({ wrongReports }) => wrongReports.length > 0);
        expect(wrong).toEqual([]);
      },
    );
  });

  it.each(KNOWN_LIMITS)('a story still shows the known limit: $name', async ({ name, example }) => {
    const scenario = SCENARIOS.find((each) => each.name.includes(example.scenario))!;
    const { runs } = await call('run', scenario.name, example.seed, 1);
    expect(runs).toMatchObject([{ violations: [], wrongReports: [], limits: expect.arrayContaining([name]) }]);
  });

  it.each(MUTATIONS)('the stories detect the mutation: $name', async ({ name, seed }) => {
    expect((await call('run', name, seed, 1)).failed).not.toEqual([]);
    expect(await call('control', name, seed)).toEqual([]);
  });
});
