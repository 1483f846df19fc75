import { after, batched } from '../session/statement.js';
import { inMs, lockFences } from './expressions.js';
import type { SqlNames } from './schema.js';

/** `work`: the name of the work, `ms`: for how long to remember it. */
const MARK_PARAMETERS = { id: 'bigint', work: 'bytea', ms: 'float8' } as const;

const writeMarks = (names: SqlNames, source: string): string => `
insert into ${names.done} (id, work, done_at, forgotten_at)
select id, work, clock_timestamp(), ${inMs('ms')} from ${source}
on conflict (id, work) do update set done_at = excluded.done_at, forgotten_at = excluded.forgotten_at`;

/**
 * Marks work as done if `owner` still owns the key. After a release by force, it returns no row. `for share` keeps the
 * row of the key from changing before the mark is committed. So the next owner sees the mark, also if this statement
 * does not run on the session that holds the lock.
 */
export const MARK_DONE = batched({
  name: 'lock_mark_done',
  parameters: { ...MARK_PARAMETERS, owner: 'text' },
  key: 'id',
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
  key: 'id',
  text: (requested, names) => `with ${requested} ${writeMarks(names, 'requested')}`,
});

/** Returns a row if the work is marked as done. */
export const IS_DONE = batched({
  name: 'lock_is_done',
  priority: 'low',
  parameters: { id: 'bigint', work: 'bytea' },
  key: 'id',
  repeatsKey: true,
  text: (requested, names) => `
with ${requested}
select place from requested
where (select forgotten_at from ${names.done} as done where (done.id, done.work) = (requested.id, requested.work))
  > clock_timestamp()`,
});

/** `IS_DONE` after a grant. A refusal would waste that grant, and the next attempt would add to the overload. */
export const IS_DONE_UNDER_LOCK: typeof IS_DONE = { ...IS_DONE, priority: 'background' };
