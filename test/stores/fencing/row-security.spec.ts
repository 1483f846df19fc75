import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { mayChangeTenant, RowSecurity } from '../../../lib/fencing/libraries/mikro-orm/row-security.js';
import type { SqlDialect } from '../../../lib/fencing/sql-session.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresFixture } from './postgres-fixture.js';

const TENANT = "current_setting('app.tenant', true) = 'a'";
const REGION = "current_setting('app.region', true) = 'eu'";
const POLICIES = { cart: TENANT, item: TENANT, fee: `${TENANT} AND ${REGION}`, note: "current_user = 'shop'" };
let database: PostgresFixture;

beforeAll(async () => {
  database = await PostgresFixture.start();
  await database.pool.query('CREATE ROLE shop; CREATE TABLE country (id int)');
  for (const [table, policy] of Object.entries(POLICIES)) {
    await database.pool.query(`CREATE TABLE ${table} (id int); ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY;
      CREATE POLICY own ON ${table} USING (${policy})`);
  }
});
afterAll(() => database.stop());

const AS_SHOP = 'SET LOCAL ROLE shop';
const AS_TENANT = `${AS_SHOP}; SET LOCAL app.tenant = 'a'`;
const rowOf = (tableName: string): object => ({ __helper: { __meta: { tableName } } });

async function inTransaction(settings: string, dialect: SqlDialect = 'postgres'): Promise<RowSecurity> {
  const client = await database.pool.connect();
  onTestFinished(() => client.query('ROLLBACK').finally(() => client.release()));
  await client.query(`BEGIN; ${settings}`);
  return new RowSecurity({ dialect, run: (sql, params) => client.query(sql, params) });
}

describe('Row-level security', () => {
  it('applies to secured tables, also if their name has a schema', async () => {
    const security = await inTransaction(AS_SHOP);
    expect([await security.appliesTo('cart'), await security.appliesTo('public.cart')]).toEqual([true, true]);
    expect([await security.appliesTo('country'), await security.appliesTo(undefined)]).toEqual([false, false]);
  });

  it('applies neither to a role that bypasses it, nor on another database', async () => {
    expect(await (await inTransaction('')).appliesTo('cart')).toBe(false);
    expect(await (await inTransaction(AS_SHOP, 'mysql')).appliesTo('cart')).toBe(false);
  });

  it('shows the rows of an owner only if every table has all settings of its policies', async () => {
    const security = await inTransaction(AS_TENANT);
    expect(await security.showsRowsOf(rowOf('cart'), ['item'])).toBe(true);
    expect(await security.showsRowsOf(rowOf('cart'), ['item', 'fee'])).toBe(false);
    expect(await security.showsRowsOf(rowOf('cart'), ['item', 'note'])).toBe(false);
    const withRegion = await inTransaction(`${AS_TENANT}; SET LOCAL app.region = 'eu'`);
    expect(await withRegion.showsRowsOf(rowOf('cart'), ['item', 'fee'])).toBe(true);
  });

  it('may hide the rows of an owner that every tenant sees', async () => {
    expect(await (await inTransaction(AS_TENANT)).showsRowsOf(rowOf('country'), ['item'])).toBe(false);
  });

  it('lacks a tenant only if the policies read settings, and none of them has a value', async () => {
    const unnamed = await inTransaction(`${AS_SHOP}; SET LOCAL app.tenant = ''`);
    expect([await unnamed.lacksTenant('fee'), await unnamed.lacksTenant('note')]).toEqual([true, false]);
    expect(await (await inTransaction(AS_TENANT)).lacksTenant('fee')).toBe(false);
  });

  it.each([
    [" set local app.tenant = 'a'", true],
    ["SELECT set_config('app.tenant', 'a', true)", true],
    ['UPDATE cart SET id = 1', false],
    [{}, false],
  ])('knows whether %j may change the tenant', (statement, expected) => {
    expect(mayChangeTenant(statement)).toBe(expected);
  });
});
