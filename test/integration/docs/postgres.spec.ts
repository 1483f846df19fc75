import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { connectPostgres, schemaSql } from 'nestjs-fenced-lock/postgres';
import { toMs } from '../../../lib/common/duration.js';
import { toPostgresSettings } from '../../../lib/stores/postgres/postgres.options.js';
import { PostgresServer } from '../../support/postgres-server.js';
import { cleanup } from './cleanup.js';
import { propertiesOf } from './compiler.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';
import { checkLocksModule, documentedOptions } from './store-page.js';

const snippets = new Snippets('docs/postgres.md');
const { text } = snippets;
const code = (cell = ''): string => cell.replace(/`/g, '').replace(/^'(.*)'$/, '$1');

describe('docs/postgres.md', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every option with its default', () => {
    const options = documentedOptions(text);
    expect([...options.keys()].sort()).toEqual(propertiesOf('lib/stores/postgres/index.ts', 'PostgresOptions').sort());
    const defaults = toPostgresSettings('postgres://localhost');
    for (const option of ['heartbeat', 'timeout', 'sessionTimeout'] as const) {
      expect([option, toMs(option, options.get(option)!)]).toEqual([option, defaults[`${option}Ms`]]);
    }
    for (const option of ['createTables', 'mode', 'connections'] as const) {
      expect([option, options.get(option)]).toEqual([option, String(defaults[option])]);
    }
  });

  it('names every table that the store creates', () => {
    const named = tables(text)
      .find(({ head }) => head[0] === 'table')!
      .rows.map(([name]) => code(name));
    expect(named.sort()).toEqual(
      [...schemaSql().matchAll(/create table if not exists (\w+)/g)].map(([, name]) => name).sort(),
    );
  });

  it('shows a module that stores locks in PostgreSQL', async () => {
    const server = await PostgresServer.start();
    afterwards(() => server.stop());
    process.env['DATABASE_URL'] = server.url;
    const openOther = () => connectPostgres({ connection: server.url, createTables: false });
    await checkLocksModule(snippets, openOther, afterwards);
  });

  it('shows a store for a proxy in transaction mode', async () => {
    const { store } = await snippets.claim("mode: 'transaction'").load<{ store: object }>();
    expect(store).toHaveProperty('open');
  });

  it('has a test for each example', () => {
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});
