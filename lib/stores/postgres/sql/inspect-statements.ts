import { batched, ifSameValues, sharedRead, type CallStatement } from '../session/statement.js';
import { advisoryLocks, KEPT_MS } from './expressions.js';
import type { SqlNames } from './schema.js';

/** Reads `pg_locks` only twice for all keys, because that briefly blocks the lock table. */
function inspect(
  name: string,
  lastDone: (names: SqlNames) => string,
): CallStatement<{ id: 'bigint'; waiters: 'bigint' }> {
  return batched({
    name,
    priority: 'low',
    parameters: { id: 'bigint', waiters: 'bigint' },
    merge: ifSameValues,
    text: (requested, names) => `
with ${requested},
held as materialized (select id from (${advisoryLocks('ExclusiveLock')}) as held where id in (select id from requested)),
shared as materialized (
  select id from (${advisoryLocks('ShareLock')}) as shared
  where id in (select id from requested) or id in (select waiters from requested)
)
select place, token, owner, ${KEPT_MS} as kept_ms, ${lastDone(names)} as last_done,
  requested.id in (select id from held) as locked,
  (select count(*) from shared where shared.id = requested.id) as readers,
  (select count(*) from shared where shared.id = requested.waiters) as waiters
from requested left join ${names.fences} using (id)`,
  });
}

/** Reads the state of a lock. */
export const INSPECT = inspect(
  'lock_inspect',
  (names) => `(
    select encode(work, 'hex') from ${names.done} as done
    where done.id = requested.id and forgotten_at > clock_timestamp() order by done_at desc limit 1
  )`,
);

/** Like `INSPECT`, without the table of completed work, which may be missing or closed to the role. */
export const INSPECT_LOCK = inspect('lock_inspect_lock', () => 'null');

/** How many rows of the table one `LIST` reads. That takes a few ms, in which renewals have to wait. */
const LIST_BATCH = 5000;

/**
 * Lists locked keys, in the order of their ids. Every granted or kept key has a row in the table. The result has at
 * least one row, with the last id that was read (`last`) and whether more may follow (`more`).
 */
export const LIST = sharedRead({
  name: 'lock_list',
  priority: 'low',
  parameters: { after_id: 'bigint', prefix: 'text', limit: 'int' },
  text: (names) => `
with batch as materialized (
  select id, key, owner, token, kept_until from ${names.fences} where id > $1::bigint order by id limit ${LIST_BATCH}
),
held as materialized (${advisoryLocks('ExclusiveLock')}),
shared as materialized (select id, count(*) as readers from (${advisoryLocks('ShareLock')}) as reader group by id),
found as (
  select id, key, owner, token, ${KEPT_MS} as kept_ms, id in (select id from held) as locked, readers
  from batch left join shared using (id)
  where starts_with(key, $2::text) and (kept_until > clock_timestamp() or id in (select id from held) or readers > 0)
  order by id limit $3::int
)
select found.*, progress.last, progress.more
from (select max(id) as last, count(*) = ${LIST_BATCH} as more from batch) as progress left join found on true
order by found.id`,
});
