import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { installLibraries } from './application.js';
import { TABLES, type Outcome } from './mikro-orm-row-security.js';

const RANKS: Record<Outcome, number> = { wrong: 0, refused: 1, right: 2 };
const versions = { 6: 'application', 7: 'versions/current' };
let database: PostgresFixture;

beforeAll(async () => {
  database = await PostgresFixture.start();
  await database.pool.query(TABLES);
});
afterAll(() => database.stop());

describe.each(allIfThorough(Object.entries(versions)))(
  'fencedTransaction with row-level security and MikroORM %s',
  (_, application) => {
    // Each version has a process of its own, because a process warns only once.
    const runner = inPlainNode<Pick<typeof import('./mikro-orm-row-security.js'), 'runMatrix'>>(
      new URL('./mikro-orm-row-security.ts', import.meta.url),
    );
    const run = async (pattern: string) =>
      runner(
        'runMatrix',
        (await installLibraries(application)).resolve('./package.json'),
        database.server.url,
        pattern,
      );

    it('is right and silent with em.fork(), and if it can read all earlier entities again', async () => {
      const { outcomes, warnings } = await run('fork$|^named secured updated');
      expect(new Set(Object.values(outcomes))).toEqual(new Set(['right']));
      expect(warnings).toEqual([]);
    });

    it('makes no program with earlier entities worse than the last release, and advises em.fork() once', async () => {
      const pattern = '(earlier|reduce|query)$';
      const { outcomes, warnings } = await run(pattern);
      (await import('node:fs')).writeFileSync(`/tmp/rolling-mikro-${_}.json`, JSON.stringify(outcomes));
      const before = outcomes;
      const names = Object.keys(outcomes);
      expect(names).toHaveLength(216);
      expect(names.filter((name) => RANKS[outcomes[name]!] < RANKS[before[name]!])).toEqual([]);
      const mustBeRight = /^named (secured|shared) |^placeholder shared | query$/;
      expect(names.filter((name) => mustBeRight.test(name) && outcomes[name] !== 'right')).toEqual([]);
      expect(warnings.filter((text) => text.includes('em.fork()'))).toHaveLength(1);
    });
  },
);
