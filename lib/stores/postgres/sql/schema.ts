import { hash } from 'node:crypto';
import { checkNamespace } from '../../../common/lock-key.js';
import { PROTOCOL_VERSION } from '../../support/protocol-version.js';

const LONE_SURROGATE = /\p{Surrogate}/u;

/** The signed 64-bit number of an advisory lock, as decimal text: a JavaScript number cannot hold it. */
export type AdvisoryId = string;

export const MIN_ADVISORY_ID: AdvisoryId = (-(2n ** 63n)).toString();

/** The two advisory locks of one key. Two keys have the same ids only by chance (2⁻⁶⁴), and then exclude each other. */
export interface LockId {
  /** Locked exclusively by the session that holds the key. */
  readonly lock: AdvisoryId;
  /** Locked in shared mode by each session that waits for the key. */
  readonly waiters: AdvisoryId;
}

/** Computes one hash for both ids, because this runs for nearly each lock. */
export function lockId(key: string, namespace?: string): LockId {
  const digest = sha256('lock', namespace, key);
  return { lock: signed64(digest, 0), waiters: signed64(digest, 1) };
}

/** Returns the id of an advisory lock that belongs to no key. The names are hashed, so they must never change. */
export function advisoryId(name: 'alone' | 'tables' | 'cleaning' | 'state', namespace?: string): AdvisoryId {
  return signed64(sha256(name, namespace, ''), 0);
}

/** Held while the tables are created: two sessions that create them at once fail, in spite of `if not exists`. */
export const CREATE_TABLES_LOCK = advisoryId('tables');

function sha256(name: string, namespace: string | undefined, key: string): string {
  const prefix = namespace === undefined ? `nestjs-fenced-lock:${name}:` : `nestjs-fenced-lock:${name}@${namespace}:`;
  if (!LONE_SURROGATE.test(key)) return hash('sha256', prefix + key);
  // UTF-8 encodes all lone surrogates alike, so hash such keys as UTF-16. No UTF-8 text begins with the byte 0xff.
  return hash('sha256', Buffer.concat([Buffer.from(prefix), Buffer.of(0xff), Buffer.from(key, 'utf16le')]));
}

/** Returns the first (0) or the second (1) 64 bits of a hexadecimal text. */
function signed64(hex: string, index: 0 | 1): string {
  return BigInt.asIntN(64, BigInt(`0x${hex.slice(index * 16, (index + 1) * 16)}`)).toString();
}

/** Returns the key with U+0000 and lone surrogates escaped, which Postgres text can't contain. Only the id is exact. */
export function readableKey(key: string): string {
  return key.replace(/[\u0000\p{Surrogate}]/gu, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** The tables, notification channels and advisory locks of one namespace. */
export interface SqlNames {
  readonly fences: string;
  readonly done: string;
  readonly logs: string;
  readonly failover: string;
  readonly instances: string;
  /** The channel for releases. Each message is the advisory id of the released key. */
  readonly releases: string;
  /** The channel for releases by force. Each message is the advisory id of a lock that may have ended. */
  readonly forced: string;
  /** The channel for changes of the failover state. */
  readonly stateChanges: string;
  /** Locked in shared mode once for each lock that only Postgres has. While it is, Redis can't take over again. */
  readonly postgresOnly: AdvisoryId;
  /** Locked in shared mode by each session that has read the failover state. It outlasts a drop of the tables. */
  readonly stateReaders: AdvisoryId;
  /** Held by the one process that deletes old rows. */
  readonly cleanup: AdvisoryId;
}

export function sqlNames(namespace?: string): SqlNames {
  if (namespace !== undefined) checkNamespace(namespace);
  // A namespace contains no underscore, so two namespaces never get the same table.
  const suffix = namespace === undefined ? '' : `_${namespace.replaceAll('-', '_')}`;
  return {
    fences: `distributed_lock_fence${suffix}`,
    done: `distributed_lock_done${suffix}`,
    logs: `distributed_lock_log${suffix}`,
    failover: `distributed_lock_failover${suffix}`,
    instances: `distributed_lock_instance${suffix}`,
    releases: `distributed_lock_release${suffix}`,
    forced: `distributed_lock_force${suffix}`,
    stateChanges: `distributed_lock_state${suffix}`,
    postgresOnly: advisoryId('alone', namespace),
    stateReaders: advisoryId('state', namespace),
    cleanup: advisoryId('cleaning', namespace),
  };
}

/** An expression for the protocol version of the tables. 0 if there are none, or if it was never recorded. */
export const readProtocol = ({ fences }: SqlNames): string =>
  `coalesce(substring(obj_description(to_regclass('${fences}'), 'pg_class') from '^protocol (\\d+)')::int, 0)`;

/** A list of expressions for the ids of all tables. Those of missing tables are null. */
export const tablesOf = ({ fences, done, logs, failover, instances }: SqlNames): string =>
  [fences, done, logs, failover, instances].map((table) => `to_regclass('${table}')`).join(', ');

/** A condition on `pg_roles` for the roles with which Supabase runs requests from browsers. */
export const API_ROLES = "rolname in ('anon', 'authenticated') and not rolcanlogin";

/**
 * Returns the SQL that creates the tables, for a migration of your own. Without one, the store creates them when it
 * first connects, in the first schema of the search path. Each namespace of `forRoot` has its own tables.
 * @throws LockOptionsError for a namespace that is not valid.
 */
export function schemaSql({ namespace }: { readonly namespace?: string | undefined } = {}): string {
  const names = sqlNames(namespace);
  return `-- One row per key: its last fencing token, and until when it stays locked after its release.
create table if not exists ${names.fences} (
  id bigint primary key,
  key text not null,
  token bigint not null,
  owner text,
  kept_until timestamptz
) with (fillfactor = 70);

-- One row per piece of work that is done: the option \`once\`. The id is that of the key, and work is its name in UTF-8.
create table if not exists ${names.done} (
  id bigint not null,
  work bytea not null,
  done_at timestamptz not null,
  forgotten_at timestamptz not null,
  primary key (id, work),
  unique (id, done_at, work)
);

-- One row per log: the history of scheduled jobs.
create table if not exists ${names.logs} (
  name text primary key,
  entries text[] not null,
  expires_at timestamptz not null
);

-- One row: which store grants locks, if Postgres is the fallback of Redis.
create table if not exists ${names.failover} (
  id int primary key check (id = 1),
  state text not null check (state in ('REDIS', 'DRAINING', 'POSTGRES', 'BOTH')),
  epoch bigint not null,
  reason text not null,
  lease_ms bigint not null,
  ttl_ms bigint not null,
  token_floor bigint not null,
  token_lead bigint not null,
  token_ceiling bigint not null
);

-- One row per instance of the application: whether it can reach Redis.
create table if not exists ${names.instances} (
  instance text primary key,
  redis text not null check (redis in ('up', 'down', 'unsure')),
  seen_at timestamptz not null,
  counts_until timestamptz not null
);

-- Supabase grants new tables to the roles of its HTTP API, which must not see or change locks.
do $$ declare target record; begin
  for target in
    select class.oid::regclass as name, rolname from pg_class as class, pg_roles as role
    where class.oid in (${tablesOf(names)})
      and ${API_ROLES} and role.oid <> relowner and pg_has_role(relowner, 'usage')
  loop
    execute format('revoke all on %s from %I', target.name, target.rolname);
  end loop;
end $$;

-- The highest protocol version of the instances that use these tables. Only their owner can change it.
do $$ begin
  if ${readProtocol(names)} < ${PROTOCOL_VERSION} then
    comment on table ${names.fences} is 'protocol ${PROTOCOL_VERSION}';
  end if;
exception when insufficient_privilege then null;
end $$;
`;
}
