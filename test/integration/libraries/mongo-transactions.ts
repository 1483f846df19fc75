/** Runs in a process of its own, because Jest can't load all these libraries. */
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { createRequire } from 'node:module';
import { claimFence, fencedTransaction, LockManager, MemoryStore, WithLock } from '../../../lib/index.js';
import { createProviderSearch } from '../../../lib/fencing/observed-transactions.js';
import { withLocks } from '../../../lib/testing/index.js';

type Work = () => Promise<unknown>;
export type Library = 'the driver' | 'Mongoose' | 'fencedTransaction' | 'MikroORM';

class Orders {
  @WithLock('number')
  async number(work: Work, _session?: unknown): Promise<void> {
    await work();
  }

  @WithLock('number', { once: 'pay', rememberFor: '1d', allowOldSnapshot: true })
  async pay(work: Work, _session?: unknown): Promise<void> {
    await work();
  }
}

/** Returns what happens to a locked method in the transaction of its caller, in several stories. */
export async function tellStories(manifest: string, url: string, library: Library): Promise<object> {
  const load = createRequire(manifest);
  const connection = await load('mongoose').createConnection(url).asPromise();
  const { EntitySchema, MikroORM } = load('@mikro-orm/mongodb');
  const Order = new EntitySchema({ name: 'Order', properties: { _id: { type: 'ObjectId', primary: true } } });
  const orm = await MikroORM.init({ clientUrl: url, dbName: 'app', entities: [Order] });
  const [orders, tokens] = ['order', 'fencing_tokens'].map((name) => connection.collection(name));
  for (const collection of [orders, tokens]) await collection.insertOne({}).then(() => collection.deleteMany({}));

  const locks = new LockManager(new MemoryStore());
  locks.context.keepers.searchWith(createProviderSearch([orm.em]));
  const service = withLocks(new Orders(), locks);
  const BEGIN: Record<Library, (work: (session: any) => Promise<unknown>) => Promise<unknown>> = {
    'the driver': (work) => connection.getClient().withSession((session: any) => session.withTransaction(work)),
    Mongoose: (work) => connection.transaction(work),
    fencedTransaction: (work) => fencedTransaction(connection, { resource: 'checkout', token: 1 }, work),
    MikroORM: (work) => orm.em.transactional(() => work(undefined)),
  };
  const begin = BEGIN[library];
  const insert = (session: unknown): Promise<unknown> =>
    session ? orders.insertOne({}, { session }) : orm.em.insert(Order, {});
  const count = (session: unknown): Promise<unknown> =>
    session ? orders.find({}, { session }).toArray() : orm.em.find(Order, {});
  const outcomeOf = (call: Promise<unknown>): Promise<string> =>
    call.then(
      () => 'saved',
      ({ message }: Error) => (message.includes('`allowOldSnapshot: true`') ? 'refused' : message),
    );

  const [reads, writes] = [
    await outcomeOf(begin((session) => service.number(() => count(session), session))),
    await outcomeOf(begin((session) => service.number(() => insert(session), session))),
  ];
  const ownTransaction = AsyncLocalStorage.bind(() => connection.transaction(count));
  const hasOwnTransaction = await outcomeOf(begin((session) => service.number(ownTransaction, session)));

  const isKept: boolean[] = [];
  for (const fails of [true, false, false]) {
    const deliver = async (session: unknown): Promise<void> => {
      await service.pay(() => insert(session), session);
      isKept.push(await locks.isLocked('number'));
      if (fails) throw new Error('Roll back.');
    };
    await outcomeOf(begin(deliver));
  }
  const payments: number = await orders.countDocuments();

  // The driver repeats the transaction after the conflict of its first claim.
  let attempts = 0;
  const rival = AsyncLocalStorage.bind(() =>
    locks.withLock('number', (lock) => fencedTransaction(connection, lock, insert)),
  );
  let seen: unknown;
  const claimAfterRead = async (session: any): Promise<void> => {
    await count(session);
    if (++attempts === 1) await rival();
    const claimAndCount = async (): Promise<void> => {
      await claimFence({ db: connection, session }, LockManager.current());
      seen = ((await count(session)) as unknown[]).length;
    };
    await service.number(claimAndCount, session);
  };
  const claims = library === 'MikroORM' ? undefined : [await outcomeOf(begin(claimAfterRead)), attempts, seen];
  await Promise.all([connection.close(), orm.close()]);
  return { reads, writes, hasOwnTransaction, isKept, payments, claims };
}
