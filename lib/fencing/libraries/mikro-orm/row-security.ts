import { evaluate } from '../../sql-dialects.js';
import type { SqlSession } from '../../sql-session.js';

const IS_SECURED = 'relrowsecurity AND row_security_active(oid)';
/** The custom settings that the policies of a table read, such as `app.tenant`. */
const SETTINGS = `pg_policy,
  regexp_matches(pg_get_expr(polqual, polrelid), 'current_setting[(]''([^'']+[.][^'']+)', 'g') AS setting
  WHERE polrelid = pg_class.oid`;
const HAS_VALUE = "coalesce(current_setting(setting[1], true), '') <> ''";
// Both are null for a table whose policies read no setting themselves.
const HAS_ALL_SETTINGS = `(SELECT bool_and(${HAS_VALUE}) FROM ${SETTINGS})`;
const HAS_NO_SETTING = `NOT (SELECT bool_or(${HAS_VALUE}) FROM ${SETTINGS})`;
const CHANGES_SETTING = /^\s*SET\b|\bset_config\b/i;

/** What the catalog of PostgreSQL says about the rows that a transaction can't see. Other databases hide none. */
export class RowSecurity {
  #securedTables: Promise<string[]> | undefined;
  #tablesWithTenant: Promise<string[]> | undefined;

  constructor(private readonly session: SqlSession) {}

  async appliesTo(table: string | undefined): Promise<boolean> {
    if (table === undefined || this.session.dialect !== 'postgres') return false;
    this.#securedTables ??= this.#findSecuredTables();
    return includes(await this.#securedTables, table);
  }

  /**
   * Whether secured tables show the rows of a visible owner at the claim: the connection has named a tenant, and a
   * policy shows the owner to that tenant. A visible owner alone proves nothing, because tenants can share it.
   */
  async showsRowsOf(owner: any, tables: readonly string[]): Promise<boolean> {
    if (!(await this.appliesTo(owner.__helper.__meta.tableName))) return false;
    this.#tablesWithTenant ??= this.#findTables(`${IS_SECURED} AND ${HAS_ALL_SETTINGS}`);
    const withTenant = await this.#tablesWithTenant;
    return tables.every((table) => includes(withTenant, table));
  }

  /** Whether the transaction is known to have named no tenant for a secured table until now. */
  async lacksTenant(table: string): Promise<boolean> {
    return includes(await this.#findTables(`${IS_SECURED} AND ${HAS_NO_SETTING}`), table);
  }

  async #findSecuredTables(): Promise<string[]> {
    // Some servers with the protocol of PostgreSQL have neither row-level security nor its function.
    if ((await this.#findTables('relrowsecurity')).length === 0) return [];
    return this.#findTables(IS_SECURED);
  }

  async #findTables(condition: string): Promise<string[]> {
    const query = `(SELECT CAST(json_agg(relname) AS text) FROM pg_class WHERE ${condition})`;
    const names = await evaluate(this.session, query);
    return typeof names === 'string' ? (JSON.parse(names) as string[]) : [];
  }
}

export function mayChangeTenant(statement: unknown): boolean {
  return typeof statement === 'string' && CHANGES_SETTING.test(statement);
}

function includes(names: readonly string[], table: string): boolean {
  return names.includes(table.split('.').at(-1)!);
}
