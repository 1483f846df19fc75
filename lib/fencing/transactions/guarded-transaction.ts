import { AsyncLocalStorage } from 'node:async_hooks';
import { FencedTransactionError, LockOptionsError } from '../../common/errors.js';
import { hasCode } from '../database-errors.js';
import type { Claim } from '../fence.js';
import { FailedCommit, type Database, type Failure, type Guard } from './database.js';
import { toDatabase } from './libraries.js';
import { MYSQL_DEADLOCK } from './mysql-guard.js';

type Callback = (tx: any) => unknown;

/** A call of `fencedTransaction`, as its work sees it. */
interface Call {
  readonly transaction: GuardedTransaction;
  readonly claim: Claim;
}

/** The calls around the running code, the innermost first. */
const calls = new AsyncLocalStorage<readonly Call[]>();
/** The last transaction of each database that has only one connection. */
const lastTransactions = new WeakMap<object, Promise<unknown>>();

const CLAIM_ATTEMPTS = 5;

const ignore = (): void => undefined;

/** Runs `callback` in the guarded transaction that the running code has on `db`, or else in a new one. */
export async function runGuarded(db: unknown, claim: Claim, callback: Callback): Promise<unknown> {
  if (typeof callback !== 'function')
    throw new LockOptionsError('work', callback, 'give a function that takes the transaction.');
  const outerCalls = openCalls();
  const findOuter = (matches: (outer: GuardedTransaction) => boolean): GuardedTransaction | undefined =>
    outerCalls.map(({ transaction }) => transaction).find(matches);

  const given = findOuter(({ tx }) => tx === db);
  if (given) return given.join(claim, callback);
  const database = toDatabase(db);
  const outer =
    findOuter(({ tx }) => tx === database.handle) ?? findOuter((each) => each.database.handle === database.handle);
  if (outer) return outer.join(claim, callback);
  // A second transaction could wait for the connection or the rows of the first one, which waits for it.
  if (findOuter((each) => poolOf(each.database) === poolOf(database))) throw cannotJoin();

  if (!database.isSingleConnection) return runNew(database, claim, callback);
  const result = Promise.resolve(lastTransactions.get(poolOf(database))).then(() => runNew(database, claim, callback));
  lastTransactions.set(poolOf(database), result.then(ignore, ignore));
  return result;
}

/** Timers and promises of the work keep its calls after their end. */
function openCalls(): readonly Call[] {
  return calls.getStore()?.filter(({ transaction }) => transaction.isOpen) ?? [];
}

function poolOf({ pool, handle }: Database): object {
  return pool ?? handle;
}

async function runNew(database: Database, claim: Claim, callback: Callback): Promise<unknown> {
  if (database.isInTransaction?.()) {
    const remedy =
      '`fencedTransaction` must begin and commit the transaction itself. Call it outside of that transaction, ' +
      'or call `claimFence` in that transaction, before the first read.';
    throw new LockOptionsError('db', 'in a transaction', remedy);
  }
  // Libraries can call back in the async context of another request.
  const outerCalls = openCalls();
  for (let attempt = 1; ; attempt++) {
    let transaction: GuardedTransaction | undefined;
    let running: Promise<unknown> | undefined;
    try {
      await database.transaction(async (tx) => {
        transaction = new GuardedTransaction(database, tx);
        await (running = calls.run(outerCalls, () => transaction!.run(claim, callback)));
      });
      // Some libraries resolve at once if the work rolls back, and this rejects then.
      if (running) return await running;
      throw new LockOptionsError('db', database.handle, 'its transaction has not run the callback.');
    } catch (libraryError) {
      // The caller releases its lock next, so the work must have ended, even if the library has given up earlier. Its
      // error comes first, because a failed rollback must not hide it.
      const error = await Promise.resolve(running).then(
        () => libraryError,
        (ownError: unknown) => ownError,
      );
      if (error instanceof FailedCommit) throw toError(claim, error.failure);
      // If the first claim of a resource is rolled back, the claims that wait for it deadlock.
      const isRepeatable = transaction?.hasStartedCallback === false && hasCode(error, MYSQL_DEADLOCK);
      if (!isRepeatable || attempt === CLAIM_ATTEMPTS) throw error;
    }
  }
}

/** One transaction of the database, from its first claim until it is ready to commit. */
class GuardedTransaction {
  #state: 'claiming' | 'working' | 'ending' = 'claiming';
  readonly #guard: Guard;
  readonly #joinedCalls = new Set<Promise<unknown>>();
  /** The claims of joined calls run one after another, because each has several statements. */
  #lastClaim: Promise<void> = Promise.resolve();
  #joinedFailure: Failure | undefined;

  constructor(
    readonly database: Database,
    readonly tx: unknown,
  ) {
    this.#guard = database.guard(tx);
  }

  /** Whether calls can join it. */
  get isOpen(): boolean {
    return this.#state === 'working';
  }

  get hasStartedCallback(): boolean {
    return this.#state !== 'claiming';
  }

  /** Resolves only if the transaction that has made the claim is still open, and has all of the work. */
  async run(claim: Claim, callback: Callback): Promise<unknown> {
    await this.#claim(claim);
    try {
      await this.#guard.beforeCallback();
      const result = await this.#guard.watch(() => this.#runAllCallbacks(claim, callback));
      const failure = (await this.#guard.verify()) ?? this.#joinedFailure;
      if (failure) throw toError(claim, failure);
      await this.#guard.beforeCommit();
      return result;
    } catch (error) {
      await this.#guard.beforeRollback();
      if (error instanceof FencedTransactionError || !this.#guard.hasCaused(error)) throw error;
      throw toError(claim, { reason: 'ended', cause: error });
    }
  }

  /** Runs the work of a nested call. If that fails, the transaction can't commit, because it has a part of that work. */
  join(claim: Claim, callback: Callback): Promise<unknown> {
    const hasOtherToken = (outer: Call): boolean =>
      outer.transaction === this && outer.claim.token !== claim.token && overlaps(outer.claim, claim);
    if (openCalls().some(hasOtherToken)) {
      const remedy =
        'an outer `fencedTransaction` has claimed the same resource with another token. Give the same lock.';
      throw new LockOptionsError('token', claim.token, remedy);
    }
    this.#lastClaim = this.#lastClaim.then(() => this.#claim(claim));
    const result = this.#lastClaim.then(() => this.#runCallback(claim, callback));
    const ended: Promise<unknown> = result
      .catch((cause: unknown) => (this.#joinedFailure ??= { reason: 'rolled-back', cause }))
      .then(() => this.#joinedCalls.delete(ended));
    this.#joinedCalls.add(ended);
    return result;
  }

  async #claim(claim: Claim): Promise<void> {
    // Two objects can lead to the same database. The claim would then wait for a transaction that waits for it.
    for (const outer of openCalls()) {
      if (outer.transaction === this || outer.claim.schema !== claim.schema || !overlaps(outer.claim, claim)) continue;
      const identity = await this.#guard.identify();
      if (identity !== undefined && identity === (await outer.transaction.#guard.identify())) throw cannotJoin();
    }
    await this.#guard.claim(claim);
  }

  async #runAllCallbacks(claim: Claim, callback: Callback): Promise<unknown> {
    this.#state = 'working';
    try {
      return await this.#runCallback(claim, callback);
    } finally {
      // The work may not await a joined call, as after `emit()`. Its statements must not run after the transaction.
      while (this.#joinedCalls.size > 0) await Promise.all(this.#joinedCalls);
      this.#state = 'ending';
    }
  }

  #runCallback(claim: Claim, callback: Callback): Promise<unknown> {
    // Query builders run when they are awaited, which must happen inside of the context.
    return calls.run([{ transaction: this, claim }, ...openCalls()], async () => await callback(this.tx));
  }
}

function overlaps(one: Claim, other: Claim): boolean {
  return one.resources.some((resource) => other.resources.includes(resource));
}

function toError({ resources, token }: Claim, { reason, cause }: Failure): FencedTransactionError {
  return new FencedTransactionError(resources, token, reason, cause);
}

function cannotJoin(): LockOptionsError {
  const remedy =
    'an outer `fencedTransaction` uses the same database through another object, so this call could wait for it forever. ' +
    'Give both calls the same object, or call them one after the other.';
  return new LockOptionsError('db', 'in a transaction', remedy);
}
