import { Backoff } from '../../common/backoff.js';
import { pause } from '../../common/promises.js';
import type { Row } from './session/pg-client.js';
import type { ReconnectingSession } from './session/reconnecting-session.js';
import type { Session } from './session/session.js';
import { batched, sessionStatement } from './session/statement.js';
import { advisoryLocks, lockFences, notifyWaiters } from './sql/expressions.js';
import type { AdvisoryId, SqlNames } from './sql/schema.js';

/*
 * Only the session that holds an advisory lock can release it. So a release by force first writes into the row of the
 * key that its lock has ended, and then notifies the holder, which reads the row and releases the lock. Every role can
 * send such a notification, but only one that may update the table can change the row.
 */

/** Sets `kept_until`, which is null while a lock is held, in the rows that meet the condition. */
const endLocks = (names: SqlNames, condition: string): string => `
found as materialized (${lockFences(names, condition, 'no key update')}),
ended as (
  update ${names.fences} as fence set kept_until = clock_timestamp() from found where fence.id = found.id
  returning found.*
)`;

const holders = (mode: 'ExclusiveLock' | 'ShareLock'): string => `
holder as materialized (select * from (${advisoryLocks(mode)}) as held where id in (select id from requested))`;

/** Ends the lock of a key, or its time after a release. Returns a row if the key was locked. */
const END_LOCK = batched({
  name: 'lock_end_lock',
  parameters: { id: 'bigint', waiters: 'bigint', expected_owner: 'text or null' },
  text: (requested, names) => {
    const isLocked = 'kept_until > clock_timestamp() or fence.id in (select id from holder)';
    return `
with ${requested}, ${holders('ExclusiveLock')},
${endLocks(names, `(expected_owner is null or owner = expected_owner) and (${isLocked})`)}
select place, ${notifyWaiters(names, 'true')} from ended`;
  },
});

/**
 * Notifies the session that still holds a lock that has ended, and returns a row for it. There may be no row in the
 * table if the session took the lock without this module. If the lock is a transaction, the server ends its session.
 * `first_pid`: the process id of the session that was notified first, or null.
 */
const NOTIFY_HOLDER = batched({
  name: 'lock_notify_holder',
  parameters: { id: 'bigint', first_pid: 'int or null' },
  text: (requested, names) => `
with ${requested}, ${holders('ExclusiveLock')}
select place, holder.pid, activity.usename as role, fence.owner,
  case when activity.state like 'idle in transaction%' then pg_terminate_backend(holder.pid)
    else pg_notify('${names.forced}', holder.id::text) is null end as notified
from requested join holder using (id)
  left join ${names.fences} as fence using (id) left join pg_stat_activity as activity using (pid)
where (first_pid is null or holder.pid = first_pid) and (fence.id is null or fence.kept_until is not null)`,
});

/**
 * Ends the locks of the readers that hold a key now: their sessions release those that are older than `kept_until`.
 * Returns a row if there are any. They may still hold the key for a moment.
 */
const END_READERS = batched({
  name: 'lock_end_readers',
  parameters: { id: 'bigint' },
  text: (requested, names) => `
with ${requested}, ${holders('ShareLock')}, ${endLocks(names, 'fence.id in (select id from holder)')}
select place, pg_notify('${names.forced}', id::text) as notified from ended`,
});

/** Returns those of the locks that have ended, and when, in µs. */
const FIND_ENDED = sessionStatement({
  name: 'lock_find_ended',
  parameters: { ids: 'bigint[]' },
  text: (names) => `
select id, (extract(epoch from kept_until) * 1000000)::bigint as ended_at from ${names.fences}
where id = any($1::bigint[]) and kept_until is not null`,
});

/**
 * Releases a lock that another session may hold, by notifying the holder until it responds. Returns false if there was
 * nothing to release.
 * @throws LockUnavailableError that names the session with the lock, if it has not responded after about `timeout`
 */
export async function forceRelease(
  key: string,
  expectedOwner: string | undefined,
  connection: ReconnectingSession,
): Promise<boolean> {
  const id = connection.idOf(key);
  if (expectedOwner === undefined && (await connection.query(key, END_READERS, { id: id.lock })).length > 0)
    return true;
  const values = { id: id.lock, waiters: id.waiters, expected_owner: expectedOwner };
  const wasLocked = (await connection.query(key, END_LOCK, values)).length > 0;
  if (!wasLocked && expectedOwner !== undefined) return false;
  let pid: number | undefined;
  const backoff = new Backoff(10, Infinity);
  for (let count = 0, waitedMs = 0; ; waitedMs += backoff.pauseMs(count++)) {
    const [holder] = await connection.query(key, NOTIFY_HOLDER, { id: id.lock, first_pid: pid });
    if (!holder) return wasLocked;
    pid = holder['pid'] ? Number(holder['pid']) : undefined;
    if (waitedMs >= connection.settings.timeoutMs) {
      throw connection.toUnavailable(key, new Error(describeUnresponsive(holder)));
    }
    await pause(connection.runtime, backoff.pauseMs(count));
  }
}

function describeUnresponsive({ pid, role, owner }: Row): string {
  return (
    `session ${pid} of role ${role} does not release it (last known owner: ${owner ?? 'none'}). Its process may be ` +
    'frozen or disconnected, or the session took the advisory lock without this ' +
    `module. \`select pg_terminate_backend(${pid})\` ends the session and releases all its locks`
  );
}

/** Finds the locks of this process that another process has ended by force. */
export class ForceReleaseListener {
  readonly #unchecked = new Set<AdvisoryId>();
  #isChecking = false;

  constructor(private readonly onEnded: (lock: AdvisoryId, endedAtUs: number) => void) {}

  /** Reads whether the lock has ended. Sends one statement at a time, as any client can cause many notifications. */
  async check(session: Session, lock: AdvisoryId): Promise<void> {
    this.#unchecked.add(lock);
    if (this.#isChecking) return;
    this.#isChecking = true;
    try {
      while (this.#unchecked.size > 0) {
        const ids = [...this.#unchecked];
        this.#unchecked.clear();
        for (const row of await session.query(FIND_ENDED, { ids })) this.onEnded(row['id']!, Number(row['ended_at']));
      }
    } finally {
      this.#isChecking = false;
    }
  }
}
