import type { FencedTransactionError } from '../../common/errors.js';
import type { Claim } from '../fence.js';

/** Begins transactions in the way of one library. */
export interface Database {
  /** The same for all arguments whose transactions are interchangeable. A nested call joins the outer one if it is. */
  readonly handle: object;
  /** What provides the connections, if several handles can share it. */
  readonly pool?: object | undefined;
  /** The database has one connection, so its transactions must run one after another. */
  readonly isSingleConnection?: boolean;
  /** Whether the argument belongs to a transaction that only the application can commit. */
  isInTransaction?(): boolean;
  /** Commits if `run` resolves, and rolls back if it rejects. */
  transaction(run: (tx: any) => Promise<void>): PromiseLike<unknown>;
  guard(tx: any): Guard;
}

/** Why the work can't be committed together with its claim. */
export interface Failure {
  readonly reason: FencedTransactionError['reason'];
  readonly cause?: unknown;
}

/** The steps that guard one transaction, in their order. */
export interface Guard {
  claim(claim: Claim): Promise<void>;
  /** Marks the transaction, so that `verify` can distinguish it from a later one on the same connection. */
  beforeCallback(): Promise<void>;
  /** Runs the work, and keeps it from ending the transaction, as far as the client can. */
  watch(callback: () => Promise<unknown>): Promise<unknown>;
  /** Returns undefined only if the marked transaction is still open, and can commit. */
  verify(): Promise<Failure | undefined>;
  /** Undoes the effects of `beforeCallback` that would outlast the transaction. */
  beforeCommit(): Promise<void>;
  /** Does the same after any error, also of `beforeCallback` or `beforeCommit`. It never rejects. */
  beforeRollback(): Promise<void>;
  /** Whether the guard has caused this error of the work, to stop it from running outside of the transaction. */
  hasCaused(error: unknown): boolean;
  /** Returns a text that is equal for all connections to this database, or undefined if a claim never waits. */
  identify(): Promise<string | undefined>;
}

/** Thrown by `Database.transaction` for a failure that shows only at the commit. */
export class FailedCommit extends Error {
  constructor(readonly failure: Failure) {
    super(failure.reason);
  }
}
