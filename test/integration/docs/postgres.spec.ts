import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { writeFile } from 'node:fs/promises';
import type { Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockManager } from 'nestjs-fenced-lock';
import { schemaSql } from 'nestjs-fenced-lock/postgres';
import pg from 'pg';
import { toMs } from '../../../lib/common/duration.js';
import { toPostgresSettings } from '../../../lib/stores/postgres/postgres.options.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { PgBouncer } from '../../support/servers/pgbouncer-server.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { cleanup } from './cleanup.js';
import { propertiesOf } from './compiler.js';
import { codeBlocks, tables } from './markdown.js';
import { Snippets } from './snippets.js';
import { checkAppModule, documentedOptions } from './store-page.js';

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
    await checkAppModule(snippets, openOther, afterwards);
  });

  it('refuses a second role, warns if it has its own tables, and shows how both share one set', async () => {
    const server = await PostgresServer.start();
    afterwards(() => server.stop());
    const admin = new pg.Client(server.url);
    await admin.connect();
    afterwards(() => admin.end());
    const runAs = async (role: string, events: string[]) => {
      const [handled, warnings]: [string[], string[]] = [[], []];
      const log = (message: string) => void warnings.push(message);
      const store = await connectPostgres(server.url.replace('postgres@', `${role}@`), { ttlMs: 30_000, log });
      const locks = new LockManager(store);
      for (const event of events)
        await locks.withLock(event, { once: 'process', rememberFor: '1d' }, async () => handled.push(event));
      await locks.shutdown();
      return { handled, warnings };
    };
    for (const role of ['api', 'worker'])
      await admin.query(`create role ${role} login; create schema authorization ${role}`);
    expect(await runAs('api', ['a'])).toEqual({ handled: ['a'], warnings: [] });
    await expect(runAs('worker', ['a'])).rejects.toThrow(/in the schema api.*search_path/);
    await admin.query(`set role worker; ${schemaSql()} reset role`);
    await runAs('worker', ['b']);
    // The server publishes the statistics of a session a moment after its end.
    await eventually(async () =>
      expect((await runAs('worker', [])).warnings).toEqual([expect.stringMatching(/schemas api, worker.*search_path/)]),
    );

    await admin.query(/```sql\n(grant usage on schema api[^`]+)/.exec(text)![1]!);
    await admin.query(/```sql\n(insert into api[^`]+)/.exec(text)![1]!);
    expect(await runAs('worker', ['a', 'b', 'c'])).toEqual({ handled: ['c'], warnings: [] });
    expect(await runAs('api', ['a', 'b', 'c'])).toEqual({ handled: [], warnings: [] });
  });

  it('shows a module for a transaction pool, whose five locks occupy five backends and let VACUUM work', async () => {
    const server = await PostgresServer.start();
    afterwards(() => server.stop());
    const pool = await PgBouncer.start({ target: server, poolMode: 'transaction', poolSize: 6 });
    afterwards(() => pool.stop());
    const admin = new pg.Client(server.url);
    await admin.connect();
    afterwards(() => admin.end());
    process.env['DATABASE_URL'] = pool.url;
    const { code: setup, path } = snippets.claim('class AppModule');
    const [removed = '', ...added] = codeBlocks(text, 'diff')[0]!.code.replace(/^[-+]/gm, '').split('\n');
    const changed = path.replace('app.module', 'pooled.module');
    await writeFile(changed, setup.replace(removed, added.join('\n')));
    const { AppModule } = (await import(changed)) as { AppModule: Type };
    const app = await Test.createTestingModule({ imports: [AppModule] }).compile();
    afterwards(() => app.close());
    const locks = app.get(LockManager);

    const held = await Promise.all([1, 2, 3, 4, 5].map((id) => locks.acquire(`order:${id}`)));
    await expect(locks.acquire('order:6')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    const waiting = locks.acquire('order:6', { wait: '30s' });

    await admin.query('create table dead as select generate_series(1, 1000)');
    await admin.query('delete from dead');
    await eventually(async () => {
      await admin.query('vacuum dead');
      const { rows } = await admin.query(`
        select pg_relation_size('dead')::int as bytes, count(*)::int as backends
        from pg_stat_activity where state = 'idle in transaction'`);
      expect(rows).toEqual([{ bytes: 0, backends: 5 }]);
    });

    for (const lock of held) expect(await lock.release()).toBe(true);
    expect(await (await waiting).release()).toBe(true);
  });
});
