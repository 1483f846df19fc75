import type { Load } from '../application.js';
import { FAILURE, type Client, type Subject } from './subject.js';

interface MongooseClient extends Client {
  readonly Account: any;
  /** A connection that prefers to read from secondaries. */
  readonly secondary: any;
}

const add = (Account: any, _id: number, session: unknown): unknown =>
  Account.updateOne({ _id }, { $inc: { balance: 1 } }, { session });

export const mongoose: Subject<MongooseClient> = {
  servers: ['mongodb'],
  async open(load: Load, _server: unknown, url: string): Promise<MongooseClient> {
    const { createConnection, Schema } = load('mongoose');
    const root = await createConnection(url).asPromise();
    const secondary = await createConnection(url, { readPreference: 'secondaryPreferred' }).asPromise();
    const unused = (): never => {
      throw new Error('MongoDB has no SQL.');
    };
    return {
      root,
      secondary,
      Account: root.model('Account', new Schema({ _id: Number, balance: { type: Number, min: 0 } }), 'account'),
      own: (work, options, db = root) => db.transaction(async (session: unknown) => work(session), options),
      close: () => Promise.all([root.close(), secondary.close()]),
      query: unused,
      nest: unused,
      serializable: '',
    };
  },
  programs: {
    async 'documents, also after the transaction'({ client: { Account }, transaction }) {
      const account = await transaction(async (session) => {
        const found = await Account.findById(1).session(session);
        found.balance += 5;
        await Account.create([{ _id: 9, balance: 1 }], { session });
        return found.save();
      });
      account.balance++;
      return account.save();
    },
    async 'a document after an error of the work'({ client: { Account }, transaction }) {
      const account = new Account({ _id: 9, balance: 1 });
      const call = transaction((session) => account.save({ session }).then(() => Promise.reject(FAILURE)));
      return [await call.catch((error: unknown) => error === FAILURE), account.isNew];
    },
    'a duplicate key': ({ client: { Account }, transaction }) =>
      transaction((session) => Account.create([{ _id: 1, balance: 1 }], { session })),
    'an aggregation with a cursor': ({ client: { Account }, transaction }) =>
      transaction(async (session) => {
        await add(Account, 1, session);
        const balances: unknown[] = [];
        for await (const { balance } of Account.aggregate([{ $sort: { _id: 1 } }])
          .session(session)
          .cursor())
          balances.push(balance);
        return balances;
      }),
    'a read preference of the connection': ({ client: { secondary }, transaction }) =>
      transaction(
        async (session) => void (await add(secondary.collection('account'), 1, session)),
        undefined,
        secondary,
      ),
    'a read concern and a read preference for one call': ({ client: { secondary }, transaction }) =>
      transaction(
        async (session) => [
          session.transaction.options.readConcern.level,
          await secondary.collection('account').findOne({ _id: 1 }, { session }),
        ],
        { readPreference: 'primary', readConcern: { level: 'snapshot' } },
        secondary,
      ),
    async 'parallel transactions'({ client: { Account }, transaction, restartCount }) {
      await Promise.all([1, 2, 3].map((id) => transaction(async (session) => void (await add(Account, id, session)))));
      // The profiler of MongoDB misses some of the operations that run at the same time.
      await restartCount();
    },
    async 'a job with 200 transactions'({ client: { Account }, transaction }) {
      for (let step = 0; step < 200; step++) await transaction((session) => add(Account, 1, session));
    },
  },
};
