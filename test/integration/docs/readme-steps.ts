import { codeBlocks } from './markdown.js';
import { applyChanges, diffWith } from './page-diffs.js';
import { Snippets } from './snippets.js';

const readme = new Snippets('README.md');

function find(pattern: RegExp): string[] {
  const match = pattern.exec(readme.text);
  if (!match) throw new Error(`The README has nothing like ${pattern}`);
  return match.slice(1);
}

const [storeFunction, storeEntryPoint] = find(/For PostgreSQL, .* import `(.+?)` from `(.+?)`/);

/** The code that a reader of the README has after its section "Guard a write". */
export const README_STEPS = {
  tables: codeBlocks(readme.text, 'sql')[0]!.code,
  guardedJob: applyChanges(readme.claim('class BillingService').code, diffWith(readme.text, 'fencedTransaction')),
  typeOrmOptions: find(/TypeOrmModule\.forRoot\((.+)\),/)[0]!,
  redisOption: find(/DistributedLockModule\.forRoot\(\{ (.+) \}\),/)[0]!,
  postgresImport: `import { ${storeFunction} } from '${storeEntryPoint}';`,
  postgresOption: find(/replace `nodes` with `(.+?)`/)[0]!,
} as const;
