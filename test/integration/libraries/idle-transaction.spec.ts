import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { pages } from '../docs/pages.js';
import { Snippets } from '../docs/snippets.js';
import { installLibraries } from './application.js';

const SETTING = 'idle_in_transaction_session_timeout';

const [load, loadCurrent] = [await installLibraries(), await installLibraries('versions/current')];
const sections = new Snippets('docs/database-libraries.md').text.split('\n## ').slice(1);
const runner = inPlainNode<Pick<typeof import('./idle-transaction.js'), 'stall'>>(
  new URL('./idle-transaction.ts', import.meta.url),
);
let database: PostgresFixture;

beforeAll(async () => void (database = await PostgresFixture.start()));
afterAll(() => database.stop());

const headingOf = (section: string): string => section.split('\n')[0]!;

function settingsOf(heading: string): string[] {
  const section = sections.find((each) => headingOf(each) === heading)!;
  return [...section.matchAll(new RegExp(`\`([^\`\n]*${SETTING}[^\`\n]*)\``, 'g'))].map(([, setting]) => setting!);
}

describe('The limit for idle transactions', () => {
  it('is in each recipe that calls `fencedTransaction` on PostgreSQL', () => {
    const recipes = sections.filter((section) => section.includes('await fencedTransaction(')).map(headingOf);
    expect(recipes.filter((heading) => settingsOf(heading).length === 0)).toEqual(['MongoDB']);
  });

  it('is on each page that creates a pool for guarded writes', () => {
    const examples = pages
      .map((page) => new Snippets(`docs/${page}`))
      .filter(({ text }) => text.includes('new Pool(') && text.includes('fencedTransaction('));
    expect(examples.length).toBeGreaterThan(3);
    expect(examples.filter(({ text }) => !text.includes(`${SETTING}: 30_000`)).map(({ page }) => page)).toEqual([]);
  });

  const forOneVersion = ['TypeORM', 'Prisma 8', 'Prisma', 'Knex', 'Drizzle', 'Kysely', 'Sequelize', 'postgres.js'];
  it.each([
    ...forOneVersion.map((name) => [name, name, settingsOf(name)[0]!, load] as const),
    ['MikroORM 7', 'MikroORM', settingsOf('MikroORM')[0]!, loadCurrent] as const,
    ['MikroORM 6', 'MikroORM', settingsOf('MikroORM')[1]!, load] as const,
    ['pg', 'driver', settingsOf('pg and other drivers')[0]!, load] as const,
  ])('of the recipe for %s reaches the server, and frees the next holder', async (_, library, setting, installed) => {
    const recipe = { manifest: installed.resolve('./package.json'), library, setting };
    expect(await runner('stall', recipe, database.server.url, database.resource())).toEqual({
      limit: '30s',
      hasNextCommitted: true,
      outcome: 'failed',
      later: 'committed',
    });
  });
});
