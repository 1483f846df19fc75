import { MAX_LOG_ENTRIES, PAGE_BYTES } from '../../support/shared-logs.js';
import { batched, ifSameValues, sharedRead } from '../session/statement.js';
import { inMs } from './expressions.js';

/**
 * The logs of the archive are rows of the same table, so that it needs no migration and no further rights.
 * Their names have no space, so that no reader takes them for the shared logs of a job.
 */
export const ARCHIVE_PREFIX = '%archive:';
export const ROWS_PER_PAGE = 100;
/** Writes to one log are merged up to this many removed entries, so that each merge takes a limited time. */
const MAX_MERGED_REMOVALS = 200;

const UNEXPIRED_ENTRIES = "case when log.expires_at > clock_timestamp() then log.entries else '{}' end";

const IS_ARCHIVE = `starts_with(log.name, '${ARCHIVE_PREFIX}')`;

const SHARED_ENTRIES = `array(
  select entry from (
    select entry, position
    from unnest(${UNEXPIRED_ENTRIES} || excluded.entries) with ordinality as each (entry, position)
    where position > cardinality(${UNEXPIRED_ENTRIES})
      or entry not in (select unnest(removed) from requested where requested.name = log.name)
    order by position desc limit ${MAX_LOG_ENTRIES}
  ) as latest order by position
)`;

const ARCHIVED_ENTRIES = `array(
  select distinct entry collate "C" from unnest(${UNEXPIRED_ENTRIES} || excluded.entries) as entry
  order by 1 desc limit ${MAX_LOG_ENTRIES}
)`;

/**
 * Adds entries to a log. Both kinds of logs have the same statement, so that the start of a run takes one query.
 * - A shared log appends them, loses the `removed` ones, and is kept for `ms`.
 * - A log of the archive is kept for at least `ms`. Its entries begin with their time, which orders them.
 */
export const ADD = batched({
  name: 'lock_add_to_log',
  priority: 'background',
  parameters: { name: 'text', added: 'text[]', ms: 'float8', removed: 'text[]' },
  merge: (first, { name, added, ms, removed }) => {
    if (name.startsWith(ARCHIVE_PREFIX))
      return { name, added: latestOf([...first.added, ...added]), ms: Math.max(first.ms, ms), removed };
    if (first.removed.length > MAX_MERGED_REMOVALS) return undefined;
    const allAdded = [...first.added.filter((entry) => !removed.includes(entry)), ...added];
    return { name, added: allAdded.slice(-MAX_LOG_ENTRIES), ms, removed: [...first.removed, ...removed] };
  },
  text: (requested, names) => `
with ${requested}
insert into ${names.logs} as log (name, entries, expires_at) select name, added, ${inMs('ms')} from requested
on conflict (name) do update set
  expires_at = case when ${IS_ARCHIVE} then greatest(log.expires_at, excluded.expires_at) else excluded.expires_at end,
  entries = case when ${IS_ARCHIVE} then ${ARCHIVED_ENTRIES} else ${SHARED_ENTRIES} end`,
});

/** Removes entries from a log. A log without entries expires. */
export const REMOVE = batched({
  name: 'lock_remove_from_log',
  priority: 'background',
  parameters: { name: 'text', removed: 'text[]' },
  merge: (first, second) => {
    const removed = [...first.removed, ...second.removed];
    return removed.length > MAX_MERGED_REMOVALS ? undefined : { name: first.name, removed };
  },
  text: (requested, names) => `
with ${requested},
found as materialized (
  select requested.* from requested cross join lateral (
    select from ${names.logs} as log where log.name = requested.name and entries && removed for no key update
  ) as locked_row
)
update ${names.logs} as log set
  entries = array(
    select entry from unnest(entries) with ordinality as each (entry, position)
    where entry <> all(removed) order by position
  ),
  expires_at = case when entries <@ removed then clock_timestamp() else expires_at end
from found where log.name = found.name`,
});

/** Returns those of the entries that the archive keeps. */
export function latestOf(entries: readonly string[]): string[] {
  return [...new Set(entries)].sort().slice(-MAX_LOG_ENTRIES);
}

/** Returns the first rows of `candidates` that fill a page, and with each how many candidates there are. */
const pageOf = (candidates: string, order: 'name' | 'place'): string => `
select ${order}, entries, candidates from (
  select *, count(*) over () as candidates,
    sum(octet_length(entries)) over (order by ${order}) - octet_length(entries) as bytes_before
  from (${candidates}) as candidate
) as measured where bytes_before < ${PAGE_BYTES} order by ${order}`;

/** Reads a page of the shared logs after a name, or the first page. */
export const READ_ALL_SHARED = sharedRead({
  name: 'lock_read_page_of_logs',
  priority: 'low',
  parameters: { after_name: 'text or null' },
  text: (names) =>
    pageOf(
      `select name, to_json(entries)::text as entries from ${names.logs}
      where expires_at > clock_timestamp() and ($1::text is null or name > $1::text)
        and left(name, ${ARCHIVE_PREFIX.length}) <> '${ARCHIVE_PREFIX}'
      order by name limit ${ROWS_PER_PAGE}`,
      'name',
    ),
});

/** Reads a shared log. A missing log has a row too, but one that doesn't fit on the page has none. */
export const READ_SHARED = batched({
  name: 'lock_read_log',
  priority: 'low',
  parameters: { name: 'text' },
  merge: ifSameValues,
  text: (requested, names) => `
with ${requested} ${pageOf(
    `select place, coalesce((
      select to_json(entries)::text from ${names.logs} as log
      where log.name = requested.name and expires_at > clock_timestamp()
    ), '[]') as entries from requested`,
    'place',
  )}`,
});

/** Like `READ_SHARED`, for the latest entries of a log of the archive: at most `most`, from the time `since` on. */
export const READ_ARCHIVE = batched({
  name: 'lock_read_archive',
  priority: 'low',
  parameters: { name: 'text', since: 'bigint', most: 'int' },
  repeatsKey: true,
  merge: ifSameValues,
  text: (requested, names) => `
with ${requested} ${pageOf(
    `select place, to_json(array(
      select entry from ${names.logs} as log, unnest(log.entries) as entry
      where log.name = requested.name and log.expires_at > clock_timestamp()
        and entry collate "C" >= lpad(since::text, 15, '0')
      order by entry collate "C" desc limit most
    ))::text as entries from requested`,
    'place',
  )}`,
});
