import type { FutureTokens } from '../fallback-store.js';
import type { AcquireResult } from '../lock-store.js';
import type { AdvisoryLocks, Attempt } from './advisory-locks.js';
import { LIST_FUTURE_TOKENS, LIST_KEPT_KEYS, onFailoverTable } from './failover-table.js';
import { toExactKey, toResult } from './query-results.js';
import type { Row } from './session/pg-client.js';
import {
  ACQUIRE_IN_STATE,
  COPY_MIN_HOLD,
  MARK_POSTGRES_ONLY,
  MIGRATE,
  MIGRATE_HELD,
  PASS_ON_IN_STATE,
  RECORD_FUTURE_TOKEN,
} from './sql/failover-statements.js';
import { REMEMBER_DONE } from './sql/mark-statements.js';
import { readableKey } from './sql/schema.js';

const attemptIn = (state: 'POSTGRES' | 'BOTH'): Attempt => ({
  send: (session, values, options) => session.query(ACQUIRE_IN_STATE, { ...values, expected_state: state }, options),
  sendWithRelease: (session, values) => session.query(PASS_ON_IN_STATE, { ...values, expected_state: state }),
  postgresOnly: state === 'POSTGRES',
});
const ATTEMPT_IN_STATE = { POSTGRES: attemptIn('POSTGRES'), BOTH: attemptIn('BOTH') };

/** The methods for keys that a `PostgresStore` needs only as the fallback of Redis. `FallbackStore` describes them. */
export class PostgresFallback {
  readonly futureTokens: FutureTokens = {
    record: async (epoch, key, fencingToken) => {
      const { lock } = this.locks.connection.idOf(key);
      const values = { id: lock, key: readableKey(key), token: fencingToken, expected_epoch: epoch };
      return (await this.locks.query(key, RECORD_FUTURE_TOKEN, values)).length > 0;
    },
    list: async (limit) => {
      const rows = await onFailoverTable(this.locks.connection, (session) =>
        session.query(LIST_FUTURE_TOKENS, { limit }),
      );
      return rows.map(({ key, token }) => ({ key: key!, token: Number(token) }));
    },
  };

  constructor(private readonly locks: AdvisoryLocks) {}

  async rememberDone(key: string, work: string, rememberForMs: number): Promise<void> {
    const { lock } = this.locks.connection.idOf(key);
    await this.locks.query(key, REMEMBER_DONE, { id: lock, work: Buffer.from(work), ms: rememberForMs });
  }

  async acquireInState(
    state: 'POSTGRES' | 'BOTH',
    key: string,
    owner: string,
    ttlMs: number,
  ): Promise<AcquireResult | undefined> {
    const outcome = await this.locks.acquire(key, owner, ttlMs, ATTEMPT_IN_STATE[state]);
    return 'row' in outcome && isOtherState(outcome.row) ? undefined : toResult(outcome);
  }

  async migrate(
    epoch: number,
    key: string,
    owner: string,
    ttlMs: number,
    fencingToken: number,
  ): Promise<boolean | undefined> {
    const migration = { expected_epoch: epoch, redis_token: fencingToken, needs_mark: true };
    const attempt: Attempt = {
      send: (session, values, options) => session.query(MIGRATE, { ...values, ...migration }, options),
      postgresOnly: true,
    };
    const outcome = await this.locks.acquire(key, owner, ttlMs, attempt);
    if ('row' in outcome) return isOtherState(outcome.row) ? undefined : outcome.row['token'] != null;
    const { heldHere } = outcome;
    if (heldHere.owner !== owner) return false;
    return this.locks.renewMarked(heldHere, ttlMs, async (session, isMarked) => {
      const values = { ...migration, id: heldHere.id.lock, key: readableKey(key), owner, needs_mark: !isMarked };
      const [row = {}] = await session.query(MIGRATE_HELD, values);
      return row['token'] != null;
    });
  }

  async reserve(
    epoch: number,
    key: string,
    owner: string,
    ttlMs: number,
    fencingToken: number,
  ): Promise<boolean | undefined> {
    const migration = { expected_epoch: epoch, redis_token: fencingToken, needs_mark: false };
    const attempt: Attempt = {
      send: (session, values, options) => session.query(MIGRATE, { ...values, ...migration }, options),
    };
    const outcome = await this.locks.acquire(key, owner, ttlMs, attempt);
    if ('heldHere' in outcome) return outcome.heldHere.owner === owner;
    return isOtherState(outcome.row) ? undefined : outcome.row['token'] != null;
  }

  async copyMinHold(key: string, owner: string, fencingToken: number, keepForMs: number): Promise<void> {
    const { lock } = this.locks.connection.idOf(key);
    const values = { id: lock, key: readableKey(key), owner, token: fencingToken, ms: keepForMs };
    await this.locks.query(key, COPY_MIN_HOLD, values);
  }

  async renewAs(key: string, owner: string, ttlMs: number, postgresOnly: boolean): Promise<boolean | undefined> {
    const { connection } = this.locks;
    connection.sessionFor(key); // throws while there is none
    const held = this.locks.held.findOwned(connection.idOf(key).lock, owner);
    if (!held) return false;
    if (!postgresOnly) return this.locks.renewUnmarked(held, ttlMs);
    return this.locks.renewMarked(held, ttlMs, async (session, isMarked) => {
      const [row] = await session.query(MARK_POSTGRES_ONLY, { id: held.id.lock, is_marked: isMarked });
      return row?.['marked'] === 't';
    });
  }

  async listKeptKeys(exceptOwnerPrefix: string): Promise<readonly string[]> {
    const rows = await onFailoverTable(this.locks.connection, (session) =>
      session.query(LIST_KEPT_KEYS, { except_owner_prefix: exceptOwnerPrefix }),
    );
    return rows.map(({ id, key }) => toExactKey(key!, id!, this.locks.connection));
  }
}

/** Whether the failover state is not the expected one, or is just changing to REDIS. */
function isOtherState({ permitted, marked }: Row): boolean {
  return permitted !== 't' || marked !== 't';
}
