import {
  MAX_LOG_ENTRIES,
  PAGE_BYTES,
  type ArchiveQuery,
  type LogArchive,
  type SharedLogs,
} from '../support/shared-logs.js';
import type { Row } from './session/pg-client.js';
import type { Statement } from './session/session.js';

type Query = (key: string, statement: Statement, values: readonly unknown[]) => Promise<readonly Row[]>;

/**
 * The logs of the archive are rows of the same table, so that it needs no migration and no further rights.
 * Their names have no space, because an earlier release parses each row with one as the events of a job.
 */
const ARCHIVE_PREFIX = '%archive:';
const ROWS_PER_PAGE = 100;

const EXPIRY = "clock_timestamp() + $3::float8 * interval '1 ms'";
const UNEXPIRED_ENTRIES = "case when log.expires_at > clock_timestamp() then log.entries else '{}' end";

/** Appends the entries $2 to the log $1, removes the entries $4, and keeps the log for $3 ms. */
const REPLACE: Statement = {
  name: 'lock_replace_in_log',
  lowPriority: true,
  text: (names) => `
insert into ${names.logs} as log (name, entries, expires_at) values ($1::text, $2::text[], ${EXPIRY})
on conflict (name) do update set expires_at = excluded.expires_at, entries = array(
  select entry from (
    select entry, place from unnest(${UNEXPIRED_ENTRIES} || excluded.entries) with ordinality as each (entry, place)
    where entry <> all($4::text[]) or place > cardinality(${UNEXPIRED_ENTRIES})
    order by place desc limit ${MAX_LOG_ENTRIES}
  ) as latest order by place
)`,
};

/** Removes the entries $2 from the log $1. A log without entries expires. */
const REMOVE: Statement = {
  name: 'lock_remove_from_log',
  lowPriority: true,
  text: (names) => `
update ${names.logs} set
  entries = array(
    select entry from unnest(entries) with ordinality as each (entry, place) where entry <> all($2::text[]) order by place
  ),
  expires_at = case when entries <@ $2::text[] then clock_timestamp() else expires_at end
where name = $1::text and entries && $2::text[]`,
};

/** Adds the entries $2 to the log $1, and keeps it for at least $3 ms. Entries begin with their time, which orders them. */
const ADD_TO_ARCHIVE: Statement = {
  name: 'lock_add_to_archive',
  lowPriority: true,
  text: (names) => `
insert into ${names.logs} as log (name, entries, expires_at) values ($1::text, $2::text[], ${EXPIRY})
on conflict (name) do update set expires_at = greatest(log.expires_at, excluded.expires_at), entries = array(
  select distinct entry collate "C" from unnest(${UNEXPIRED_ENTRIES} || excluded.entries) as entry
  order by 1 desc limit ${MAX_LOG_ENTRIES}
)`,
};

/** Returns the first rows of `candidates` that fill a page, and with each how many candidates there are. */
const pageOf = (candidates: string, order: string): string => `
select name, entries, candidates from (
  select *, count(*) over () as candidates,
    sum(octet_length(entries)) over (order by ${order}) - octet_length(entries) as bytes_before
  from (${candidates}) as candidate
) as measured where bytes_before < ${PAGE_BYTES} order by ${order}`;

/** Reads a page of the shared logs after the name $2: those with the names $1, or all for null. */
const READ_SHARED: Statement = {
  name: 'lock_read_page_of_logs',
  lowPriority: true,
  text: (names) =>
    pageOf(
      `select name, to_json(entries)::text as entries from ${names.logs}
      where expires_at > clock_timestamp() and ($2::text is null or name > $2::text)
        and ($1::text[] is null or name = any($1::text[])) and left(name, ${ARCHIVE_PREFIX.length}) <> '${ARCHIVE_PREFIX}'
      order by name limit ${ROWS_PER_PAGE}`,
      'name',
    ),
};

/** Reads a page of the logs $1: for each, the latest $3 entries since the time $2. A missing log has a row too. */
const READ_ARCHIVE: Statement = {
  name: 'lock_read_archive',
  lowPriority: true,
  text: (names) =>
    pageOf(
      `select wanted.name, place, to_json(array(
        select entry from ${names.logs} as log, unnest(log.entries) as entry
        where log.name = wanted.name and log.expires_at > clock_timestamp()
          and entry collate "C" >= lpad(wanted.since::text, 15, '0')
        order by entry collate "C" desc limit wanted.most
      ))::text as entries
      from unnest($1::text[], $2::bigint[], $3::int[]) with ordinality as wanted (name, since, most, place)`,
      'place',
    ),
};

/** The table with the shared logs and the archive. Reads take pages, between which the statements of locks are sent. */
export class LogTable implements LogArchive {
  readonly #query: Query;

  constructor(query: Query) {
    this.#query = query;
  }

  async replace(log: string, removed: readonly string[], added: readonly string[], keepForMs: number): Promise<void> {
    if (added.length === 0) await this.#query(log, REMOVE, [log, removed]);
    else await this.#query(log, REPLACE, [log, added, keepForMs, removed]);
  }

  async add(log: string, entries: readonly string[], keepForMs: number): Promise<void> {
    const latest = [...new Set(entries)].sort().slice(-MAX_LOG_ENTRIES);
    await this.#query(log, ADD_TO_ARCHIVE, [ARCHIVE_PREFIX + log, latest, keepForMs]);
  }

  async read(queries: readonly ArchiveQuery[]): Promise<SharedLogs> {
    const rows: Row[] = [];
    while (rows.length < queries.length) {
      const batch = queries.slice(rows.length, rows.length + ROWS_PER_PAGE);
      const names = batch.map(({ log }) => ARCHIVE_PREFIX + log);
      const values = [names, batch.map(({ since }) => since), batch.map(({ count }) => count)];
      rows.push(...(await this.#query('', READ_ARCHIVE, values)));
    }
    const logs = rows.map((row, index) => [queries[index]!.log, entriesOf(row)] as const);
    return new Map(logs.filter(([, entries]) => entries.length > 0));
  }

  /** Returns the shared logs with these names, or all. */
  async readShared(names: readonly string[] | undefined): Promise<SharedLogs> {
    const rows: Row[] = [];
    for (;;) {
      const page = await this.#query('', READ_SHARED, [names ?? null, rows.at(-1)?.['name'] ?? null]);
      rows.push(...page);
      const candidates = Number(page[0]?.['candidates'] ?? 0);
      const isLast = page.length === candidates && candidates < ROWS_PER_PAGE;
      if (isLast) return new Map(rows.map((row) => [row['name']!, entriesOf(row)]));
    }
  }
}

function entriesOf({ entries }: Row): string[] {
  return JSON.parse(entries!) as string[];
}
