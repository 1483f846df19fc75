import type { Statement } from '../session/session.js';
import type { SqlNames } from './schema.js';

/** The clock of the server in µs, the unit of fencing tokens. */
export const CLOCK_US = '(extract(epoch from clock_timestamp()) * 1000000)::bigint';

const KEPT_MS = 'ceil(extract(epoch from kept_until - clock_timestamp()) * 1000)';

/**
 * Writes the owner and a new token into the row of the key. `granted` has no row if the key is kept after its release.
 * `on conflict` locks the row before it reads `kept_until`, so this waits for a release that is writing it.
 * By default, $1: id of the lock, $2: readable key, $3: owner.
 */
const grant = (names: SqlNames, token: string, from = '', values = '$1::bigint, $2::text, $3::text'): string => `
granted as (
  insert into ${names.fences} as fence (id, key, owner, token)
  select ${values}, ${token} ${from}
  on conflict (id) do update
    set token = greatest(fence.token + 1, excluded.token), key = excluded.key, owner = excluded.owner, kept_until = null
    where fence.kept_until is null or fence.kept_until <= clock_timestamp()
  returning id, token
)`;

/** For how long a key that was not granted is kept after its release, in ms. */
const keptMs = (names: SqlNames): string => `
  case when not exists (select from granted) then (
    select ${KEPT_MS} from ${names.fences} where id = $1::bigint
  ) end as kept_ms`;

/**
 * Takes the advisory lock of a key, and then its next token. The order matters: a session reads and writes the token
 * only while it holds the lock, so each grant sees the one before it. If the key is kept after its release, the lock is
 * released again.
 * $1: id of the lock, $2: readable key, $3: owner. Granted if the row has a token.
 */
export const ACQUIRE: Statement = {
  name: 'lock_acquire',
  lockTable: 'takes',
  lowPriority: true,
  text: (names) => `
with attempt as materialized (select pg_try_advisory_lock($1::bigint) as locked),
${grant(names, CLOCK_US, 'from attempt where locked')}
select (select token from granted) as token,
  case when locked and not exists (select from granted) then pg_advisory_unlock($1::bigint) end as unlocked,
  ${keptMs(names)}
from attempt`,
  // Two sessions can't wait for each other's rows, because each only writes those of the keys that it has locked.
  many: {
    name: 'lock_acquire_many',
    text: (names) => `
with attempt as materialized (
  select *, pg_try_advisory_lock(id) as locked
  from unnest($1::bigint[], $2::text[], $3::text[]) with ordinality as requested (id, key, owner, place)
),
${grant(names, CLOCK_US, 'from attempt where locked', 'id, key, owner')}
select token, case when locked and token is null then pg_advisory_unlock(id) end as unlocked,
  case when token is null then (select ${KEPT_MS} from ${names.fences} where id = attempt.id) end as kept_ms
from attempt left join granted using (id) order by place`,
  },
};

/**
 * Like `ACQUIRE`, after the release of the lock that this session has on the key. Notifies nobody, and returns no row if
 * the session doesn't have that lock.
 */
export const PASS_ON: Statement = {
  name: 'lock_pass_on',
  text: (names) => `
with release as materialized (select pg_advisory_unlock($1::bigint) as released),
attempt as materialized (select released, pg_try_advisory_lock($1::bigint) as locked from release where released),
${grant(names, CLOCK_US, 'from attempt where locked')}
select released, (select token from granted) as token,
  case when locked and not exists (select from granted) then pg_advisory_unlock($1::bigint) end as unlocked
from attempt`,
};

/** Returns the `many` of a statement that calls one function for the id $1. */
const forEachId = (name: string, expression: string): Statement => ({
  name,
  text: `select ${expression} from unnest($1::bigint[]) with ordinality as requested (id, place) order by place`,
});

/** Releases the advisory lock $1 of an attempt that failed: the statement may have taken it. */
export const UNDO_ACQUIRE: Statement = { name: 'lock_undo', text: 'select pg_advisory_unlock($1::bigint)' };

/** The number of the advisory lock with which a session shows that it waits for the readers of the key $1. */
const WAITING_WRITER = '($1::bigint # 1)';

/**
 * Like `ACQUIRE`, for a reader, unless an exclusive attempt waits for readers. The row of the key is only added if it is
 * missing, so that readers don't wait for each other. `for share` waits for a release that is keeping the key.
 * The session takes its lock after all such waits. Until then the transaction has it, so a timeout leaves nothing behind.
 * $1: id of the lock, $2: readable key. Granted if the row has a token, which is the time of the grant.
 */
export const ACQUIRE_SHARED: Statement = {
  name: 'lock_acquire_shared',
  lockTable: 'takes',
  lowPriority: true,
  text: (names) => `
with permitted as materialized (select pg_try_advisory_xact_lock_shared(${WAITING_WRITER}) as permitted),
attempt as materialized (
  select permitted, case when permitted then pg_try_advisory_xact_lock_shared($1::bigint) else false end as locked
  from permitted
),
added as (
  insert into ${names.fences} (id, key, token) select $1::bigint, $2::text, ${CLOCK_US} from attempt where locked
  on conflict (id) do nothing returning id
),
kept as materialized (
  select ${KEPT_MS} as ms from ${names.fences} where id = $1::bigint and (select locked from attempt) for share
),
result as materialized (
  select permitted, locked, (select ms from kept where ms > 0) as kept_ms, (select id from added) as added from attempt
)
select not permitted as shared, kept_ms,
  case when not locked or kept_ms is not null then null
    when pg_try_advisory_lock_shared($1::bigint) then ${CLOCK_US} end as token
from result`,
};

/** Like `UNDO_ACQUIRE`, for a reader. */
export const UNDO_ACQUIRE_SHARED: Statement = {
  name: 'lock_undo_shared',
  text: 'select pg_advisory_unlock_shared($1::bigint)',
};

/** Like `RELEASE`, for a reader. $3: whether it was the last one of this session. */
export const RELEASE_SHARED: Statement = {
  name: 'lock_release_shared',
  lockTable: 'frees',
  text: (names) => `
with release as materialized (select pg_advisory_unlock_shared($1::bigint) as released)
select released,
  case when released and $3::boolean and not pg_try_advisory_xact_lock($2::bigint)
    then pg_notify('${names.releases}', $1::bigint::text) end as notified
from release`,
};

/**
 * Releases a key, and then notifies other sessions that wait for it. The order matters: a waiter first takes the shared
 * lock that shows it, and then tries to acquire the key. So either this statement sees the waiter, or the waiter gets
 * the key. A notification costs a write to disk, so it is sent only if another session waits.
 * $1: id of the lock, $2: id of its waiters, $3: whether the lock is marked as held by Postgres only.
 */
export const RELEASE: Statement = {
  name: 'lock_release',
  lockTable: 'frees',
  text: (names) => `
with release as materialized (select pg_advisory_unlock($1::bigint) as released)
select released,
  case when $3::boolean then pg_advisory_unlock_shared(${names.postgresOnly}) end as unmarked,
  case when released and not pg_try_advisory_xact_lock($2::bigint)
    then pg_notify('${names.releases}', $1::bigint::text) end as notified
from release`,
  many: {
    name: 'lock_release_many',
    text: (names) => `
with release as materialized (
  select *, pg_advisory_unlock(id) as released
  from unnest($1::bigint[], $2::bigint[], $3::boolean[]) with ordinality as requested (id, waiters, marked, place)
)
select released,
  case when marked then pg_advisory_unlock_shared(${names.postgresOnly}) end as unmarked,
  case when released and not pg_try_advisory_xact_lock(waiters) then pg_notify('${names.releases}', id::text) end as notified
from release order by place`,
  },
};

/**
 * Releases a key, and keeps others from taking it for a while: `kept_until` is written before the lock is released, and
 * another attempt waits for the row until this is committed. After a release by force, the key is not kept.
 * $1: id of the lock, $2: readable key, $3: owner, $4: how long to keep the key, in ms.
 */
export const RELEASE_KEEPING: Statement = {
  name: 'lock_release_keeping',
  lockTable: 'frees',
  text: (names) => `
with kept as (
  insert into ${names.fences} as fence (id, key, owner, token, kept_until)
  values ($1::bigint, $2::text, $3::text, ${CLOCK_US}, clock_timestamp() + $4::float8 * interval '1 ms')
  on conflict (id) do update set kept_until = coalesce(fence.kept_until, excluded.kept_until)
  returning id
)
select pg_advisory_unlock(id) as released from kept`,
};

/** Raises the token of the key $1 to $3 if $2 still owns it. After a release by force, it returns no row. */
export const RAISE_FENCE: Statement = {
  name: 'lock_raise_fence',
  text: (names) => `
update ${names.fences} set token = $3::bigint
where id = $1::bigint and owner = $2::text and token <= $3::bigint and kept_until is null
returning token`,
};

/** $1: id of the lock, $2: name of the work, $3: for how long to remember it, in ms. */
const markDone = (names: SqlNames, from = ''): string => `
insert into ${names.done} (id, work, done_at, forgotten_at)
select $1::bigint, $2::bytea, clock_timestamp(), clock_timestamp() + $3::float8 * interval '1 ms' ${from}
on conflict (id, work) do update set done_at = excluded.done_at, forgotten_at = excluded.forgotten_at
returning id`;

/**
 * Marks work as done if $4 still owns the key. After a release by force, it returns no row. `for share` keeps the row of
 * the key from changing before the mark is committed. So the next owner sees the mark, also if this statement does not
 * run on the session that holds the lock.
 */
export const MARK_DONE: Statement = {
  name: 'lock_mark_done',
  text: (names) => `
with owned as materialized (
  select from ${names.fences} where id = $1::bigint and owner = $4::text and kept_until is null for share
)
${markDone(names, 'from owned')}`,
};

/** Marks work as done without a check, because Redis has the lock. */
export const REMEMBER_DONE: Statement = { name: 'lock_remember_done', text: (names) => markDone(names) };

export const IS_DONE: Statement = {
  name: 'lock_is_done',
  lowPriority: true,
  text: (names) => `
select from ${names.done} where id = $1::bigint and work = $2::bytea and forgotten_at > clock_timestamp()`,
};

/** Like `ACQUIRE`, for a lock that is a transaction. */
export const WRITE_TOKEN: Statement = {
  text: (names) => `with ${grant(names, CLOCK_US)} select (select token from granted) as token, ${keptMs(names)}`,
};

/** Keeps the key of a lock that is a transaction, before that ends. Parameters are those of `RELEASE_KEEPING`. */
export const KEEP: Statement = {
  text: (names) => `
insert into ${names.fences} as fence (id, key, owner, token, kept_until)
values ($1::bigint, $2::text, $3::text, ${CLOCK_US}, clock_timestamp() + $4::float8 * interval '1 ms')
on conflict (id) do update set kept_until = excluded.kept_until`,
};

export const LISTEN_FOR_RELEASES: Statement = { text: (names) => `listen ${names.releases}` };

/** Shows other sessions that this one waits. It only tries, as another application may hold a lock with this number. */
export const START_WAITING: Statement = {
  name: 'lock_start_waiting',
  lockTable: 'takes',
  lowPriority: true,
  text: 'select pg_try_advisory_lock_shared($1::bigint) as locked',
  many: forEachId('lock_start_waiting_many', 'pg_try_advisory_lock_shared(id) as locked'),
};
export const STOP_WAITING: Statement = {
  name: 'lock_stop_waiting',
  lockTable: 'frees',
  text: 'select pg_advisory_unlock_shared($1::bigint)',
  many: forEachId('lock_stop_waiting_many', 'pg_advisory_unlock_shared(id)'),
};

/**
 * Reads the failover state and locks its row, so the state can't change before the statement ends. `permitted` has a
 * row only if the condition is met, and the statement takes its locks only then.
 */
const ifFailoverState = (names: SqlNames, condition: string): string => `
failover as materialized (select state, epoch, token_ceiling from ${names.failover} where id = 1 for share),
permitted as materialized (select token_ceiling from failover where ${condition})`;

/**
 * The result of an attempt that depends on the failover state. The lock is released again if the key is kept after its
 * release, or if the lock could not be marked as held by Postgres only.
 */
const resultInState = (names: SqlNames, wasHeld: string): string => `
select exists (select from permitted) as permitted,
  coalesce((select marked from mark), true) as marked,
  (select token from granted where (select marked from mark)) as token,
  case when (select locked from attempt) and not ${wasHeld} and not coalesce((select marked from mark), false)
    then pg_advisory_unlock($1::bigint) end as unlocked,
  ${keptMs(names)}`;

/** Like `ACQUIRE`, if the failover state is $4. In POSTGRES, also marks the lock as held by Postgres only. */
export const ACQUIRE_IN_STATE: Statement = {
  name: 'lock_acquire_in_state',
  lockTable: 'takes',
  lowPriority: true,
  text: (names) => `
with ${ifFailoverState(names, 'state = $4::text')},
attempt as materialized (select token_ceiling, pg_try_advisory_lock($1::bigint) as locked from permitted),
${grant(names, `greatest(${CLOCK_US}, token_ceiling + 1)`, 'from attempt where locked')},
mark as materialized (
  select case when $4::text = 'POSTGRES' then pg_try_advisory_lock_shared(${names.postgresOnly}) else true end as marked
  from granted
)
${resultInState(names, 'false')}`,
};

/**
 * Takes over a lock that its owner holds on Redis, with its token, and marks it as held by Postgres only. If this
 * session holds the lock already and it was released by force, its row has a `kept_until`, and it stays released.
 * $1: id of the lock, $2: readable key, $3: owner, $4: expected epoch of the state DRAINING, $5: token, $6: whether
 * this session holds the lock already, $7: whether it is already marked.
 */
export const MIGRATE: Statement = {
  name: 'lock_migrate',
  lockTable: 'takes',
  text: (names) => `
with ${ifFailoverState(names, "state = 'DRAINING' and epoch = $4::bigint")},
attempt as materialized (
  select case when $6::boolean then true else pg_try_advisory_lock($1::bigint) end as locked from permitted
),
granted as (
  insert into ${names.fences} as fence (id, key, owner, token)
  select $1::bigint, $2::text, $3::text, $5::bigint from attempt where locked
  on conflict (id) do update
    set token = greatest(fence.token, excluded.token), key = excluded.key, owner = excluded.owner, kept_until = null
    where fence.kept_until is null or (not $6::boolean and fence.kept_until <= clock_timestamp())
  returning token
),
mark as materialized (
  select case when $7::boolean then true else pg_try_advisory_lock_shared(${names.postgresOnly}) end as marked
  from granted
)
${resultInState(names, '$6::boolean')}`,
};

/** `MIGRATE` for a lock that this session holds already, and that needs no more space. */
export const MIGRATE_HELD: Statement = { name: 'lock_migrate', text: MIGRATE.text };

/**
 * Marks a held lock as held by Postgres only, unless it already is ($1). It returns no row in any state but POSTGRES,
 * and `marked` is false only while a change to REDIS checks whether such locks exist.
 */
export const MARK_POSTGRES_ONLY: Statement = {
  name: 'lock_mark_postgres_only',
  text: (names) => `
with ${ifFailoverState(names, "state = 'POSTGRES'")}
select case when $1::boolean then true else pg_try_advisory_lock_shared(${names.postgresOnly}) end as marked
from permitted`,
};

export const UNMARK_POSTGRES_ONLY: Statement = {
  name: 'lock_unmark_postgres_only',
  text: (names) => `select pg_advisory_unlock_shared(${names.postgresOnly})`,
};

/** Returns a query for all held advisory locks with a 64-bit number, which `pg_locks` shows as two halves. */
export const advisoryLocks = (mode: 'ExclusiveLock' | 'ShareLock'): string => `
  select ((classid::bigint << 32) | objid::bigint) as id, pid from pg_locks
  where locktype = 'advisory' and objsubid = 1 and granted and mode = '${mode}'
    and database = (select oid from pg_database where datname = current_database())`;

/**
 * Like `RELEASE`, and counts the other sessions that wait, before one of them gets the key. Reading `pg_locks` briefly
 * blocks the lock table, so only a busy key does that, and not each time. $1: id of the lock, $2: id of its waiters.
 */
export const RELEASE_COUNTING: Statement = {
  name: 'lock_release_counting',
  lockTable: 'frees',
  text: (names) => `
with others as materialized (
  select count(*) as waiting from (${advisoryLocks('ShareLock')}) as waiter
  where waiter.id = $2::bigint and pid <> pg_backend_pid()
),
release as materialized (select waiting, pg_advisory_unlock($1::bigint) as released from others)
select released, waiting,
  case when released and not pg_try_advisory_xact_lock($2::bigint)
    then pg_notify('${names.releases}', $1::bigint::text) end as notified
from release`,
};

/** Keeps new readers away from the key $1, if readers hold it. */
export const ANNOUNCE_WRITER: Statement = {
  name: 'lock_announce_writer',
  lowPriority: true,
  text: `
select pg_try_advisory_lock(${WAITING_WRITER}) as announced
where exists (select from (${advisoryLocks('ShareLock')}) as reader where reader.id = $1::bigint)`,
};

/** $2: whether the statement notifies the sessions that wait for the key. */
export const STOP_ANNOUNCING: Statement = {
  name: 'lock_stop_announcing',
  text: (names) => `
select pg_advisory_unlock(${WAITING_WRITER}),
  case when $2::boolean then pg_notify('${names.releases}', $1::bigint::text) end`,
};

const inspect = (names: SqlNames, done: string): string => `
select token, owner, ${KEPT_MS} as kept_ms, ${done} as last_done,
  exists (select from (${advisoryLocks('ExclusiveLock')}) as held where held.id = requested.id) as locked,
  (select count(*) from (${advisoryLocks('ShareLock')}) as reader where reader.id = requested.id) as readers,
  (select count(*) from (${advisoryLocks('ShareLock')}) as waiting where waiting.id = $2::bigint) as waiters
from (values ($1::bigint)) as requested (id) left join ${names.fences} using (id)`;

/** Reads `pg_locks` twice for all keys, because that briefly blocks the lock table. */
const inspectMany = (names: SqlNames, done: string): string => `
with held as materialized (select id from (${advisoryLocks('ExclusiveLock')}) as held where id = any($1::bigint[])),
shared as materialized (
  select id from (${advisoryLocks('ShareLock')}) as shared where id = any($1::bigint[]) or id = any($2::bigint[])
)
select token, owner, ${KEPT_MS} as kept_ms, ${done} as last_done, requested.id in (select id from held) as locked,
  (select count(*) from shared where shared.id = requested.id) as readers,
  (select count(*) from shared where shared.id = requested.waiters) as waiters
from unnest($1::bigint[], $2::bigint[]) with ordinality as requested (id, waiters, place)
  left join ${names.fences} using (id)
order by place`;

const lastDone = (names: SqlNames): string => `(
    select encode(work, 'hex') from ${names.done} as done
    where done.id = requested.id and forgotten_at > clock_timestamp() order by done_at desc limit 1
  )`;

/** Reads the state of the lock $1 with the waiters $2. */
export const INSPECT: Statement = {
  name: 'lock_inspect',
  lowPriority: true,
  text: (names) => inspect(names, lastDone(names)),
  many: { name: 'lock_inspect_many', text: (names) => inspectMany(names, lastDone(names)) },
};

/** Like `INSPECT`, without the table of completed work, which a database from an earlier version may lack. */
export const INSPECT_LOCK: Statement = {
  name: 'lock_inspect_lock',
  lowPriority: true,
  text: (names) => inspect(names, 'null'),
  many: { name: 'lock_inspect_lock_many', text: (names) => inspectMany(names, 'null') },
};

/** How many rows of the table one `LIST` reads. That takes a few ms, in which renewals have to wait. */
const LIST_BATCH = 5000;

/**
 * Lists locked keys, in the order of their ids. Every granted or kept key has a row in the table. The result has at
 * least one row, with the last id that was read (`last`) and whether more may follow (`more`).
 * $1: the id to continue after, $2: prefix of the keys, $3: maximum number of keys.
 */
export const LIST: Statement = {
  name: 'lock_list',
  lowPriority: true,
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
};
