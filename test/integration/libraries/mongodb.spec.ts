import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import {
  claimFence,
  fencedFindOne,
  fencedTransaction,
  fencedUpdateOne,
  LockLostError,
  LockManager,
  MemoryStore,
  StaleTokenError,
} from 'nestjs-fenced-lock';
import { onTestFinished } from '../../support/on-test-finished.js';
import { inPlainNode } from '../../support/processes/plain-node.js';
import { PHRASES } from '../../support/phrases.js';
import { INSTALL_LIMIT_MS } from '../../../scripts/conda-forge.mjs';
import { Snippets } from '../docs/snippets.js';
import { installLibraries, type Load } from './application.js';
import { testGuardedTransaction } from './guarded-transaction.js';
import { testPausedHolder } from './paused-holder.js';
import { startMongo, startMongoReplicaSet, type Database } from './servers.js';

const OLD = 1_795_974_096_827_585;
const NEW = OLD + 1;
let load: Load;
let standalone: Database;
let replicaSet: Database;

beforeAll(async () => {
  [load, standalone] = await Promise.all([installLibraries(), startMongo()]);
  replicaSet = await startMongoReplicaSet(load);
}, INSTALL_LIMIT_MS);
afterAll(() => Promise.all([standalone?.stop(), replicaSet?.stop()]));

describe.each(['the driver', 'Mongoose'])('Guarded writes on MongoDB with %s', (library) => {
  let client: any;
  let db: any;
  let counters: any;
  let _id: string;

  const model = (fields: object) =>
    db.model(randomUUID(), new (load('mongoose').Schema)({ _id: String, total: Number, ...fields }), 'counters');

  function connect(server: () => Database): void {
    beforeAll(async () => {
      if (library === 'Mongoose') {
        client = db = await load('mongoose').createConnection(server().url).asPromise();
        counters = model({ fence: Number });
      } else {
        client = new (load('mongodb').MongoClient)(server().url);
        db = client.db();
        counters = db.collection('counters');
      }
    });
    beforeEach(async () => {
      _id = randomUUID();
      await counters.insertOne({ _id, total: 0 });
    });
    afterAll(() => client.close());
  }

  describe('in a transaction', () => {
    connect(() => replicaSet);

    async function guarded(token: number | undefined, work: (session: any) => Promise<any>): Promise<any> {
      const session = await client.startSession();
      const run = async () => {
        if (token) await claimFence({ db, session }, { resource: _id, token });
        return work(session);
      };
      return session.withTransaction(run).finally(() => session.endSession());
    }

    testPausedHolder(async () => ({
      read: (token) =>
        guarded(token, async (session) => (await db.collection('counters').findOne({ _id }, { session })).total),
      write: (total, token) =>
        guarded(token, (session) => counters.updateOne({ _id }, { $set: { total } }, { session })),
    }));

    it('keeps a later holder out until the commit, also after a second claim of a token', async () => {
      await guarded(OLD, async () => undefined);
      await guarded(OLD, async () => {
        const session = await client.startSession();
        session.startTransaction();
        await expect(claimFence({ db, session }, { resource: _id, token: NEW })).rejects.toMatchObject({
          codeName: 'WriteConflict',
        });
        await session.endSession();
      });
    });

    it('pauses between its attempts while a crashed holder has the claim, and stops when its lock is gone', async () => {
      const crashed = await client.startSession();
      crashed.startTransaction();
      await claimFence({ db, session: crashed }, { resource: _id, token: 1 });
      const lock = await new LockManager(new MemoryStore()).acquire(_id);
      const session = await client.startSession();
      let attempts = 0;
      const call = session.withTransaction(async () => {
        if (++attempts === 2) await lock.release();
        await claimFence({ db, session }, lock);
      });
      await expect(call).rejects.toThrow(LockLostError);
      expect(attempts).toBe(9);
      await Promise.all([session.endSession(), crashed.endSession()]);
    });

    if (library === 'Mongoose') {
      beforeEach(async () => void (await db.collection('fencing_tokens').deleteMany({})));
      const read = async (session?: unknown): Promise<number> =>
        (await counters.findOne({ _id }, null, { session })).total;
      testGuardedTransaction({
        root: () => db,
        read,
        write: async (session, total) => counters.updateOne({ _id }, { $set: { total } }, { session }),
        total: read,
        unguarded: (work) => db.transaction(work),
        endings: {
          'commitTransaction()': (session) => session.commitTransaction(),
          'abortTransaction()': (session) => session.abortTransaction(),
        },
        fail: (session) => counters.insertOne({ _id }, { session }),
        survivesErrors: false,
      });

      const examples = new Snippets('docs/database-libraries.md').blocks;
      it.each(examples.filter(({ code }) => code.includes('{ _id: id }')))(
        'runs the example of the docs in line $line',
        async ({ code }) => {
          const scope = {
            fencedTransaction,
            fencedFindOne,
            fencedUpdateOne,
            connection: db,
            invoices: counters,
            id: _id,
            amount: 5,
          };
          const AsyncFunction = guarded.constructor as FunctionConstructor;
          const add = new AsyncFunction('lock', ...Object.keys(scope), code);
          await add({ keys: [_id], fencingToken: NEW }, ...Object.values(scope));
          await expect(add({ keys: [_id], fencingToken: OLD }, ...Object.values(scope))).rejects.toThrow(
            StaleTokenError,
          );
          expect((await counters.findOne({ _id })).total).toBe(5);
        },
      );
    }

    it('refuses a session without a transaction or without its database', async () => {
      const session = await client.startSession();
      const fence = { resource: _id, token: OLD };
      await expect(claimFence({ db, session }, fence)).rejects.toThrow(PHRASES.noTransaction);
      await expect(claimFence(session, fence)).rejects.toThrow('give `{ db, session }`');
      await session.endSession();
    });
  });

  describe('on one document', () => {
    connect(() => standalone);
    const set = (total: number, token: number, on = counters) =>
      fencedUpdateOne(on, { _id }, { $set: { total } }, { token });

    testPausedHolder(async () => ({
      read: async (token) =>
        (await (token ? fencedFindOne(counters, { _id }, { token }) : counters.findOne({ _id }))).total,
      write: (total, token) => (token ? set(total, token) : counters.updateOne({ _id }, { $set: { total } })),
    }));

    it('is advised instead of a transaction on a standalone server', async () => {
      const session = await client.startSession();
      const claimed = session.withTransaction(() => claimFence({ db, session }, { resource: _id, token: OLD }));
      await expect(claimed).rejects.toThrow('need a replica set. Use `fencedFindOne`');
      await session.endSession();
    });

    it('returns a plain document, also if nothing changes, and null for a missing one', async () => {
      expect(await set(0, OLD)).toMatchObject({ total: 0, fence: OLD });
      expect((await set(0, OLD))!['save']).toBeUndefined();
      _id = 'missing';
      expect(await set(1, OLD)).toBeNull();
    });

    it('says how to repair a token from the future', async () => {
      await set(1, Number.MAX_SAFE_INTEGER);
      await expect(set(2, OLD)).rejects.toThrow(/lies in the future.*delete the field `fence`/);
      await counters.updateOne({ _id }, { $unset: { fence: 1 } });
      expect(await set(2, OLD)).toMatchObject({ total: 2 });
    });

    it('refuses a holder that is overtaken between its claim and its update', async () => {
      const findOneAndUpdate = async (...args: any[]) => {
        if (args[1].$set) await set(5, NEW);
        return counters.findOneAndUpdate(...args);
      };
      await expect(set(1, OLD, { schema: counters.schema, findOneAndUpdate })).rejects.toThrow(StaleTokenError);
      expect((await counters.findOne({ _id })).total).toBe(5);
    });

    if (library !== 'Mongoose') return;

    it.each([false, true])(
      'works with a hidden field, and returns no hidden field (sanitizeProjection: %s)',
      async (isOn) => {
        db.set('sanitizeProjection', isOn);
        onTestFinished(() => void db.set('sanitizeProjection', false));
        const hidden = model({ fence: { type: Number, select: false }, secret: { type: String, select: false } });
        await hidden.updateOne({ _id }, { secret: 'a' });
        expect(await set(1, NEW, hidden)).toEqual({ _id, total: 1, __v: 0 });
        await expect(set(2, OLD, hidden)).rejects.toThrow(StaleTokenError);
      },
    );

    it.each([
      {},
      { fence: String },
      { fence: { type: Number, default: 0 } },
      { fence: { type: Number, immutable: true } },
    ])('refuses a schema that would defeat the guard (%#)', async (fields) => {
      await expect(set(1, OLD, model(fields))).rejects.toThrow(/^Invalid .*`fence/);
      expect((await counters.findOne({ _id })).total).toBe(0);
    });
  });
});

describe('A locked method in a transaction of MongoDB', () => {
  const programs = inPlainNode<typeof import('./mongo-transactions.js')>(
    new URL('./mongo-transactions.ts', import.meta.url),
  );

  it.each(['the driver', 'Mongoose', 'fencedTransaction', 'MikroORM'] as const)(
    'of %s is refused if it uses its snapshot, and otherwise follows its commit',
    async (library) => {
      const manifest = (await installLibraries('versions/current')).resolve('./package.json');
      expect(await programs('tellStories', manifest, replicaSet.url, library)).toEqual({
        reads: 'refused',
        writes: 'refused',
        hasOwnTransaction: 'saved',
        isKept: [true, true, false],
        payments: 1,
        claims: library === 'MikroORM' ? undefined : ['saved', 2, 2],
      });
    },
    INSTALL_LIMIT_MS,
  );
});
