import { pause } from '../../../common/promises.js';
import type { Runtime } from '../../../common/runtime.js';
import type { PostgresSettings } from '../postgres.options.js';
import { isLockTimeout, type Row } from './pg-client.js';
import { IS_READ_ONLY, ON_PRIMARY } from './heartbeat.js';
import type { Session } from './session.js';
import { sessionStatement, type ParameterTypes, type SessionStatement, type Values } from './statement.js';

/*
 * Advisory locks are not replicated, and a primary that was replaced keeps answering its sessions. So the holders on the
 * old primary must notice the change, and the new primary must grant nothing before they have.
 */

/** The server waits for its synchronous standby, so that each write of a new session would occupy another backend. */
export class CommitsBlockedError extends Error {}

/** Covers the queries that a heartbeat waits behind, and a difference between the clocks of the two servers. */
const PROMOTION_MARGIN_MS = 1000;

/**
 * A commit waits for the synchronous standby only if it has written something. A row lock is such a write. It changes no
 * row, and this kind doesn't block a grant. The table has a row for each held lock, so it is never empty when it matters.
 * The statement doesn't wait for a locked table, because the next primary expects a commit with each heartbeat.
 */
const COMMIT_A_WRITE = sessionStatement({
  label: 'commit_a_write',
  priority: 'urgent',
  text: (names) => `
select set_config('lock_timeout', '1', true);
select from ${names.fences} order by id limit 1 for key share skip locked`,
});

/** A write that needs no table. It is only the second choice, because tools for change data capture receive it. */
const COMMIT_A_MESSAGE = sessionStatement({
  label: 'commit_a_message',
  priority: 'urgent',
  text: `select pg_logical_emit_message(true, 'nestjs-fenced-lock', 'heartbeat')`,
});

const FIND_READ_ONLY = sessionStatement({
  label: 'find_read_only',
  text: `select ${IS_READ_ONLY} as read_only, ${ON_PRIMARY}`,
});

/** Finds commits of this application that have waited for the standby for `ms`, also those of closed connections. */
const FIND_BLOCKED_COMMITS = sessionStatement({
  label: 'find_blocked_commits',
  parameters: { ms: 'float8' },
  text: `
select from pg_stat_activity
where wait_event = 'SyncRep' and usename = session_user and application_name = current_setting('application_name')
  and coalesce(query_start, backend_start) < clock_timestamp() - $1::float8 * interval '1 ms'`,
});

/** On a promoted standby, the time of the last commit of the old primary that arrived here. Otherwise empty. */
export const LAST_REPLICATED_COMMIT = `coalesce(case when pg_last_wal_receive_lsn() is not null
  then extract(epoch from pg_last_xact_replay_timestamp())::text end, '')`;

const FIND_PROMOTION = sessionStatement({
  label: 'find_promotion',
  text: `select ${LAST_REPLICATED_COMMIT} as last_commit, extract(epoch from clock_timestamp()) as now`,
});

type Commit = (statement: SessionStatement) => Promise<unknown>;

/**
 * Lets each ping of the session, and so each renewal, fail unless the server is still the primary. It must accept
 * writes, and its synchronous standby, if it has one, must confirm a commit. Otherwise the session ends.
 * @param commit runs a statement and commits it
 */
export function requirePrimary(session: Session, commit: Commit = (statement) => session.query(statement)): void {
  session.heartbeat.checkEachPing(async (ping) => {
    if (ping['read_only'] === 't') {
      const reason = new Error('the server has become read-only, as it does in a switchover');
      session.abort(reason);
      throw reason;
    }
    if (ping['synchronous'] !== 't') return;
    await commit(COMMIT_A_WRITE).catch((error: Error & { readonly code?: string }) => {
      // A missing table or right says nothing about a failover, and attempts report it.
      if (error.code?.startsWith('42')) return undefined;
      if (!isLockTimeout(error)) throw error;
      return commit(COMMIT_A_MESSAGE).catch((reason: Error) => {
        session.abort(reason);
        throw reason;
      });
    });
  });
}

/**
 * For a session that is read-only from its start. It stays open, because tools can read locks with it. It ends when new
 * connections to the same address can write, because it is then on the old primary of a switchover.
 */
export function lookForPrimary(session: Session, newSession: () => Session): void {
  let probe: Session | undefined;
  const compare = async (other: Session): Promise<void> => {
    await other.connect();
    // In this order, because the server of the session may just have become writable, and have granted locks.
    if ((await isReadOnly(other)) || !(await isReadOnly(session))) return;
    session.abort(new Error('the server is read-only, and its address now leads to one that accepts writes'));
  };
  const endProbe = (): void => {
    probe?.abort(new Error('the search for the primary has ended'));
    probe = undefined;
  };
  session.heartbeat.checkEachPing(async (ping) => {
    if (ping['read_only'] !== 't') return requirePrimary(session);
    // If the probe fails, the next ping starts another one.
    if (!probe) void compare((probe = newSession())).then(endProbe, endProbe);
  });
}

export async function isReadOnly(session: Session): Promise<boolean> {
  const [row] = await session.query(FIND_READ_ONLY);
  return row?.['read_only'] === 't';
}

/**
 * Call this before a new session writes anything.
 * @returns the `LAST_REPLICATED_COMMIT` that it has waited for. Undefined if the server withholds it.
 * @throws CommitsBlockedError
 */
export async function whenReadyForLocks(
  session: Session,
  settings: PostgresSettings,
  runtime: Runtime,
): Promise<string | undefined> {
  await refuseBlockedCommits(session, settings);
  return outwaitOldPrimary(session, settings, runtime);
}

/**
 * A backend that waits for the standby doesn't notice that its client has left. If each new session tried to write, they
 * would soon take all connections of the server. Those that already wait keep their keys until the standby is back.
 */
async function refuseBlockedCommits(session: Session, { timeoutMs }: PostgresSettings): Promise<void> {
  const blocked = await queryIfOffered(session, FIND_BLOCKED_COMMITS, { ms: timeoutMs / 2 });
  if (blocked.length === 0) return;
  throw new CommitsBlockedError(
    'the server commits nothing, because its synchronous standby does not answer. Start the standby, or remove it from synchronous_standby_names',
  );
}

/**
 * Resolves when no holder on the previous primary can rely on its lock any more. With a synchronous standby, each of
 * their heartbeats was a commit that this server has. The first one that fails ends their session within `timeout`.
 */
async function outwaitOldPrimary(
  session: Session,
  settings: PostgresSettings,
  runtime: Runtime,
): Promise<string | undefined> {
  const [row] = await queryIfOffered(session, FIND_PROMOTION, {});
  const lastCommit = row?.['last_commit'] ?? undefined;
  if (!lastCommit) return lastCommit;
  // The time is negative if the clock of the old primary was ahead.
  const passedMs = Math.max(0, (Number(row!['now']) - Number(lastCommit)) * 1000);
  const leftMs = settings.heartbeatMs + settings.timeoutMs + PROMOTION_MARGIN_MS - passedMs;
  if (leftMs > 0) await pause(runtime, leftMs, undefined, true);
  return lastCommit;
}

/** Returns no rows if the server refuses the statement. Some services withhold the state of their replication. */
export function queryIfOffered<P extends ParameterTypes>(
  session: Session,
  statement: SessionStatement<P>,
  values: Values<P>,
): Promise<readonly Row[]> {
  return session.query(statement, values).catch((error: unknown) => {
    if (session.lostReason) throw error;
    return [];
  });
}
