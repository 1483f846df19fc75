import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { cpSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { commitFolder, LAST_RELEASE } from '../../../../support/releases.js';
import { Observations, type Costs } from '../observations.js';
import { SCENARIOS } from '../scenarios.js';
import { compare } from './compare.js';
import { findDifferences } from './differences.js';
import { Player, StoryTimeoutError } from './player.js';

const WITHOUT_CATCH_UP = `
  import * as original from './original.js';
  export * from './original.js';
  export const WithLock = (key, { catchUp, ...options } = {}) => original.WithLock(key, options);`;

async function compareWith(
  commit: string,
  seeds: number[],
  trace = false,
): Promise<{ isSame: boolean; lines: string[] }> {
  const lines: string[] = [];
  const selection = { commit, scenario: 'disabled', seeds, trace };
  return { isSame: await compare(LAST_RELEASE, selection, (line) => lines.push(line.trim())), lines };
}

describe('The comparison of the stories of two builds', () => {
  let mutant: string;

  beforeAll(() => {
    const release = commitFolder(LAST_RELEASE);
    mutant = `${release}-mutant-${process.pid}`;
    cpSync(release, mutant, { recursive: true });
    renameSync(join(mutant, 'dist/esm/index.js'), join(mutant, 'dist/esm/original.js'));
    // The cache of stories tells builds apart by their sources.
    for (const file of ['dist/esm/index.js', 'lib/index.ts']) writeFileSync(join(mutant, file), WITHOUT_CATCH_UP);
  });
  afterAll(() => rmSync(mutant, { recursive: true, force: true }));

  it('finds the runs that a build without `catchUp` drops, and its reports about them', async () => {
    const { isSame, lines } = await compareWith(mutant, [2, 7, 18]);
    expect(isSame).toBe(false);
    expect(lines).toEqual(
      expect.arrayContaining([
        'runs, 2027-03-01 17:20:00 UTC: crashed, done -> crashed',
        'runs, 2027-03-03 03:00:00 UTC: done -> no run',
        'check, 2027-03-01 17:22:20 UTC: passes -> fails',
        'health, 2027-03-01 17:22:20 UTC: up -> degraded',
        'number of warnings, 2027-03-01 21:24:40 UTC: 5 -> 4',
      ]),
    );
  });

  it('prints a story without a difference once for each build', async () => {
    const { isSame, lines } = await compareWith(LAST_RELEASE, [4], true);
    expect(isSame).toBe(true);
    expect(lines.filter((line) => line.includes(' #1 starts with '))).toHaveLength(2);
    expect(lines).toContain('runs: same');
  });
});

describe('The player of stories', () => {
  it('gives up each story that passes its limit', async () => {
    const player = new Player(LAST_RELEASE, 1);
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
