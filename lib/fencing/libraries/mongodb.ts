import { hasMethods } from '../../common/has-methods.js';
import { LockOptionsError } from '../../common/errors.js';
import { pauseAfterConflict } from '../claim-conflicts.js';
import { hasCode } from '../database-errors.js';
import { isClaimed, TABLE, type Claim } from '../fence.js';
import type { Database, Failure, Guard } from '../transactions/database.js';
import { createHandle, forMethods } from '../transactions/interceptors.js';
import { ONLY_THE_GUARD_MAY_END } from '../transactions/statement-gate.js';
import { ifAny, unsupportedDatabase, type Library } from './library.js';
import { MONGO_SOURCES, sessionsOfHandles } from './mongodb-watch.js';

/** A transaction of MongoDB. A session alone doesn't say which database has the tokens. */
export interface MongoTransaction {
  /** A `Db` of the driver, or a `Connection` of Mongoose. */
  readonly db: { collection(name: string): any };
  readonly session: { inTransaction(): boolean };
}

const WRITE_CONFLICT = '112';
const NO_SUCH_TRANSACTION = '251';

/** The driver of MongoDB, and Mongoose. */
export const mongodb: Library = {
  recognizes: (db) => hasMethods(db?.db, 'collection') || connectionOf(db) !== undefined,
  claim: claimInMongo,
  unwrap: ({ session }) => session,
  open(db): Database {
    const connection = connectionOf(db);
    if (!connection) throw unsupportedDatabase(db);
    return {
      handle: connection,
      transaction: (run, options) =>
        connection.transaction((session: unknown) => run(new MongoGuard(connection, session)), ifAny(options)),
    };
  },
  sources: MONGO_SOURCES,
};

function connectionOf(mongoose: any): any {
  return [mongoose?.connection, mongoose].find((each) => hasMethods(each, 'transaction', 'startSession'));
}

/** By session, because the driver repeats a transaction in the same session. */
const conflictsInARow = new WeakMap<object, number>();

async function claimInMongo({ db, session }: MongoTransaction, claim: Claim): Promise<void> {
  if (typeof session?.inTransaction !== 'function' || !session.inTransaction()) {
    const remedy =
      'give `{ db, session }` inside of `session.withTransaction()`. On a server without transactions, use `fencedFindOne` and `fencedUpdateOne`.';
    throw new LockOptionsError('session', 'without a transaction', remedy);
  }
  try {
    for (const resource of claim.resources) await claimResource({ db, session }, resource, claim.token);
  } catch (error) {
    if (!hasCode(error, WRITE_CONFLICT)) throw explainStandalone(error);
    // MongoDB doesn't let a claim wait, and keeps the transaction of a crashed holder open for a minute or more. Older
    // drivers repeat the transaction without a pause.
    const conflicts = conflictsInARow.get(session) ?? 0;
    conflictsInARow.set(session, conflicts + 1);
    await pauseAfterConflict(claim, conflicts);
    throw error;
  }
}

async function claimResource({ db, session }: MongoTransaction, resource: string, token: number): Promise<void> {
  // Without `$inc`, a second claim of a token would change nothing, and so not conflict with other transactions.
  const update = { $max: { token }, $inc: { claims: 1 } };
  const options = { session, upsert: true, returnDocument: 'after', includeResultMetadata: true };
  const reply = await db.collection(TABLE).findOneAndUpdate({ _id: resource }, update, options);
  if (isClaimed(reply?.value?.token, resource, token, `its document in ${TABLE}`)) return;
  const remedy = 'its reply lacks the token. Give a `Db` of mongodb or a `Connection` of Mongoose.';
  throw new LockOptionsError('db', db, remedy);
}

/** The driver advises `retryWrites=false` for this, which does not help. */
function explainStandalone(error: unknown): unknown {
  if (!/does not support retryable writes|only allowed on a replica set/.test(String(error))) return error;
  const remedy = 'transactions need a replica set. Use `fencedFindOne` and `fencedUpdateOne` instead.';
  return Object.assign(new LockOptionsError('db', 'on a standalone server', remedy), { cause: error });
}

/** Guards one attempt of a transaction. Outside of a transaction, its session would save each write at once. */
class MongoGuard implements Guard {
  readonly tx: object;
  readonly source: object;
  #refusal: Error | undefined;
  #isClosed = false;

  constructor(
    private readonly connection: any,
    private readonly session: any,
  ) {
    this.source = session;
    const refuse = async (): Promise<never> => {
      throw (this.#refusal ??= new Error(`${ONLY_THE_GUARD_MAY_END}.`));
    };
    // The driver refuses each operation in a session that has ended. The session itself continues in the next attempt.
    this.tx = createHandle(session, forMethods(['commitTransaction', 'abortTransaction', 'endSession'], refuse), {
      hasEnded: () => this.#isClosed || session.hasEnded || !session.inTransaction(),
    });
    sessionsOfHandles.set(this.tx, session);
  }

  async identify(): Promise<string> {
    const { host, port, name } = this.connection;
    return `${host} ${port} ${name}`;
  }

  claim(claim: Claim): Promise<void> {
    return claimInMongo({ db: this.connection, session: this.session }, claim);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }

  async verify(): Promise<Failure | undefined> {
    const { connection, session } = this;
    if (this.#refusal || !session.inTransaction()) return { reason: 'ended', cause: this.#refusal };
    try {
      // The server aborts a transaction in which a write has failed. The driver would notice that at the commit, and
      // repeat the work for two minutes. This check is a write, because a read depends on the read preference.
      await connection.collection(TABLE).deleteOne({ _id: '' }, { session });
      return undefined;
    } catch (cause) {
      if (hasCode(cause, NO_SUCH_TRANSACTION)) return { reason: 'rolled-back', cause };
      throw cause;
    }
  }
}
