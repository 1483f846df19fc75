import { after, batched } from '../session/statement.js';
import { grant, hasWaiters, inMs, KEPT_MS, lockFences, SHARED_CLOCK_US } from './expressions.js';
import { ATTEMPT_PARAMETERS } from './lock-statements.js';
import type { SqlNames } from './schema.js';

/** `work`: the name of the work, `ms`: for how long to remember it. */
const MARK_PARAMETERS = { id: 'bigint', work: 'bytea', ms: 'float8' } as const;

const writeMarks = (names: SqlNames, source: string, doneAt = 'clock_timestamp()'): string => `
insert into ${names.done} (id, work, done_at, forgotten_at)
select id, work, ${doneAt}, ${inMs('ms')} from ${source}
on conflict (id, work) do update set done_at = excluded.done_at, forgotten_at = excluded.forgotten_at`;

const isMarked = (names: SqlNames, work: string): string => `
  (select forgotten_at from ${names.done} as done where (done.id, done.work) = (requested.id, ${work})) > clock_timestamp()`;

/**
 * Marks work as done if `owner` still owns the key. After a release by force, it returns no row. `for share` keeps the
 * row of the key from changing before the mark is committed. So the next owner sees the mark, also if this statement
 * does not run on the session that holds the lock.
 */
export const MARK_DONE = batched({
  name: 'lock_mark_done',
  parameters: { ...MARK_PARAMETERS, owner: 'text' },
  text: (requested, names) => `
with ${requested},
owned as materialized (${lockFences(names, 'fence.owner = requested.owner and kept_until is null', 'share')}),
marked as (${writeMarks(names, `owned where ${after('owned')}`)})
select place from owned`,
});

/** Marks work as done without a check, because Redis has the lock. */
export const REMEMBER_DONE = batched({
  name: 'lock_remember_done',
  parameters: MARK_PARAMETERS,
  text: (requested, names) => `with ${requested} ${writeMarks(names, 'requested')}`,
});

/** Returns a row if the work is marked as done. */
export const IS_DONE = batched({
  name: 'lock_is_done',
  priority: 'low',
  parameters: { id: 'bigint', work: 'bytea' },
  repeatsKey: true,
  text: (requested, names) => `
with ${requested}
select place from requested
where ${isMarked(names, 'requested.work')}`,
});

/** `IS_DONE` after a grant. A refusal would waste that grant, and the next attempt would add to the overload. */
export const IS_DONE_UNDER_LOCK: typeof IS_DONE = { ...IS_DONE, priority: 'background' };

/**
 * Like `ACQUIRE`, unless the key has one of the marks `works`, whose names are hexadecimal. Then `marks` has their places.
 *
 * The snapshot of a statement is older than its advisory lock, so it can lack the mark of the last holder. It has all
 * marks if the key had no holder when it was taken, and has had none since:
 * - `is_settled`: the snapshot has no row for the key, or one with `kept_until`, whose owner can't add a mark any more.
 *   Otherwise the caller must read the marks again.
 * - The grant needs the token that the snapshot has. If another one came in between, the attempt `is_outdated`.
 */
export const ACQUIRE_UNLESS_MARKED = batched({
  name: 'lock_acquire_unless_marked',
  lockTable: 'takes',
  priority: 'low',
  parameters: { ...ATTEMPT_PARAMETERS, works: 'text[]' },
  text: (requested, names) => `
with ${requested},
seen as materialized (
  select requested.*, last_token, coalesce(has_ended, true) as is_settled, kept_ms, array(
    select position - 1 from unnest(works) with ordinality as mark (name, position)
    where ${isMarked(names, "decode(mark.name, 'hex')")}
  ) as marks
  from requested left join lateral (
    select token as last_token, kept_until is not null as has_ended, ${KEPT_MS} as kept_ms
    from ${names.fences} as fence where fence.id = requested.id limit 1
  ) as fence on true
),
attempt as materialized (select *, case when marks = '{}' then pg_try_advisory_xact_lock(id) end as locked from seen),
${grant(
  names,
  `select id, key, owner, ${SHARED_CLOCK_US} from attempt where locked`,
  'fence.token = (select last_token from attempt where attempt.id = fence.id)',
)}
select place, case when token is null then null when pg_try_advisory_lock(id) then token end as token,
  to_json(marks) as marks, is_settled, kept_ms, locked and token is null and coalesce(kept_ms, -1) < 0 as is_outdated
from attempt left join granted using (id) where ${after('granted')}`,
});

/**
 * Like `RELEASE_KEEPING`, and first writes the marks `works` for their `times` if `owner` still owns the key.
 *
 * The advisory lock ends before the commit. But each grant writes the row of the key, which this statement has changed,
 * so the next one waits until the marks are committed. It notifies nobody, because a notification that fails would roll
 * back the marks, but not the release. Without a `minHold`, `kept_until` lies far back, in case the clock is set back.
 */
export const RELEASE_MARKING = batched({
  name: 'lock_release_marking',
  lockTable: 'frees',
  parameters: { id: 'bigint', owner: 'text', keep_ms: 'float8', waiters: 'bigint', works: 'text[]', times: 'text[]' },
  text: (requested, names) => `
with ${requested},
owned as materialized (${lockFences(names, 'fence.owner = requested.owner and kept_until is null', 'no key update')}),
ended as (
  update ${names.fences} as fence set kept_until = case when keep_ms > 0 then ${inMs('keep_ms')} else 'epoch' end
  from owned where fence.id = owned.id returning fence.id
),
mark as (
  select id, decode(name, 'hex') as work, time::float8 as ms, position
  from owned, unnest(works, times) with ordinality as each (name, time, position) where ${after('owned')}
),
marked as (${writeMarks(names, 'mark', "(select clock_timestamp()) + position * interval '1 microsecond'")} returning id),
release as materialized (
  select *, pg_advisory_unlock(id) as released from requested where ${after('ended')} and ${after('marked')}
)
select place, released, id in (select id from ended) as is_owner, ${hasWaiters('released')} as has_waiters
from release`,
});
