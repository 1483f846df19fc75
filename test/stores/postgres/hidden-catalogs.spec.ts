import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { schemaSql } from '../../../lib/stores/postgres/index.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { sql } from '../../support/servers/postgres-pair.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';

const WARNINGS = ['grant delete on', 'schemas public, worker', 'grant execute on', 'revoke all on'].map((part) =>
  expect.stringContaining(part),
);
let server: PostgresServer;
let worker: Awaited<ReturnType<typeof connectPostgres>>;
const urlOf = (role: string): string => server.url.replace('postgres@', `${role}@`);

beforeAll(async () => {
  server = await PostgresServer.start();
  await sql(
    server,
    `${schemaSql()}
    create role shop login;
    grant select, insert, update on all tables in schema public to public;
    revoke execute on function pg_advisory_lock_shared(bigint) from public;
    create role worker login;
    create schema authorization worker;
    set role worker;
    ${schemaSql()}
    insert into distributed_lock_fence values (1, 'used', 1)`,
  );
  worker = await connectPostgres(urlOf('worker'), { ttlMs: 1000, log: () => undefined });
  const written = 'select from pg_stat_user_tables where n_tup_ins > 0';
  await eventually(async () => expect(await sql(server, written)).toHaveLength(1));
});
afterAll(async () => {
  await worker?.close?.();
  await server?.stop();
});

describe.each(['session', 'transaction'] as const)('The %s mode warns of wrong rights and split tables', (mode) => {
  it.each([
    'select on pg_database',
    'select on pg_roles',
    'select on pg_policy',
    'select on pg_stat_activity',
    'execute on function pg_stat_get_activity',
    'execute on function pg_stat_get_tuples_updated',
    'execute on function pg_get_userbyid',
  ])('without the right to %s', async (right) => {
    await sql(server, `revoke ${right} from public`);
    onTestFinished(() => sql(server, `grant ${right} to public`));
    const warnings: string[] = [];
    const context = { ttlMs: 1000, log: (message: string) => void warnings.push(message) };
    const store = await connectPostgres(
      { connection: urlOf('shop'), mode, timeout: '20s', sessionTimeout: '60s' },
      context,
    );
    onTestFinished(() => store.close!());
    expect(warnings).toEqual(WARNINGS);
  });
});
