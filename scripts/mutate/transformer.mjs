/** Compiles `lib` with all its bugs, so that the files on disk never change. */
import swcJest from '@swc/jest';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { relative } from 'node:path';
import { swcOptions } from '../../test/support/processes/swc-options.mjs';

const swc = /** @type {Required<import('@jest/transform').SyncTransformer>} */ (swcJest.createTransformer(swcOptions));
const planter = readFileSync(new URL('bugs.mjs', import.meta.url), 'utf8');

/** @type {import('@jest/transform').SyncTransformer} */
export default {
  getCacheKey: (text, path, options) => swc.getCacheKey(planter + text, path, options),
  process(text, path, options) {
    // Most processes find all files in Jest's cache, and needn't load the compiler.
    const { plantBugs } = createRequire(import.meta.url)('./bugs.mjs');
    return swc.process(plantBugs(relative(options.config.rootDir, path), text).code, path, options);
  },
};
