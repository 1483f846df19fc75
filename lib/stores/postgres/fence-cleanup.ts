import type { Row } from './session/pg-client.js';
import type { Session } from './session/session.js';
import { sessionStatement } from './session/statement.js';
import { MIN_ADVISORY_ID } from './sql/schema.js';
import { CLOCK_US } from './sql/expressions.js';

/** Tokens follow the clock, so a key whose row was deleted gets a higher one unless the clock is set back by more. */
const RETENTION_US = 86_400_000_000;
const BATCH = 500;

const BECOME_CLEANER = sessionStatement({
  label: 'become_cleaner',
  priority: 'low',
  text: (names) => `select pg_try_advisory_lock(${names.cleanup}) as locked`,
});

/**
 * Deletes old rows of one batch. `delete` checks its conditions again once it has locked a row. It waits
 * for none, because a statement that grants several keys may wait for this one.
 */
const DELETE_OLD_ROWS = sessionStatement({
  name: 'lock_delete_old_rows',
  priority: 'low',
  parameters: { after_id: 'bigint' },
  text: (names) => `
with batch as materialized (select id from ${names.fences} where id > $1::bigint order by id limit ${BATCH}),
unused as materialized (
  select id from ${names.fences} where id in (select id from batch) and token < ${CLOCK_US} - ${RETENTION_US}
  for update skip locked
),
deleted as (
  delete from ${names.fences} as fence
  where id in (select id from unused) and token < ${CLOCK_US} - ${RETENTION_US}
    and (kept_until is null or kept_until <= clock_timestamp())
    and not exists (
      select from pg_locks
      where locktype = 'advisory' and objsubid = 1 and ((classid::bigint << 32) | objid::bigint) = fence.id
    )
  returning 1
)
select max(id) as last from batch`,
});

/** Deletes the forgotten work of one batch, and waits for no row either. `after_work` is hexadecimal. */
const DELETE_FORGOTTEN_WORK = sessionStatement({
  name: 'lock_delete_forgotten_work',
  priority: 'low',
  parameters: { after_id: 'bigint', after_work: 'text' },
  text: (names) => `
with batch as materialized (
  select id, work from ${names.done} where (id, work) > ($1::bigint, decode($2::text, 'hex'))
  order by id, work limit ${BATCH}
),
forgotten as materialized (
  select id, work from ${names.done} where (id, work) in (select id, work from batch) and forgotten_at <= clock_timestamp()
  for update skip locked
),
deleted as (delete from ${names.done} where (id, work) in (select id, work from forgotten))
select id, encode(work, 'hex') as work from batch order by batch.id desc, batch.work desc limit 1`,
});

const DELETE_EXPIRED_LOGS = sessionStatement({
  label: 'delete_expired_logs',
  priority: 'low',
  text: (names) => `
delete from ${names.logs}
where name in (select name from ${names.logs} where expires_at <= clock_timestamp() for update skip locked)`,
});

/**
 * Deletes the rows of keys that were not locked for a day, of forgotten work, and of expired logs. One process does it
 * hourly, in small batches.
 */
export class FenceCleanup {
  #isCleaner = false;

  constructor(
    private readonly session: Session,
    /** Behind a transaction pool, every process cleans, because the lock of the cleaner would stay on a shared backend. */
    private readonly isPooled = false,
  ) {}

  async run(): Promise<void> {
    const { session } = this;
    if (!this.isPooled && !this.#isCleaner) {
      const [row] = await session.query(BECOME_CLEANER);
      if (row?.['locked'] !== 't') return;
      this.#isCleaner = true;
    }
    let last: string | null = MIN_ADVISORY_ID;
    while (last !== null) last = (await session.query(DELETE_OLD_ROWS, { after_id: last }))[0]?.['last'] ?? null;
    let work: Row | undefined = { id: MIN_ADVISORY_ID, work: '' };
    while (work)
      [work] = await session.query(DELETE_FORGOTTEN_WORK, { after_id: work['id']!, after_work: work['work']! });
    await session.query(DELETE_EXPIRED_LOGS);
  }
}
