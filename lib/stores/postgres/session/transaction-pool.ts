import { FailureError } from '../../../common/failure.js';
import type { AdvisoryId } from '../sql/schema.js';
import type { Row } from './pg-client.js';
import { LAST_REPLICATED_COMMIT, requirePrimary } from './primary-checks.js';
import { allowLongTransactions, limitLockWaits } from './session-setup.js';
import type { Session } from './session.js';
import type { ParameterTypes, SessionStatement, Statement, Values } from './statement.js';

/** The settings of a transaction that holds a lock. */
interface Limits {
  /** For how long the server keeps the transaction of a frozen or disconnected process. */
  readonly idleMs: number;
  /** How long the server may take to answer. */
  readonly timeoutMs: number;
}

/** Begins a transaction that holds a lock, in one query: before that, a proxy may send each to another backend. */
function beginWithLock(lock: AdvisoryId, limits: Limits, readsPromotion: boolean): SessionStatement {
  const lastCommit = readsPromotion ? `, ${LAST_REPLICATED_COMMIT} as last_commit` : '';
  return {
    scope: 'session',
    label: 'begin_with_lock',
    text: `begin isolation level read committed; ${setLimits(limits)};
select pg_try_advisory_xact_lock(${lock}) as locked, pg_backend_pid() as pid${lastCommit}`,
  };
}

/**
 * Commits, and continues with a new transaction that holds the same lock. A lock of the session covers the moment in
 * between. It is one query that ends inside a transaction, so a proxy can't give the backend to another client.
 */
function commitWithLock(lock: AdvisoryId, limits: Limits): SessionStatement {
  return {
    scope: 'session',
    label: 'commit_with_lock',
    text: `select pg_try_advisory_lock(${lock}); commit and chain; ${setLimits(limits)};
select pg_try_advisory_xact_lock(${lock}); select pg_advisory_unlock(${lock}); savepoint held;
select pg_backend_pid() as pid`,
  };
}

function setLimits({ idleMs, timeoutMs }: Limits): string {
  const idleLimit = `set local idle_in_transaction_session_timeout = ${idleMs}`;
  return `${allowLongTransactions('transaction')}; ${idleLimit}; ${limitLockWaits(timeoutMs, 'transaction')}`;
}

const COMMIT: SessionStatement = { scope: 'session', label: 'commit', text: 'commit' };

/** Connections that hold one lock each, in an open transaction. Those without a lock are kept for the next one. */
export class TransactionPool {
  readonly #sessions = new Set<Session>();
  readonly #idle: Session[] = [];
  #closeReason: Error | undefined;
  readonly #transactions = new Map<Session, LockTransaction>();
  /** The result of `onConnected` for each connection. */
  readonly #awaitedPromotions = new WeakMap<Session, string | undefined>();

  constructor(
    private readonly newSession: () => Session,
    private readonly maxSessions: number,
    /** Called with each new connection, before its first lock. Returns the result of `whenReadyForLocks`. */
    private readonly onConnected: (session: Session) => Promise<string | undefined>,
  ) {}

  /** Returns undefined if another session holds the lock. Throws an Error if all connections hold one. */
  async begin(lock: AdvisoryId, limits: Limits): Promise<LockTransaction | undefined> {
    const idle = this.#idle.pop();
    try {
      if (idle) return await this.#beginOn(idle, lock, limits);
    } catch {
      // The connection may have been dropped while this process was frozen, or lead to a new primary. Any other error occurs again.
      // The other idle connections are at least as old, and each of them could use up a timeout.
      this.closeIdle();
    }
    return this.#beginOn(await this.#connect(), lock, limits);
  }

  async #beginOn(session: Session, lock: AdvisoryId, limits: Limits): Promise<LockTransaction | undefined> {
    try {
      const awaited = this.#awaitedPromotions.get(session);
      const [row] = await session.query(beginWithLock(lock, limits, awaited !== undefined));
      // A connection to a pooler outlives its backend. Only a new one waits for the holders on the old primary.
      if (row?.['last_commit'] !== awaited) {
        await session.query(COMMIT);
        throw new Error('the proxy now leads to another server, as after a failover');
      }
      if (row?.['locked'] === 't') {
        session.heartbeat.expectBackend(row['pid'] ?? '');
        const transaction = new LockTransaction(session, lock, row['pid'] ?? '', limits, () => this.#return(session));
        this.#transactions.set(session, transaction);
        return transaction;
      }
      await session.query(COMMIT);
    } catch (error) {
      session.abort(error as Error);
      throw error;
    }
    this.#return(session);
    return undefined;
  }

  /** Ends the connections without a lock, because they may lead to a primary that was replaced. */
  closeIdle(): void {
    for (const session of [...this.#idle]) session.abort(new Error('the connection is no longer needed'));
  }

  async close(reason: Error, limitMs: number): Promise<void> {
    this.#closeReason = reason;
    await Promise.all([...this.#sessions].map((session) => session.close(reason, limitMs)));
  }

  async #connect(): Promise<Session> {
    if (this.#closeReason) throw this.#closeReason;
    if (this.#sessions.size >= this.maxSessions) {
      const reason = `each held key needs a connection, and it has ${this.maxSessions}. Raise \`connections\``;
      throw new FailureError({ reason, kind: 'temporary-with-remedy' });
    }
    const session = this.newSession();
    this.#sessions.add(session);
    session.onLost = () => this.#remove(session);
    try {
      await session.connect();
      this.#awaitedPromotions.set(session, await this.onConnected(session));
    } catch (error) {
      session.abort(error as Error);
      throw error;
    }
    return session;
  }

  #return(session: Session): void {
    this.#transactions.delete(session);
    if (!session.lostReason) this.#idle.push(session);
  }

  #remove(session: Session): void {
    this.#sessions.delete(session);
    const index = this.#idle.indexOf(session);
    if (index >= 0) this.#idle.splice(index, 1);
    this.#transactions.get(session)?.onLost?.();
    this.#transactions.delete(session);
  }
}

/**
 * An open transaction, which holds one lock until it ends. It doesn't hold up VACUUM, because each write is committed at
 * once, and READ COMMITTED keeps no snapshot beyond the next ping.
 */
export class LockTransaction {
  /** Called once if the connection is lost, and the lock with it. */
  onLost: (() => void) | undefined;
  #lastStep: Promise<unknown> = Promise.resolve();
  #hasEnded = false;

  constructor(
    readonly session: Session,
    private readonly lock: AdvisoryId,
    private readonly pid: string,
    private limits: Limits,
    private readonly returnToPool: () => void,
  ) {
    requirePrimary(session, async (statement) => (this.#hasEnded ? [] : this.run(statement, {})));
  }

  /** Makes the server keep the idle transaction for at least this long. */
  async raiseIdleLimit(idleMs: number): Promise<void> {
    if (idleMs <= this.limits.idleMs) return;
    const limits = { ...this.limits, idleMs };
    await this.#inOrder(async () => {
      if (idleMs <= this.limits.idleMs) return;
      await this.session
        .query({ scope: 'session', label: 'set_limits', text: setLimits(limits) })
        .catch((error: Error) => this.session.abort(error));
      this.limits = limits;
    });
  }

  /**
   * Runs a statement and commits it, while the lock stays held. On another connection, it would need a second backend,
   * and holders that occupy a whole pool would wait for each other.
   */
  run<P extends ParameterTypes>(statement: Statement<P>, values: Values<P>): Promise<readonly Row[]> {
    return this.#inOrder(async () => {
      const { session } = this;
      const rows = await session.query(statement, values).catch(async (error: Error) => {
        // The first statement has no savepoint, so its error ends the attempt.
        const text = `rollback to savepoint held; ${setLimits(this.limits)}`;
        await session.query({ scope: 'session', label: 'rollback_to_held', text }).catch(() => session.abort(error));
        throw error;
      });
      await this.#commitWithLock();
      return rows;
    });
  }

  /** Commits, which releases the lock, and returns the connection to the pool. */
  end(): Promise<void> {
    // A ping must not commit after this, because that would take the lock again, and release the next one.
    this.#hasEnded = true;
    this.session.heartbeat.checkEachPing(undefined);
    return this.#inOrder(async () => {
      await this.session.query(COMMIT);
      this.session.heartbeat.expectBackend(undefined);
      this.returnToPool();
    });
  }

  async #commitWithLock(): Promise<void> {
    const { session, lock } = this;
    try {
      const [row] = await session.query(commitWithLock(lock, this.limits));
      if (row?.['pid'] !== this.pid) throw new Error('the proxy has changed the backend within a transaction');
    } catch (error) {
      // The lock has ended, so the holder must know at once. That of the session must not stay on a pooled backend.
      this.onLost?.();
      this.onLost = undefined;
      await session
        .query({ scope: 'session', label: 'rollback_and_unlock', text: `rollback; select pg_advisory_unlock(${lock})` })
        .catch(() => undefined);
      session.abort(error as Error);
      throw error;
    }
  }

  #inOrder<T>(step: () => Promise<T>): Promise<T> {
    const result = this.#lastStep.then(step);
    this.#lastStep = result.catch(() => undefined);
    return result;
  }
}
