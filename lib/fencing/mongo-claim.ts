import { LockOptionsError } from '../common/errors.js';
import { isClaimed, TABLE, type Claim } from './fence.js';

/** A transaction of MongoDB. A session alone doesn't say which database has the tokens. */
export interface MongoTransaction {
  /** A `Db` of the driver, or a `Connection` of Mongoose. */
  readonly db: { collection(name: string): any };
  readonly session: { inTransaction(): boolean };
}

export function isMongoTransaction(value: unknown): value is MongoTransaction {
  return typeof (value as Partial<MongoTransaction> | undefined)?.db?.collection === 'function';
}

export async function claimInMongo({ db, session }: MongoTransaction, { resources, token }: Claim): Promise<void> {
  if (typeof session?.inTransaction !== 'function' || !session.inTransaction()) {
    const remedy =
      'give `{ db, session }` inside of `session.withTransaction()`. On a server without transactions, use `fencedFindOne` and `fencedUpdateOne`.';
    throw new LockOptionsError('session', 'without a transaction', remedy);
  }
  // Without `$inc`, a second claim of a token would change nothing, and so not conflict with other transactions.
  const update = { $max: { token }, $inc: { claims: 1 } };
  const options = { session, upsert: true, returnDocument: 'after', includeResultMetadata: true };
  for (const name of resources) {
    const reply = await db.collection(TABLE).findOneAndUpdate({ _id: name }, update, options).catch(explainStandalone);
    if (isClaimed(reply?.value?.token, name, token, `its document in ${TABLE}`)) continue;
    throw new LockOptionsError(
      'db',
      db,
      'its reply lacks the token. Give a `Db` of mongodb or a `Connection` of Mongoose.',
    );
  }
}

/** The driver advises `retryWrites=false` for this, which does not help. */
function explainStandalone(error: unknown): never {
  if (!/does not support retryable writes|only allowed on a replica set/.test(String(error))) throw error;
  const remedy = 'transactions need a replica set. Use `fencedFindOne` and `fencedUpdateOne` instead.';
  throw Object.assign(new LockOptionsError('db', 'on a standalone server', remedy), { cause: error });
}
