import { after, batched } from '../session/statement.js';
import { advisoryLocks, CLOCK_US, hasWaiters, KEPT_MS } from './expressions.js';
import { forEachId } from './lock-statements.js';

/** The number of the advisory lock with which a session shows that it waits for the readers of the key `id`. */
const WAITING_WRITER = '(id # 1)';

/**
 * Like `ACQUIRE`, for a number of readers, unless an exclusive attempt waits for readers. The row of the key is only
 * added if it is missing, so that readers don't wait for each other. `for share` waits for a release that is keeping
 * the key. The session takes its lock after all such waits, once for each reader.
 * Returns a row for each reader. Granted if they have a token, which is the time of the grant.
 */
export const ACQUIRE_SHARED = batched({
  name: 'lock_acquire_shared',
  lockTable: 'takes',
  priority: 'low',
  parameters: { id: 'bigint', key: 'text', readers: 'int' },
  text: (requested, names) => `
with ${requested},
permission as materialized (select *, pg_try_advisory_xact_lock_shared(${WAITING_WRITER}) as permitted from requested),
attempt as materialized (
  select *, case when permitted then pg_try_advisory_xact_lock_shared(id) else false end as locked from permission
),
added as (
  insert into ${names.fences} (id, key, token) select id, key, ${CLOCK_US} from attempt where locked
  on conflict (id) do nothing returning id
),
checked as materialized (
  select *, case when locked then (
    select ${KEPT_MS} from ${names.fences} as fence where fence.id = attempt.id for share
  ) end as kept_ms
  from attempt where ${after('added')}
)
select place, not permitted as shared, kept_ms,
  case when not locked or kept_ms > 0 then null when pg_try_advisory_lock_shared(id) then ${CLOCK_US} end as token
from checked cross join generate_series(1, readers) where ${after('checked')}`,
});

/** Like `UNDO_ACQUIRE`, for one reader. */
export const UNDO_ACQUIRE_SHARED = forEachId('lock_undo_shared', () => 'pg_advisory_unlock_shared(id)', {
  repeatsKey: true,
});

/**
 * Releases the lock of a reader. `is_last`: whether this session has no other reader of the key. It notifies nobody,
 * because after any failure the session must end: a repetition could release the lock of another reader.
 */
export const RELEASE_SHARED = batched({
  name: 'lock_release_shared',
  lockTable: 'frees',
  parameters: { id: 'bigint', waiters: 'bigint', is_last: 'boolean' },
  repeatsKey: true,
  text: (requested) => `
with ${requested},
release as materialized (select *, pg_advisory_unlock_shared(id) as released from requested)
select place, released, ${hasWaiters('released and is_last')} as has_waiters
from release`,
});

/** Keeps new readers away from a key. Returns no row if no readers hold it. */
export const ANNOUNCE_WRITER = batched({
  name: 'lock_announce_writer',
  priority: 'low',
  parameters: { id: 'bigint' },
  text: (requested) => `
with ${requested},
shared as materialized (select id from (${advisoryLocks('ShareLock')}) as reader where id in (select id from requested))
select place, pg_try_advisory_lock(${WAITING_WRITER}) as announced from requested where id in (select id from shared)`,
});

/** `notifies`: whether the statement notifies the sessions that wait for the key. */
export const STOP_ANNOUNCING = batched({
  name: 'lock_stop_announcing',
  parameters: { id: 'bigint', notifies: 'boolean' },
  text: (requested, names) => `
with ${requested}
select place, pg_advisory_unlock(${WAITING_WRITER}), case when notifies then pg_notify('${names.releases}', id::text) end
from requested`,
});
