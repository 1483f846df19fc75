import { after, batched, type CallStatement } from '../session/statement.js';
import { CLOCK_US, grant, inMs, keptMsOf } from './expressions.js';
import { ATTEMPT_PARAMETERS, forEachId } from './lock-statements.js';
import type { SqlNames } from './schema.js';

/**
 * Reads the failover state and locks its row, so the state can't change before the statement ends. `permission` has the
 * rows of `requested`, and whether the state meets their condition.
 */
const checkState = (names: SqlNames, condition: string): string => `
failover as materialized (select state, epoch, token_ceiling from ${names.failover} where id = 1 for share),
permission as materialized (select *, coalesce((select ${condition} from failover), false) as permitted from requested)`;

/** The transaction has the locks while it waits for rows, so an error leaves neither a lock nor a mark behind. */
const ATTEMPT = `
attempt as materialized (
  select *, case when permitted then pg_try_advisory_xact_lock(id) else false end as locked from permission
)`;

/**
 * Ends an attempt that depends on the failover state, after all waits for rows. The session takes the lock unless the
 * key is kept after its release, or the lock could not be marked as held by Postgres only.
 */
const markAndLock = (names: SqlNames, needsMark: string, lock = 'pg_try_advisory_lock(id)'): string => `
mark as materialized (
  select place, id, permitted, granted.token,
    case when granted.token is not null and ${needsMark} then pg_try_advisory_lock_shared(${names.postgresOnly})
      else true end as marked
  from attempt left join granted using (id) where ${after('granted')}
)
select place, permitted, marked, case when token is null or not marked then null when ${lock} then token end as token,
  case when token is null then ${keptMsOf(names, 'mark.id')} end as kept_ms
from mark`;

const TOKEN_ABOVE_CEILING = `greatest(${CLOCK_US}, (select token_ceiling + 1 from failover))`;

const grantInState = (names: SqlNames): string => `${checkState(names, 'state = expected_state')}, ${ATTEMPT},
${grant(names, `select id, key, owner, ${TOKEN_ABOVE_CEILING} from attempt where locked`)}`;

/** Like `ACQUIRE`, in the expected failover state. In POSTGRES, also marks the lock as held by Postgres only. */
export const ACQUIRE_IN_STATE = batched({
  name: 'lock_acquire_in_state',
  lockTable: 'takes',
  priority: 'low',
  parameters: { ...ATTEMPT_PARAMETERS, expected_state: 'text' },
  text: (requested, names) => `
with ${requested}, ${grantInState(names)},
${markAndLock(names, "expected_state = 'POSTGRES'")}`,
});

/**
 * Like `PASS_ON`, and grants the key only in the expected failover state. It changes no mark: the new lock inherits that
 * of the released one.
 */
export const PASS_ON_IN_STATE = batched({
  name: 'lock_pass_on_in_state',
  parameters: { ...ATTEMPT_PARAMETERS, expected_state: 'text' },
  text: (requested, names) => `
with ${requested}, ${grantInState(names)},
release as materialized (
  select place, id, permitted, pg_advisory_unlock(id) as released from attempt where ${after('granted')}
)
select place, permitted, true as marked, released,
  case when token is null or not released then null when pg_try_advisory_lock(id) then token end as token
from release left join granted using (id)`,
});

const MIGRATION_PARAMETERS = {
  ...ATTEMPT_PARAMETERS,
  expected_epoch: 'bigint',
  redis_token: 'bigint',
  needs_mark: 'boolean',
} as const;

/**
 * Returns a statement that takes over a lock that its owner holds on Redis, with its token, in the expected epoch of
 * DRAINING. With `needs_mark`, it marks the lock as held by Postgres only. If this session holds the lock already and it
 * was released by force, its row has a `kept_until`, and it stays released.
 */
function migrate(name: string, isHeld: boolean): CallStatement<typeof MIGRATION_PARAMETERS> {
  return batched({
    name,
    ...(isHeld ? {} : { lockTable: 'takes' }),
    parameters: MIGRATION_PARAMETERS,
    text: (requested, names) => `
with ${requested}, ${checkState(names, "state = 'DRAINING' and epoch = expected_epoch")}, ${ATTEMPT},
granted as (
  insert into ${names.fences} as fence (id, key, owner, token)
  select id, key, owner, redis_token from attempt where locked
  on conflict (id) do update
    set token = greatest(fence.token, excluded.token), key = excluded.key, owner = excluded.owner, kept_until = null
    where fence.kept_until is null ${isHeld ? '' : 'or fence.kept_until <= clock_timestamp()'}
  returning id, token
),
${markAndLock(names, 'needs_mark', isHeld ? 'true' : undefined)}`,
  });
}

export const MIGRATE = migrate('lock_migrate', false);
export const MIGRATE_HELD = migrate('lock_migrate_held', true);

/**
 * Keeps a key that was released on Redis, unless a later lock has replaced its `minHold`. It takes no advisory lock,
 * because the session of a broken connection or of an outdated holder may have that for long. A `minHold` that has ended
 * is no later lock, whatever its token: in a row that 0.9.5 or an earlier release has stored, that is from the clock of
 * the server.
 */
export const COPY_MIN_HOLD = batched({
  name: 'lock_copy_min_hold',
  priority: 'low',
  parameters: { ...ATTEMPT_PARAMETERS, token: 'bigint', ms: 'float8' },
  text: (requested, names) => `
with ${requested},
kept as (
  insert into ${names.fences} as fence (id, key, owner, token, kept_until)
  select id, key, owner, token, ${inMs('ms')} from requested
  on conflict (id) do update
    set token = greatest(fence.token, excluded.token), key = excluded.key, owner = excluded.owner,
      kept_until = excluded.kept_until
    where fence.token <= excluded.token or fence.kept_until <= clock_timestamp()
)
select place from requested`,
});

/**
 * Marks a held lock as held by Postgres only, unless it already is. It returns no row in any state but POSTGRES, and
 * `marked` is false only while a change to REDIS checks whether such locks exist.
 */
export const MARK_POSTGRES_ONLY = batched({
  name: 'lock_mark_postgres_only',
  parameters: { id: 'bigint', is_marked: 'boolean' },
  text: (requested, names) => `
with ${requested}, ${checkState(names, "state = 'POSTGRES'")}
select place, case when is_marked then true else pg_try_advisory_lock_shared(${names.postgresOnly}) end as marked
from permission where permitted`,
});

/** Removes the mark of one lock. The id only keeps the call behind the release of that lock. */
export const UNMARK_POSTGRES_ONLY = forEachId(
  'lock_unmark_postgres_only',
  (names) => `pg_advisory_unlock_shared(${names.postgresOnly})`,
);

/** Raises the token of a key that Redis has granted. It returns a row only in the expected epoch of the state REDIS. */
export const RECORD_FUTURE_TOKEN = batched({
  name: 'lock_record_future_token',
  priority: 'low',
  parameters: { id: 'bigint', key: 'text', token: 'bigint', expected_epoch: 'bigint' },
  text: (requested, names) => `
with ${requested}, ${checkState(names, "state = 'REDIS' and epoch = expected_epoch")},
recorded as (
  insert into ${names.fences} as fence (id, key, token) select id, key, token from permission where permitted
  on conflict (id) do update set token = greatest(fence.token, excluded.token)
)
select place from permission where permitted`,
});
