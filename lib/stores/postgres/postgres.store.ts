import type { Runtime } from '../../common/runtime.js';
import type { FailoverRecord, FallbackStore, FutureTokens, InstanceReport, RedisIdentity } from '../fallback-store.js';
import type { AcquireResult, FailoverState, KeyPage, KeyQuery, LockState, QueueEntry } from '../lock-store.js';
import type { SharedLocks, StoreContext } from '../lock-store.js';
import type { HeldKeys } from '../support/held-keys.js';
import type { TurnRelease } from '../support/turn-taking.js';
import { AdvisoryLocks, type Attempt, type HeldAdvisoryLock } from './advisory-locks.js';
import { BasePostgresStore } from './base.store.js';
import { changeState, confirmDrained, registerServers, sendReport, SIGN_OFF } from './failover-table.js';
import { LIST_FUTURE_TOKENS, LIST_KEPT_KEYS, RECORD_FUTURE_TOKEN } from './failover-table.js';
import { forceRelease } from './force-release.js';
import type { PostgresSettings } from './postgres.options.js';
import { listKeys, readLock, toExactKey, toLockState, toResult } from './query-results.js';
import { ReaderLocks } from './reader-locks.js';
import type { ClientFactory, Row } from './session/pg-client.js';
import type { ReconnectingSession } from './session/reconnecting-session.js';
import type { Session, Statement } from './session/session.js';
import { readableKey } from './sql/schema.js';
import { ACQUIRE, ACQUIRE_IN_STATE, MARK_POSTGRES_ONLY, MIGRATE, MIGRATE_HELD } from './sql/statements.js';
import { REMEMBER_DONE } from './sql/statements.js';

const ATTEMPT: Attempt = { statement: ACQUIRE };
const ATTEMPT_IN_STATE: Readonly<Record<'POSTGRES' | 'BOTH', Attempt>> = {
  POSTGRES: { statement: ACQUIRE_IN_STATE, values: ['POSTGRES'], postgresOnly: true },
  BOTH: { statement: ACQUIRE_IN_STATE, values: ['BOTH'] },
};

/** Locks keys with advisory locks on one connection. If it breaks, all are lost, and their holders notified at once. */
export class PostgresStore extends BasePostgresStore implements FallbackStore {
  readonly shared: SharedLocks;
  readonly futureTokens: FutureTokens = {
    record: async (epoch, key, fencingToken) => {
      const values = [this.connection.idOf(key).lock, readableKey(key), fencingToken, epoch];
      return (await this.query(key, RECORD_FUTURE_TOKEN, values)).length > 0;
    },
    list: async (limit) => {
      const rows = await this.#onFailoverTable((session) => session.query(LIST_FUTURE_TOKENS, [limit]));
      return rows.map(({ key, token }) => ({ key: key!, token: Number(token) }));
    },
  };
  readonly #locks: AdvisoryLocks;
  readonly #readers: ReaderLocks;

  constructor(create: ClientFactory, settings: PostgresSettings, context: StoreContext, runtime: Runtime) {
    super();
    this.#locks = new AdvisoryLocks(create, settings, context, runtime);
    const readers = (this.#readers = new ReaderLocks(this.#locks, runtime));
    // Without the fields of the object, because loggers print the public fields of a store.
    this.shared = {
      acquire: (key, owner, ttlMs) => this.connection.acrossReconnect(() => readers.acquire(key, owner, ttlMs)),
      renew: (...args) => readers.renew(...args),
      release: (...args) => readers.release(...args),
      onLoss: (...args) => readers.onLoss(...args),
      withdrawWriter: (key) => readers.withdrawWriter(key),
    };
  }

  async acquire(key: string, owner: string, ttlMs: number, entry?: QueueEntry): Promise<AcquireResult> {
    const result = toResult(
      await this.connection.acrossReconnect(() => this.#locks.acquire(key, owner, ttlMs, ATTEMPT)),
    );
    if (entry) this.#readers.writerAttempted(key, result.acquired).catch(() => undefined); // the next attempt repeats it
    return result;
  }

  async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    const held = this.findOwned(key, owner);
    return held ? this.#locks.renew(held, ttlMs, (session) => session.ping()) : false;
  }

  get takesTurns(): boolean {
    return true;
  }

  async release(key: string, owner: string, keepForMs = 0, turn?: TurnRelease): Promise<boolean> {
    const held = this.findOwned(key, owner);
    if (!held) return false;
    if (turn?.acquireNext && keepForMs === 0) await this.#locks.passOn(held, turn.acquireNext);
    else await this.#locks.release(held, keepForMs, turn);
    return true;
  }

  /** @inheritDoc */
  async rememberDone(key: string, work: string, rememberForMs: number): Promise<void> {
    const { lock } = this.connection.idOf(key);
    await this.query(key, REMEMBER_DONE, [lock, Buffer.from(work), rememberForMs]);
  }

  async inspect(key: string): Promise<LockState> {
    const id = this.connection.idOf(key);
    this.connection.sessionFor(key); // throws while there is none
    const held = this.held.find(id.lock);
    if (held) this.held.removeIfExpired(held);
    const row = await readLock(key, id, this.#locks);
    return toLockState(row, this.held.find(id.lock)?.lease.remaining);
  }

  list(keyQuery: KeyQuery): Promise<KeyPage> {
    return listKeys(keyQuery, this.held, this.connection, this.#locks);
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return forceRelease(key, owner, this.connection, this.#locks);
  }

  onRelease(key: string, wake: () => void, _owner?: string, onReported?: (releasedBy: string) => void): () => void {
    return this.#locks.releases.subscribe(this.connection.idOf(key), (isNotified) => {
      if (isNotified) onReported?.('');
      wake();
    });
  }

  close(): Promise<void> {
    return this.connection.close();
  }

  async acquireInState(
    state: 'POSTGRES' | 'BOTH',
    key: string,
    owner: string,
    ttlMs: number,
  ): Promise<AcquireResult | undefined> {
    const outcome = await this.#locks.acquire(key, owner, ttlMs, ATTEMPT_IN_STATE[state]);
    return 'row' in outcome && isOtherState(outcome.row) ? undefined : toResult(outcome);
  }

  async migrate(
    epoch: number,
    key: string,
    owner: string,
    ttlMs: number,
    fencingToken: number,
  ): Promise<boolean | undefined> {
    const attempt: Attempt = { statement: MIGRATE, values: [epoch, fencingToken, false, false], postgresOnly: true };
    const outcome = await this.#locks.acquire(key, owner, ttlMs, attempt);
    if ('row' in outcome) return isOtherState(outcome.row) ? undefined : outcome.row['token'] != null;
    const { heldHere } = outcome;
    if (heldHere.owner !== owner) return false;
    return this.#locks.renewMarked(heldHere, ttlMs, async (session, isMarked) => {
      const values = [heldHere.id.lock, readableKey(key), owner, epoch, fencingToken, true, isMarked];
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
    // The statement sets no mark if `isMarked` says that there is one.
    const attempt: Attempt = { statement: MIGRATE, values: [epoch, fencingToken, false, true] };
    const outcome = await this.#locks.acquire(key, owner, ttlMs, attempt);
    if ('heldHere' in outcome) return outcome.heldHere.owner === owner;
    return isOtherState(outcome.row) ? undefined : outcome.row['token'] != null;
  }

  async renewAs(key: string, owner: string, ttlMs: number, postgresOnly: boolean): Promise<boolean | undefined> {
    const held = this.findOwned(key, owner);
    if (!held) return false;
    if (!postgresOnly) return this.#locks.renewUnmarked(held, ttlMs);
    return this.#locks.renewMarked(held, ttlMs, async (session, isMarked) => {
      const [row] = await session.query(MARK_POSTGRES_ONLY, [isMarked]);
      return row?.['marked'] === 't';
    });
  }

  sendReport(report: InstanceReport): Promise<FailoverRecord> {
    return this.#onFailoverTable((session) => sendReport(session, report));
  }

  changeState(
    epoch: number,
    to: FailoverState,
    reason: string,
    copiedKeys: readonly string[] = [],
  ): Promise<FailoverRecord> {
    const ids = copiedKeys.map((key) => this.connection.idOf(key).lock);
    return this.#onFailoverTable((session) => changeState(session, epoch, to, reason, ids));
  }

  confirmDrained(epoch: number, instance: string, reason: string): Promise<FailoverRecord> {
    return this.#onFailoverTable((session) => confirmDrained(session, epoch, instance, reason));
  }

  registerServers(instance: string, servers: readonly RedisIdentity[]): Promise<readonly RedisIdentity[]> {
    return this.#onFailoverTable((session) => registerServers(session, instance, servers));
  }

  /** @internal */
  async listKeptKeys(exceptOwnerPrefix: string): Promise<readonly string[]> {
    const rows = await this.#onFailoverTable((session) => session.query(LIST_KEPT_KEYS, [exceptOwnerPrefix]));
    return rows.map(({ id, key }) => toExactKey(key!, id!, this.connection));
  }

  async signOff(instance: string): Promise<void> {
    await this.#onFailoverTable((session) => session.query(SIGN_OFF, [instance]));
  }

  onStateChange(listener: () => void): void {
    this.#locks.onStateChange(listener);
  }

  /** Adds the name of the server to errors. */
  async #onFailoverTable<T>(callback: (session: Session) => Promise<T>): Promise<T> {
    const { connection } = this.#locks;
    try {
      return await callback(connection.session);
    } catch (error) {
      throw new Error(`${connection.name}: ${(error as Error).message}`, { cause: error });
    }
  }

  /** @internal */
  protected get connection(): ReconnectingSession {
    return this.#locks.connection;
  }

  /** @internal */
  protected get held(): HeldKeys<HeldAdvisoryLock> {
    return this.#locks.held;
  }

  /**
   * Throws without a connection: another process may hold the key now.
   * @internal
   */
  protected findOwned(key: string, owner: string): HeldAdvisoryLock | undefined {
    this.connection.sessionFor(key);
    return this.held.findOwned(this.connection.idOf(key).lock, owner);
  }

  /** @internal */
  protected query(key: string, statement: Statement, values: readonly unknown[]): Promise<readonly Row[]> {
    return this.#locks.query(key, statement, values);
  }
}

/** Whether the failover state is not the expected one, or is just changing to REDIS. */
function isOtherState({ permitted, marked }: Row): boolean {
  return permitted !== 't' || marked !== 't';
}
