/** `node --import ./test/support/processes/ts-loader.mjs file.ts` runs TypeScript with decorators and their metadata. */
import { register } from 'node:module';
import { removePgVariables } from '../../../scripts/shell-variables.mjs';

// Labs and benchmarks start here. Under Jest, the shell's variables are gone already, and a test may have set its own.
if (process.env.TEST_GROUP === undefined) removePgVariables();

register('./ts-loader-hooks.mjs', import.meta.url);
