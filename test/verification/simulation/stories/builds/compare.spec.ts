import { describe, expect, it } from '@jest/globals';
import { Observations, type Costs } from '../observations.js';
import { SCENARIOS } from '../scenarios.js';
import { compare } from './compare.js';
import { findDifferences } from './differences.js';
import { Player, StoryTimeoutError } from './player.js';

const [BEFORE, AFTER] = ['0.7.2', '0.7.3'];

async function compareReleases(seeds: number[], trace = false): Promise<{ isSame: boolean; lines: string[] }> {
  const lines: string[] = [];
  const selection = { commit: AFTER, scenario: 'disabled', seeds, trace };
  return { isSame: await compare(BEFORE, selection, (line) => lines.push(line.trim())), lines };
}

describe('The comparison of the stories of 0.7.2 and 0.7.3', () => {
  it('finds the backlog that a disabled job drops, and the warnings about times in which it was off', async () => {
    const { isSame, lines } = await compareReleases([2, 7, 18]);
    expect(isSame).toBe(false);
    expect(lines).toEqual(
      expect.arrayContaining([
        'runs, 2027-03-03 03:00:00 UTC: done -> no run',
        'times in warnings, 2027-03-05 14:00:00 UTC: not named -> named',
        'searches, 2027-03-01 21:24:40 UTC: 27 -> 50',
        'runs: different in 1 (seeds 7)',
        'check: different in 2 (seeds 7, 18)',
        'health: different in 2 (seeds 7, 18)',
        'times in warnings: different in 1 (seeds 18)',
      ]),
    );
  });

  it('prints a story without a difference once for each build', async () => {
    const { isSame, lines } = await compareReleases([4], true);
    expect(isSame).toBe(true);
    expect(lines.filter((line) => line.includes(' #1 starts with '))).toHaveLength(2);
    expect(lines).toContain('runs: same');
  });
});

describe('The player of stories', () => {
  it('gives up each story that passes its limit', async () => {
    const player = new Player(BEFORE, 1);
    // No other command plays these seeds, so the cache doesn't have them.
    for (const seed of [1e9, 1e9 + 1])
      await expect(player.play(seed, SCENARIOS[0]!)).rejects.toBeInstanceOf(StoryTimeoutError);
  });
});

describe('The comparison of the costs of a story', () => {
  const storyWith = (costs: Partial<Costs>): Observations => {
    const seen = new Observations();
    Object.assign(seen.costs, costs);
    return seen;
  };

  it.each(['writes', 'searches', 'calculations'])('marks it only if its %s have grown by half', (kind) => {
    const growTo = (count: number) => findDifferences(storyWith({ [kind]: 100 }), storyWith({ [kind]: count }));
    expect([growTo(10), growTo(149)]).toEqual([[], []]);
    expect(growTo(150)).toMatchObject([{ kind, before: '100', after: '150' }]);
  });
});
