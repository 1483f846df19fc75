import pg from 'pg';
import { PostgresServer } from '../../../support/servers/postgres-server.js';
import { clockOffsetMs } from '../clock.js';
import { mapValues, type Entry } from '../dump-file.js';
import type { ServerData } from './server-data.js';

const TABLES = `
select relname as postgres, obj_description(class.oid, 'pg_class') as comment, reloptions as options,
  array(
    select concat_ws(' ', attname, format_type(atttypid, atttypmod), case when attnotnull then 'not null' end,
      'default ' || (select pg_get_expr(adbin, adrelid) from pg_attrdef where (adrelid, adnum) = (attrelid, attnum)))
    from pg_attribute where attrelid = class.oid and attnum > 0 and not attisdropped order by attnum
  ) || array(
    select pg_get_constraintdef(oid) from pg_constraint where conrelid = class.oid and contype <> 'n' order by conname
  ) as definition
from pg_class as class where relkind = 'r' and relnamespace = 'public'::regnamespace order by relname`;

/** The server makes tokens from its clock, so it needs that of this process. This function hides the built-in one. */
const clockSql = (offsetMs: number): string => `
create schema if not exists clock;
create or replace function clock.clock_timestamp() returns timestamptz language sql
  as $$ select pg_catalog.clock_timestamp() + ${offsetMs} * interval '1 ms' $$`;

function toText(value: unknown): unknown {
  if (value instanceof Date) return value.toISOString();
  return Buffer.isBuffer(value) ? value.toString() : value;
}

export class PostgresData implements ServerData {
  readonly pool: pg.Pool;

  private constructor(readonly server: PostgresServer) {
    this.pool = new pg.Pool({ connectionString: server.url }).on('error', () => undefined);
  }

  static async start(): Promise<PostgresData> {
    return new PostgresData(await PostgresServer.start({ args: ['-c', 'search_path=public,clock,pg_catalog'] }));
  }

  async save(): Promise<Entry[]> {
    const entries: Entry[] = [];
    for (const table of (await this.pool.query(TABLES)).rows) {
      const { rows } = await this.pool.query(`select * from ${table.postgres} as stored order by stored`);
      entries.push(table, ...rows.map((row) => ({ postgres: table.postgres, row: mapValues(row, toText) })));
    }
    return entries;
  }

  async load(entries: readonly Entry[]): Promise<void> {
    await this.pool.query(`drop schema public cascade; create schema public; ${clockSql(clockOffsetMs())}`);
    for (const entry of entries.filter((each) => 'postgres' in each)) {
      await (entry['row'] ? this.#insert(entry) : this.#createTable(entry));
    }
  }

  async #createTable({ postgres: table, definition, options, comment }: Entry): Promise<void> {
    await this.pool.query(`create table ${table} (${definition.join()}) ${options ? `with (${options.join()})` : ''}`);
    if (comment) await this.pool.query(`comment on table ${table} is ${pg.escapeLiteral(comment)}`);
  }

  async #insert({ postgres: table, row }: Entry): Promise<void> {
    const values = Object.values(row);
    const parameters = values.map((_, index) => `$${index + 1}`);
    await this.pool.query(`insert into ${table} (${Object.keys(row).join()}) values (${parameters.join()})`, values);
  }

  async stop(): Promise<void> {
    await this.pool.end();
    await this.server.stop();
  }
}
