import { toStoreHealth, type KeyPage, type KeyQuery, type StoreHealth, type StoreObserver } from '../lock-store.js';
import type { HeldKey, HeldKeys } from '../support/held-keys.js';
import type { LogArchive, SharedLogs } from '../support/shared-logs.js';
import { forceRelease } from './force-release.js';
import { LogTable } from './log-table.js';
import { listKeys } from './query-results.js';
import type { Row } from './session/pg-client.js';
import type { ReconnectingSession } from './session/reconnecting-session.js';
import type { CallStatement, ParameterTypes, Values } from './session/statement.js';
import { RAISE_FENCE } from './sql/lock-statements.js';
import { IS_DONE, IS_DONE_UNDER_LOCK, MARK_DONE } from './sql/mark-statements.js';

/** The methods of a PostgreSQL store that don't depend on whether a session or a transaction holds its locks. */
export abstract class BasePostgresStore {
  readonly #logs = new LogTable((...args) => this.query(...args));

  /**
   * A getter, because loggers print the fields of a store.
   * @internal
   */
  protected abstract get connection(): ReconnectingSession;

  /** @internal */
  protected abstract get held(): Pick<HeldKeys, 'find' | 'onLoss'>;

  /**
   * Returns the lock if this owner holds it.
   * @internal
   */
  protected abstract findOwned(key: string, owner: string): HeldKey | undefined;

  /**
   * Sends a statement. Rejects with a `LockUnavailableError` for `key`.
   * @internal
   */
  protected query<P extends ParameterTypes>(
    key: string,
    statement: CallStatement<P>,
    values: Values<P>,
  ): Promise<readonly Row[]> {
    return this.connection.query(key, statement, values);
  }

  /** The address of the database, for the log. */
  get description(): string {
    return this.connection.description;
  }

  /** Connects, in the background if the server is unreachable. Throws a `LockOptionsError` if that can never work. */
  open(): Promise<void> {
    return this.connection.open();
  }

  /** Makes the next token of a held key higher than `fencingToken`. Returns false if this owner does not hold it. */
  async raiseFence(key: string, owner: string, fencingToken: number): Promise<boolean> {
    const held = this.findOwned(key, owner);
    if (!held) return false;
    return (await this.query(key, RAISE_FENCE, { id: held.id.lock, owner, token: fencingToken })).length > 0;
  }

  /** Remembers that this work is done. Returns false if this owner does not hold the key. */
  async markDone(key: string, owner: string, work: string, rememberForMs: number): Promise<boolean> {
    const held = this.findOwned(key, owner);
    if (!held) return false;
    const values = { id: held.id.lock, work: Buffer.from(work), ms: rememberForMs, owner };
    return (await this.query(key, MARK_DONE, values)).length > 0;
  }

  /** Returns whether this work is marked as done. */
  async isDone(key: string, work: string): Promise<boolean> {
    const { lock } = this.connection.idOf(key);
    const statement = this.held.find(lock) ? IS_DONE_UNDER_LOCK : IS_DONE;
    const read = (): Promise<readonly Row[]> => this.query(key, statement, { id: lock, work: Buffer.from(work) });
    return (await this.connection.acrossReconnect(read)).length > 0;
  }

  /** Appends an entry to a log that all instances share. */
  async appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
    await this.#logs.replace(log, [], [entry], keepForMs);
  }

  /** Returns the logs with these names, or all logs. */
  async readLogs(names?: readonly string[]): Promise<SharedLogs> {
    return this.#logs.readShared(names);
  }

  /** Keeps the history of jobs out of the logs that each instance reads. */
  get logArchive(): LogArchive {
    return this.#logs;
  }

  list(keyQuery: KeyQuery): Promise<KeyPage> {
    return listKeys(keyQuery, this.held, this.connection);
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    return forceRelease(key, owner, this.connection);
  }

  /** Calls `listener` when the lock is lost. Returns the unsubscribe function. */
  onLoss(key: string, owner: string, listener: () => void): () => void {
    return this.held.onLoss(this.connection.idOf(key).lock, owner, listener);
  }

  /** Sends a request to the server, and returns its state. */
  async checkHealth(): Promise<StoreHealth> {
    return toStoreHealth([await this.connection.checkHealth()], 1);
  }

  /** Returns what to add to the wall clock of this process to get the time of the server, in ms. */
  clockCorrection(): number {
    return this.connection.clock.correctionMs;
  }

  /** Reports lost and restored connections. Returns the unsubscribe function. */
  observe(observer: StoreObserver): () => void {
    return this.connection.reachability.observe(observer);
  }
}
