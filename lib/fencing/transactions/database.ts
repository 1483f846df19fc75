import type { FencedTransactionError } from '../../common/errors.js';
import type { Claim } from '../fence.js';
import type { TransactionWatch } from './transaction-watch.js';

/** The options of a call that belong to the database library. */
export type LibraryOptions = Readonly<Record<string, any>>;

/** Begins transactions in the way of one library. */
export interface Database {
  /** The same for all arguments whose transactions are interchangeable. A nested call joins the outer one if it is. */
  readonly handle: object;
  /** What provides the connections, if several handles can share it. */
  readonly pool?: object | undefined;
  /** What a transaction needs for itself, such as the only connection. Calls that need the same object take turns. */
  readonly exclusive?: object | undefined;
  /** Whether the argument belongs to a transaction that only the application can commit. */
  isInTransaction?(): boolean;
  /** Whether `handle` stands for a savepoint in this transaction. The work of a nested call then gets `handle`. */
  isSavepointOf?(tx: any): boolean;
  /** Whether the library has ended the transaction with this error. Later errors of the work only follow from it. */
  isTimeout?(error: unknown): boolean;
  /** Returns the main object for a nested call that gets its own transaction, if it can't be this one. */
  fork?(): object;
  /** Returns what the library would await, if that is not the result of the callback itself. */
  toAwaited?(result: unknown): unknown;
  /** Throws if the transaction must not continue after a joined call has claimed a further resource. */
  checkFurtherClaim?(tx: any): void;
  /** Sends the writes that the library holds back until the work has ended. */
  flush?(tx: any): Promise<void>;
  /** Commits if `run` resolves, and rolls back if it rejects. */
  transaction(run: (guard: Guard) => Promise<void>, options: LibraryOptions): PromiseLike<unknown>;
}

/** Why the work can't be committed together with its claim. */
export interface Failure {
  readonly reason: FencedTransactionError['reason'];
  readonly cause?: unknown;
}

/** The steps that guard one transaction, in their order. */
export interface Guard {
  /** What the work gets. */
  readonly tx: object;
  /** The object in which the library shows this transaction to locked calls. A mock has none. */
  readonly source?: object;
  /** For the locked calls in the work, if the library has no watch of its own. */
  createWatch?(): TransactionWatch;
  /** Returns a text that is equal for all connections to this database, or undefined if a claim never waits. */
  identify(): Promise<string | undefined>;
  /** The first claim also marks the transaction, so that `verify` can tell it from a later one on its connection. */
  claim(claim: Claim, isFirst: boolean): Promise<void>;
  /**
   * Refuses all further statements of the work, and waits for those that it has accepted. It never rejects.
   * @param isWork whether the running code was started by the work
   */
  close(isWork: () => boolean): Promise<void>;
  /**
   * Returns undefined only if the marked transaction is still open, and can commit.
   * @param mayCommit whether all checks in the process have passed
   */
  verify(mayCommit: boolean): Promise<Failure | undefined>;
}

/** Thrown by `Database.transaction` for a failure that shows only at the commit. */
export class FailedCommit extends Error {
  constructor(readonly failure: Failure) {
    super(failure.reason);
  }
}
