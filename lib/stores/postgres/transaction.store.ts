import { FailureError, STORE_CLOSED } from '../../common/failure.js';
import type { Runtime } from '../../common/runtime.js';
import { HeldKeys, notifyLost, type HeldKey } from '../support/held-keys.js';
import type { AcquireResult, LockState, LockStore, StoreContext } from '../lock-store.js';
import { BasePostgresStore } from './base.store.js';
import { KeyedMutex } from '../support/keyed-mutex.js';
import { idleLimitMs, type PostgresSettings } from './postgres.options.js';
import { readLock, refusedByOwnLock, toAcquireResult, toLockState } from './query-results.js';
import type { ClientFactory, Row } from './session/pg-client.js';
import { whenReadyForLocks } from './session/primary-checks.js';
import { CLOSE_LIMIT_MS, ReconnectingSession } from './session/reconnecting-session.js';
import { SharedQueries } from './session/shared-queries.js';
import type { CallStatement, ParameterTypes, Values } from './session/statement.js';
import { TransactionPool, type LockTransaction } from './session/transaction-pool.js';
import { readableKey, type LockId } from './sql/schema.js';
import { KEEP, WRITE_TOKEN } from './sql/lock-statements.js';

interface HeldTransaction extends HeldKey {
  readonly transaction: LockTransaction;
}

/**
 * Locks keys behind a transaction-pooling proxy. Each lock is an open transaction on a connection of its own. One more
 * connection serves the requests that belong to no held lock.
 */
export class TransactionStore extends BasePostgresStore implements LockStore {
  readonly #connection: ReconnectingSession;
  readonly #pool: TransactionPool;
  readonly #held: HeldKeys<HeldTransaction>;
  readonly #attempts = new KeyedMutex<AcquireResult>(({ acquired }) => !acquired);
  /** Prefers a backend that a lock occupies already, because the pool may have no other. */
  readonly #withoutLock = new SharedQueries((statement) => {
    const transaction = this.#held.first?.transaction;
    return transaction ? transaction.run(statement, {}) : this.#connection.session.query(statement);
  });

  constructor(create: ClientFactory, settings: PostgresSettings, context: StoreContext, runtime: Runtime) {
    super();
    this.#held = new HeldKeys(runtime, (held) => this.#release(held, 0));
    this.#connection = new ReconnectingSession(create, settings, context, runtime, {
      sessionLost: () => this.#pool.closeIdle(),
    });
    this.#pool = new TransactionPool(
      () => this.#connection.newSession(),
      settings.connections,
      (session) => whenReadyForLocks(session, settings, this.#connection.runtime),
    );
  }

  /** @internal */
  protected get connection(): ReconnectingSession {
    return this.#connection;
  }

  /** @internal */
  protected get held(): HeldKeys<HeldTransaction> {
    return this.#held;
  }

  async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    const id = this.#connection.idOf(key);
    const answerLocally = (): AcquireResult | undefined => {
      this.#held.releaseIfExpired(id.lock);
      const held = this.#held.find(id.lock);
      return held && refusedByOwnLock(held);
    };
    return this.#connection.acrossReconnect(() =>
      this.#attempts.run(id.lock, WRITE_TOKEN, answerLocally, () => this.#attempt(key, id, owner, ttlMs)),
    );
  }

  async #attempt(key: string, id: LockId, owner: string, ttlMs: number): Promise<AcquireResult> {
    this.#connection.sessionFor(key); // throws while there is none: the server has not been checked
    const { settings } = this.#connection;
    const limits = { idleMs: idleLimitMs(settings, ttlMs), timeoutMs: settings.timeoutMs };
    const transaction = await this.#connection.runFor(key, () => this.#pool.begin(id.lock, limits));
    if (!transaction) return { acquired: false };
    return toAcquireResult(await this.#connection.runFor(key, () => this.#grant(transaction, key, id, owner, ttlMs)));
  }

  async #grant(transaction: LockTransaction, key: string, id: LockId, owner: string, ttlMs: number): Promise<Row> {
    const { session } = transaction;
    try {
      const [row = {}] = await transaction.run(WRITE_TOKEN, { id: id.lock, key: readableKey(key), owner });
      if (!row['token']) await transaction.end();
      // Nothing is awaited after this check, because a loss in between would not be reported.
      session.throwIfLost();
      if (row['token']) this.#addHeld(transaction, key, id, owner, ttlMs);
      return row;
    } catch (error) {
      session.abort(error as Error);
      throw error;
    }
  }

  #addHeld(transaction: LockTransaction, key: string, id: LockId, owner: string, ttlMs: number): void {
    const held = this.#held.add({ key, id, owner, transaction }, ttlMs);
    transaction.onLost = () => {
      if (this.#held.find(id.lock) !== held) return;
      this.#held.remove(held);
      notifyLost(held);
    };
  }

  async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    const held = this.findOwned(key, owner);
    if (!held) return false;
    const { transaction } = held;
    await transaction.raiseIdleLimit(idleLimitMs(this.#connection.settings, ttlMs));
    await this.#connection.runFor(key, () => transaction.session.heartbeat.ping());
    if (this.findOwned(key, owner) !== held) return false;
    this.#held.renew(held, ttlMs);
    return true;
  }

  async release(key: string, owner: string, keepForMs = 0): Promise<boolean> {
    const held = this.findOwned(key, owner);
    if (!held) return false;
    await this.#connection.runRelease(key, held.transaction.session, () => this.#release(held, keepForMs));
    return true;
  }

  /** Ends the transaction of a lock. The next attempt at the key waits until it has ended. */
  async #release(held: HeldTransaction, keepForMs: number): Promise<void> {
    const { key, id, owner, transaction } = held;
    this.#held.remove(held);
    const released = this.#connection.runFor(key, async () => {
      try {
        if (keepForMs > 0) {
          await transaction.run(KEEP, { id: id.lock, key: readableKey(key), owner, ms: keepForMs });
        }
        await transaction.end();
      } catch (error) {
        transaction.session.abort(error as Error); // this releases the lock, too
        throw error;
      }
    });
    await this.#attempts.block(id.lock, released);
  }

  /** @internal */
  protected findOwned(key: string, owner: string): HeldTransaction | undefined {
    return this.#held.findOwned(this.#connection.idOf(key).lock, owner);
  }

  /** @internal */
  protected override query<P extends ParameterTypes>(
    key: string,
    statement: CallStatement<P>,
    values: Values<P>,
  ): Promise<readonly Row[]> {
    const transaction = this.#held.find(this.#connection.idOf(key).lock)?.transaction;
    return this.#connection.runFor(key, () =>
      transaction ? transaction.run(statement, values) : this.#withoutLock.query(statement, values),
    );
  }

  async inspect(key: string): Promise<LockState> {
    const id = this.#connection.idOf(key);
    if (this.#held.releaseIfExpired(id.lock)) await this.#attempts.whenIdle(id.lock);
    const row = await readLock(key, id, this.#connection);
    // Processes that wait through a proxy are not visible to the server.
    return toLockState({ ...row, waiters: null }, this.#held.find(id.lock)?.lease.remaining);
  }

  override async forceRelease(key: string, owner?: string): Promise<boolean> {
    const held = this.#held.find(this.#connection.idOf(key).lock);
    const wasLocked = await super.forceRelease(key, owner);
    // The server has ended the transaction, but a proxy may take a moment to say so.
    if (wasLocked && held && this.#held.find(held.id.lock) === held) {
      held.transaction.session.abort(new Error('its lock was released by force'));
    }
    return wasLocked;
  }

  async close(): Promise<void> {
    await Promise.all([this.#connection.close(), this.#pool.close(new FailureError(STORE_CLOSED), CLOSE_LIMIT_MS)]);
  }
}
