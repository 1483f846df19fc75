import { hasCode } from '../database-errors.js';
import { TABLE, type Claim } from '../fence.js';
import { claimInMongo } from '../mongo-claim.js';
import type { Database, Failure, Guard } from './database.js';

const NO_SUCH_TRANSACTION = '251';
/** The methods of a session that end its transaction. */
const ENDINGS = ['commitTransaction', 'abortTransaction', 'endSession'];

export function fromMongoose(connection: any): Database {
  return {
    handle: connection,
    transaction: (run) => connection.transaction(run),
    guard: (session) => new MongoGuard(connection, session),
  };
}

/** Guards a transaction of MongoDB. Only its session can end it, and that session exists only for this call. */
class MongoGuard implements Guard {
  #refusal: Error | undefined;

  constructor(
    private readonly connection: any,
    private readonly session: any,
  ) {}

  claim(claim: Claim): Promise<void> {
    return claimInMongo({ db: this.connection, session: this.session }, claim);
  }

  async beforeCallback(): Promise<void> {
    // The session knows its transaction, so that needs no mark.
  }

  /** After the end of its transaction, the session would save each write at once. So the work must not end it. */
  async watch(callback: () => Promise<unknown>): Promise<unknown> {
    const refuse = async (): Promise<never> => {
      throw (this.#refusal ??= new Error('Only fencedTransaction may end this transaction.'));
    };
    for (const name of ENDINGS) this.session[name] = refuse;
    try {
      return await callback();
    } finally {
      for (const name of ENDINGS) delete this.session[name];
    }
  }

  async verify(): Promise<Failure | undefined> {
    if (this.#refusal || !this.session.inTransaction()) return { reason: 'ended', cause: this.#refusal };
    try {
      // The server aborts a transaction in which a write has failed. The driver would notice that at the commit, and
      // repeat the work for two minutes.
      await this.connection.collection(TABLE).findOne({ _id: '' }, { session: this.session });
      return undefined;
    } catch (cause) {
      if (hasCode(cause, NO_SUCH_TRANSACTION)) return { reason: 'rolled-back', cause };
      throw cause;
    }
  }

  async beforeCommit(): Promise<void> {
    // Nothing outlasts the transaction.
  }

  async beforeRollback(): Promise<void> {
    // Nothing outlasts the transaction.
  }

  hasCaused(error: unknown): boolean {
    return error !== undefined && error === this.#refusal;
  }

  async identify(): Promise<string> {
    const { host, port, name } = this.connection;
    return `${host} ${port} ${name}`;
  }
}
