import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { LockOptionsError, LockUnavailableError } from '../../../lib/common/errors.js';
import { PROTOCOL_VERSION } from '../../../lib/stores/support/protocol-version.js';
import { postgres, schemaSql } from '../../../lib/stores/postgres/index.js';
import { checkServer } from '../../../lib/stores/postgres/session/session-setup.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { expectNoTimers, TimerWatch } from '../../support/processes/leaks.js';
import { freePort } from '../../support/servers/free-port.js';
import { PHRASES } from '../../support/phrases.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;

describe('connectPostgres', () => {
  let lab: PostgresLab;
  beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  async function database(name: string): Promise<string> {
    await lab.rows(`create database ${name}`);
    return lab.server.url.replace(/postgres$/, name);
  }

  it('creates the tables, even if many stores connect at once', async () => {
    const url = await database('fresh');
    const stores = await Promise.all(Array.from({ length: 8 }, () => lab.open({}, url)));
    for (const [index, store] of stores.entries()) {
      expect(await store.acquire(`k${index}`, 'o', TTL_MS)).toMatchObject({ acquired: true });
    }
  });

  it('records the protocol version, and refuses a database whose version is neither the next nor the previous one', async () => {
    const url = await database('versions');
    await (await lab.open({}, url)).close();
    const { Client } = (await import('pg')).default;
    const admin = new Client(url);
    await admin.connect();
    lab.onEnd(() => admin.end());
    const recorded = async (): Promise<unknown> =>
      (await admin.query(`select obj_description('distributed_lock_fence'::regclass) as comment`)).rows[0].comment;
    const record = (version: number): Promise<unknown> =>
      admin.query(`comment on table distributed_lock_fence is 'protocol ${version}'`);
    expect(await recorded()).toBe(`protocol ${PROTOCOL_VERSION}`);

    await record(PROTOCOL_VERSION + 1);
    await (await lab.open({}, url)).close();
    expect(await recorded()).toBe(`protocol ${PROTOCOL_VERSION + 1}`);

    await record(PROTOCOL_VERSION + 2);
    await expect(connectPostgres(url)).rejects.toThrow(
      /a newer version .* delete the comment of the table distributed_lock_fence/,
    );

    await record(PROTOCOL_VERSION - 1);
    await (await lab.open({}, url)).close();
    expect(await recorded()).toBe(`protocol ${PROTOCOL_VERSION}`);
  });

  it('creates its tables in the schema that the options of pg select', async () => {
    await lab.rows('create schema elsewhere');
    lab.onEnd(() => lab.rows('drop schema elsewhere cascade'));
    const connection = { connectionString: lab.server.url };
    const store = await connectPostgres({ connection: { ...connection, options: '-c search_path=elsewhere' } });
    await store.close();
    const tables = await lab.rows("select table_name from information_schema.tables where table_schema = 'elsewhere'");
    expect(tables).toHaveLength(5);
  });

  it.each([
    ['the same owner', 'tenants', 'create schema tenant'],
    ['another owner', 'owners', 'create role tenant login; create schema authorization tenant; set role tenant'],
  ])('warns of tables in a second schema of %s only when an instance has used them', async (_, name, createSchema) => {
    const url = await database(name);
    const { Client } = (await import('pg')).default;
    const admin = new Client(url);
    await admin.connect();
    lab.onEnd(() => admin.end());
    await admin.query(`${schemaSql()} ${createSchema}; set search_path = tenant; ${schemaSql()}`);
    const warningsOfStart = async (): Promise<string[]> => {
      const warnings: string[] = [];
      await (await lab.open({}, url, warnings)).close();
      return warnings;
    };
    expect(await warningsOfStart()).toEqual([]);
    const other = await lab.open({}, `${url}?options=-csearch_path%3Dtenant`);
    await other.acquire('k', 'o', TTL_MS);
    await other.close();
    await eventually(async () => expect((await warningsOfStart()).join()).toContain('schemas public, tenant'));
  });

  it('warns of the tables of another role that is connected, before its first lock', async () => {
    const url = await database('logins');
    const { Client } = (await import('pg')).default;
    const admin = new Client(url);
    await admin.connect();
    lab.onEnd(() => admin.end());
    await admin.query('create role worker login; create schema authorization worker');
    await lab.open({}, url.replace('postgres@', 'worker@'));
    await admin.query(schemaSql());
    const warnings: string[] = [];
    await lab.open({}, url, warnings);
    expect(warnings).toEqual([expect.stringContaining('schemas worker, public')]);
  });

  it('lets only one of two roles with their own schemas create the tables, also if both start at once', async () => {
    const url = await database('roles');
    const { Client } = (await import('pg')).default;
    const admin = new Client(url);
    await admin.connect();
    lab.onEnd(() => admin.end());
    const roles = ['Api', 'mailer'];
    for (const role of roles) await admin.query(`create role "${role}" login; create schema authorization "${role}"`);
    const urls = roles.map((role) => url.replace('postgres@', `${role}@`));
    const starts = await Promise.allSettled(urls.map((each) => lab.open({}, each)));
    expect(starts.flatMap((start) => (start.status === 'rejected' ? [String(start.reason)] : []))).toEqual([
      expect.stringMatching(/^LockOptionsError.*another role has the tables/),
    ]);
    expect((await admin.query("select from pg_class where relname = 'distributed_lock_fence'")).rowCount).toBe(1);
  });

  it('works with a role without CREATE after the migration, and asks for the migration before', async () => {
    const url = await database('bare');
    await lab.rows('create role app login');
    const asApp = url.replace('postgres@', 'app@');
    for (const options of [{}, { createTables: false }]) {
      const refused = connectPostgres({ connection: asApp, ...options });
      await expect(refused).rejects.toThrow(LockOptionsError);
      await expect(refused).rejects.toThrow(/schemaSql\(\)/);
    }
    const { Client } = (await import('pg')).default;
    const migration = new Client(url);
    await migration.connect();
    await migration.query(schemaSql());
    await migration.query(schemaSql());
    await migration.query('grant select, insert, update, delete on all tables in schema public to app');
    await migration.end();
    const store = await lab.open({ createTables: false }, asApp);
    expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('needs tables for each namespace, even with the longest name, and says how to create them', async () => {
    const url = await database('several');
    await lab.rows('create role billing login');
    const asBilling = url.replace('postgres@', 'billing@');
    const namespace = 'b-'.repeat(16);
    const context = { ttlMs: 1000, log: () => undefined, namespace };
    await (await connectPostgres(url)).close();
    const refused = connectPostgres({ connection: asBilling, createTables: false }, context);
    await expect(refused).rejects.toThrow(`schemaSql({ namespace: '${namespace}' })`);
    const { Client } = (await import('pg')).default;
    const migration = new Client(url);
    await migration.connect();
    await migration.query(schemaSql({ namespace }));
    const { rows } = await migration.query(`select tablename from pg_tables where tablename like '%b_b_b_%'`);
    expect(rows).toHaveLength(5);
    for (const { tablename } of rows) {
      await migration.query(`grant select, insert, update, delete on ${tablename} to billing`);
    }
    await migration.end();
    const store = await connectPostgres({ connection: asBilling, createTables: false }, context);
    lab.onEnd(() => store.close());
    expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true });
    expect(() => schemaSql({ namespace: 'a; drop table users' })).toThrow(LockOptionsError);
  });

  it.each([
    ['an unknown role', (url: string) => url.replace('postgres@', 'nobody:hunter2@'), /role "nobody" does not exist/],
    ['an unknown database', (url: string) => url.replace(/postgres$/, 'nowhere'), /database "nowhere" does not exist/],
  ])('throws for %s, without the password in the message', async (_case, change, message) => {
    const watch = new TimerWatch();
    const error = await connectPostgres(change(lab.server.url)).catch((reason: unknown) => reason as LockOptionsError);
    expect(error).toBeInstanceOf(LockOptionsError);
    expect((error as Error).message).toMatch(message);
    expect((error as Error).message).not.toContain('hunter2');
    await expectNoTimers(watch, 'lib/stores/postgres');
    watch.stop();
  });

  it('resolves without a server that is unreachable, logs that, and connects when the server is back', async () => {
    const proxy = await TcpProxy.start(lab.server.port);
    lab.onEnd(() => proxy.close());
    proxy.cut();
    const log: string[] = [];
    const store = await lab.open({}, `postgres://postgres:hunter2@127.0.0.1:${proxy.port}/postgres`, log);
    const error = await store.acquire('k', 'o', TTL_MS).catch((reason: unknown) => reason as LockUnavailableError);
    expect(error).toBeInstanceOf(LockUnavailableError);
    expect((error as LockUnavailableError).causes).toEqual([
      { node: `postgres 127.0.0.1:${proxy.port}`, reason: expect.stringContaining('ECONNREFUSED') },
    ]);
    expect(log).toEqual([expect.stringMatching(/^postgres 127\.0\.0\.1:\d+: no connection: .*ECONNREFUSED/)]);
    await proxy.pass();
    await eventually(async () => expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true }));
    expect(log.at(-1)).toMatch(/connected again$/);
  });

  it('logs one line when the connection breaks and one when it is back, even if the reason changes in between', async () => {
    const proxy = await TcpProxy.start(lab.server.port);
    lab.onEnd(() => proxy.close());
    const log: string[] = [];
    const store = await lab.open({}, `postgres://postgres@127.0.0.1:${proxy.port}/postgres`, log);
    proxy.cut();
    await eventually(() => expect(store.acquire('k', 'o', TTL_MS)).rejects.toThrow(/ECONNREFUSED/));
    await proxy.pass();
    await eventually(async () => expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true }));
    expect(log).toEqual([expect.stringContaining(PHRASES.noConnection), expect.stringContaining(PHRASES.reconnected)]);
  });

  it('rejects attempts with the reason why the server no longer accepts the connection', async () => {
    const url = await database('leaving');
    const store = await lab.open({}, url);
    await lab.rows('alter database leaving allow_connections false');
    await lab.terminate();
    await eventually(async () => {
      await expect(store.acquire('k', 'o', TTL_MS)).rejects.toThrow(/not currently accepting connections/);
    });
  });

  it('closes without leaks, even twice and if the server does not answer', async () => {
    const proxy = await TcpProxy.start(lab.server.port);
    lab.onEnd(() => proxy.close());
    const watch = new TimerWatch();
    const store = await connectPostgres(`postgres://postgres@127.0.0.1:${proxy.port}/postgres`);
    await store.acquire('k', 'o', TTL_MS);
    const lost = new Promise<void>((resolve) => store.onLoss('k', 'o', resolve));
    proxy.blackhole();
    await Promise.all([store.close(), store.close()]);
    await lost;
    await store.close();
    await expect(store.acquire('k', 'o', TTL_MS)).rejects.toThrow('the store is closed');
    await expectNoTimers(watch, 'lib/stores/postgres');
    watch.stop();
    const never = await connectPostgres(`postgres://127.0.0.1:${await freePort()}/postgres`);
    await never.close();
  });

  it('refuses versions before PostgreSQL 14 with a LockOptionsError, and standbys with a temporary error', () => {
    const about = (version: string, standby: string) => ({ version, release: version, standby });
    expect(() => checkServer('here', about('139999', 'f'))).toThrow(LockOptionsError);
    expect(() => checkServer('here', about('140000', 't'))).toThrow(/standby/);
    expect(() => checkServer('here', about('140000', 't'))).not.toThrow(LockOptionsError);
    expect(() => checkServer('here', about('140000', 'f'))).not.toThrow();
  });

  it.each<[unknown, RegExp]>([
    [undefined, /Invalid postgres undefined/],
    ['redis://localhost', /Invalid connection/],
    [{}, /Invalid connection undefined/],
    [{ connection: { query: () => undefined } }, /not a client or a pool/],
    [{ connection: 'postgres://x', host: 'y' }, /Invalid postgres option "host": known are/],
    [{ connection: 'postgres://x', heartbeat: 0 }, /Invalid heartbeat 0/],
    [{ connection: 'postgres://x', timeout: 'soon' }, /Invalid timeout "soon"/],
    [{ connection: 'postgres://x', sessionTimeout: '1s' }, /Invalid sessionTimeout "1s": it must be at least/],
    [{ connection: 'postgres://x', heartbeat: '40s' }, /Invalid sessionTimeout "30s": it must be at least/],
    [{ connection: 'postgres://x', createTables: 1 }, /Invalid createTables 1/],
    [{ connection: 'postgres://x', mode: 'statement' }, /Invalid mode "statement"/],
    [{ connection: 'postgres://x', connections: 5 }, /use it only with `mode: 'transaction'`/],
    [{ connection: 'postgres://x', mode: 'transaction', connections: 0 }, /Invalid connections 0/],
  ])('refuses the options %j', (options, message) => {
    expect(() => postgres(options as string)).toThrow(LockOptionsError);
    expect(() => postgres(options as string)).toThrow(message);
  });
});
