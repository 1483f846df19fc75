import type { SqlNames } from './schema.js';

/** The clock of the server in µs, the unit of fencing tokens. */
export const CLOCK_US = '(extract(epoch from clock_timestamp()) * 1000000)::bigint';

/** `CLOCK_US`, read once for all rows. The keys of one lock then get the same token, and no fence has to be raised. */
export const SHARED_CLOCK_US = `(select ${CLOCK_US})`;

/** For how long a row of the fences keeps its key after the release, in ms. */
export const KEPT_MS = 'ceil(extract(epoch from kept_until - clock_timestamp()) * 1000)';

/** The time after this many ms. */
export const inMs = (ms: string): string => `clock_timestamp() + ${ms} * interval '1 ms'`;

/** Returns a query for all held advisory locks with a 64-bit number, which `pg_locks` shows as two halves. */
export const advisoryLocks = (mode: 'ExclusiveLock' | 'ShareLock'): string => `
  select ((classid::bigint << 32) | objid::bigint) as id, pid from pg_locks
  where locktype = 'advisory' and objsubid = 1 and granted and mode = '${mode}'
    and database = (select oid from pg_database where datname = current_database())`;

/**
 * A query for those rows of `requested` whose row in the fences meets the condition. It locks these rows one after the
 * other, because a join could take them in any order.
 */
export const lockFences = (names: SqlNames, condition: string, mode: 'share' | 'no key update'): string => `
  select requested.* from requested cross join lateral (
    select from ${names.fences} as fence where fence.id = requested.id and ${condition} for ${mode}
  ) as locked_row`;

/**
 * Writes the owner and a new token into the row of each key. `granted` has no row for a key that is kept after its
 * release. `on conflict` locks the row before it reads `kept_until`, so this waits for a release that is writing it.
 * @param source selects the id, the readable key, the owner and the lowest token
 * @param condition what an existing row must meet as well
 */
export const grant = (names: SqlNames, source: string, condition = 'true'): string => `
granted as (
  insert into ${names.fences} as fence (id, key, owner, token) ${source}
  on conflict (id) do update
    set token = greatest(fence.token + 1, excluded.token), key = excluded.key, owner = excluded.owner, kept_until = null
    where (fence.kept_until is null or fence.kept_until <= clock_timestamp()) and ${condition}
  returning id, token
)`;

/** For how long the key with this id is kept after its release, in ms. */
export const keptMsOf = (names: SqlNames, id: string): string =>
  `(select ${KEPT_MS} from ${names.fences} as fence where fence.id = ${id})`;

/**
 * Whether other sessions wait for a key, after its release. The order matters: a waiter first takes the shared lock
 * that shows it, and then tries to acquire the key. So either the release sees the waiter, or the waiter gets the key.
 */
export const hasWaiters = (isFree: string, waiters = 'waiters'): string =>
  `${isFree} and not pg_try_advisory_xact_lock(${waiters})`;

/**
 * Notifies other sessions that wait for a key. That costs a write to disk, so it is sent only if there are any. A server
 * commits one notification at a time, so the statement can get a lock timeout after it has changed advisory locks.
 */
export const notifyWaiters = (names: SqlNames, isFree: string, id = 'id', waiters = 'waiters'): string => `
  case when ${hasWaiters(isFree, waiters)}
    then pg_notify('${names.releases}', ${id}::text) end as notified`;
