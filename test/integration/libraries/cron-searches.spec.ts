import { expect, it } from '@jest/globals';
import { readFileSync } from 'node:fs';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';
import { installLibraries } from './application.js';

const call = inPlainNode<typeof import('./cron-searches.js')>(new URL('cron-searches.ts', import.meta.url));
const versions = JSON.parse(readFileSync(new URL('cron-versions/package.json', import.meta.url), 'utf8'));
const SCHEDULES = IS_THOROUGH ? 1000 : 40;

it.each(Object.keys(versions.dependencies).map((name, seed) => ({ name, seed })))(
  'The package calculates the same scheduled times as $name finds',
  async ({ name, seed }) => {
    const load = await installLibraries('cron-versions');
    expect(await call('findDifferences', load.resolve(name), seed, SCHEDULES)).toEqual([]);
    // Version 2 takes a small offset for hours, and drops the minutes of a large one.
    expect(await call('findWrongOffsets', load.resolve(name), [0, 8, -10, 330, 480, -210])).toEqual([]);
  },
);
