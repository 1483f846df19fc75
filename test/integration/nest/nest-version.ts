import { readFileSync } from 'node:fs';

/** The major version of Nest in the application that runs these tests. */
export const NEST_VERSION = parseInt(
  JSON.parse(readFileSync('node_modules/@nestjs/core/package.json', 'utf8')).version,
);
