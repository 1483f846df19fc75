/** Runs in a process of its own, because Jest can't load all these libraries. */
import 'reflect-metadata';
import { AsyncLocalStorage } from 'node:async_hooks';
import { createRequire } from 'node:module';
import { setImmediate } from 'node:timers/promises';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from '../../../lib/index.js';
import { HandlerUnit } from '../../../lib/nest/calls/handler-unit.js';
import { instruments } from '../../support/locks/instruments.js';
import { rowsOf, type Client } from './differential/subject.js';
import { SUBJECTS } from './differential/subjects.js';
import { BEGINNINGS, type Begin } from './ways-to-begin.table.js';

type Work = () => Promise<unknown>;

const ONCE = { once: 'deposit', rememberFor: '1d' };
const WAIT = { wait: '1m' };
const ROLLBACK = new Error('Roll back.');

class Wallets {
  @WithLock('wallet', WAIT)
  async add(work: Work, _given: unknown): Promise<void> {
    await work();
  }

  @WithLock('wallet', ONCE)
  async addOnce(work: Work, _given: unknown): Promise<void> {
    await work();
  }
}

@Module({})
class AppModule {}

/** How the locked work gets its transaction. */
const WAYS = {
  argument: (tx: unknown) => tx,
  'usual field': (tx: unknown) => ({ tx }),
  'other field': (db: unknown) => ({ options: { db } }),
  variable: () => undefined,
  // The work sends its statements to the main object.
  'async context': () => undefined,
};
export type Way = keyof typeof WAYS;

let client: Client;
let library: string;
let begin: Begin;

/** @param manifest the path of the `package.json` of the installed libraries */
export async function open(manifest: string, name: string, url: string): Promise<void> {
  const load = createRequire(manifest);
  library = name;
  if (name === 'Mongoose') load('mongoose').set('transactionAsyncLocalStorage', true);
  client = await SUBJECTS[name]!.open(load, url.startsWith('mysql') ? 'mysql' : 'postgres', url);
}

export async function close(): Promise<void> {
  await client.close();
}

/** Without a transaction, the async context decides about these. */
async function read(tx?: unknown): Promise<number> {
  if (library !== 'Mongoose')
    return rowsOf(await client.query(tx ?? client.root, 'SELECT total FROM counter'))[0].total;
  return (await (client as any).Account.findById(1, undefined, tx ? { session: tx } : {})).balance;
}

async function write(total: number, tx?: unknown): Promise<void> {
  if (library !== 'Mongoose')
    return void (await client.query(tx ?? client.root, `UPDATE counter SET total = ${total}`));
  await (client as any).Account.updateOne(
    { _id: 1 },
    { balance: total },
    { upsert: true, ...(!!tx && { session: tx }) },
  );
}

async function increment(tx?: unknown): Promise<void> {
  await write((await read(tx)) + 1, tx);
}

/** Each program gets a new application. Its providers are proxies, as after `nest new`. */
async function run<T>(form: string, program: (wallets: Wallets, locks: LockManager) => Promise<T>): Promise<T> {
  begin = BEGINNINGS[library]![form]!;
  const root = {
    module: AppModule,
    imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
    providers: [{ provide: 'db', useFactory: () => client.root }, Wallets],
  };
  const instrument = { instanceDecorator: instruments.observe };
  const app = await NestFactory.createApplicationContext(root, { logger: false, instrument });
  await client.own((tx) => write(0, tx));
  return program(app.get(Wallets), app.get(LockManager)).finally(() => app.close());
}

const inTransaction = (work: (tx: any) => Promise<unknown>): Promise<unknown> => begin(client.root, work);
const readCommitted = (): Promise<unknown> => client.own((tx) => read(tx));
const sender = (way: Way, tx: unknown): unknown => (way === 'async context' ? undefined : tx);

function ignoreRollback(error: unknown): void {
  if (error !== ROLLBACK) throw error;
}

/** The first of three deliveries is rolled back. Each makes its call twice. Returns how often the work was saved. */
export function deliver(form: string, way: Way): Promise<unknown> {
  return run(form, async (wallets) => {
    for (const fails of [true, false, false]) {
      const delivery = async (tx: unknown): Promise<void> => {
        for (let calls = 0; calls < 2; calls++) await wallets.addOnce(() => increment(sender(way, tx)), WAYS[way](tx));
        if (fails) throw ROLLBACK;
      };
      await inTransaction(delivery).catch(ignoreRollback);
    }
    return readCommitted();
  });
}

/** Transactions that begin in the same moment each add 1 twice. Returns the sum. */
export function addInParallel(form: string, way: Way, count: number): Promise<unknown> {
  return run(form, async (wallets) => {
    const addTwice = async (tx: unknown): Promise<void> => {
      for (let calls = 0; calls < 2; calls++) await wallets.add(() => increment(sender(way, tx)), WAYS[way](tx));
      await setImmediate();
    };
    await Promise.all(Array.from({ length: count }, () => inTransaction(addTwice)));
    return readCommitted();
  });
}

/** Returns whether the key is taken after a callback that has only read, and after one that has written. */
export function readKey(form: string): Promise<boolean[]> {
  return run(form, async (_, locks) => {
    const taken: boolean[] = [];
    await inTransaction(async (tx) => {
      const options = { allowOldSnapshot: true };
      await locks.withLock('wallet', options, () => read(tx));
      taken.push(await locks.isLocked('wallet'));
      await locks.withLock('wallet', options, () => write(1, tx));
      taken.push(await locks.isLocked('wallet'));
    });
    return [...taken, await locks.withLock('wallet', () => false)];
  });
}

/** Work in a variable's savepoint is rolled back, and repeated. Returns how often it was saved. */
export function deliverInSavepoint(form: string): Promise<unknown> {
  return run(form, async (_, locks) => {
    const deposit = (tx: unknown): Promise<unknown> => locks.withLock('wallet', ONCE, () => increment(tx));
    await inTransaction((tx) =>
      client.nest(tx, (inner) => deposit(inner).then(() => Promise.reject(ROLLBACK))).catch(ignoreRollback),
    );
    for (let deliveries = 0; deliveries < 2; deliveries++) await inTransaction(deposit);
    return readCommitted();
  });
}

/**
 * A transaction adds 1 and sends an event. Its listener adds 1 in a transaction of its own, while the sender adds 1 again.
 * Returns the sum, or the code of the listener's error.
 */
export function addInListener(form: string, hasSendersTransaction: boolean): Promise<unknown> {
  return run(form, async (wallets) => {
    let listening: Promise<unknown> | undefined;
    const own = (): Promise<unknown> => begin(client.root.fork?.() ?? client.root, increment);
    await inTransaction(async (tx) => {
      await wallets.add(() => increment(tx), tx);
      const event = hasSendersTransaction ? { tx } : {};
      listening = new HandlerUnit([event]).run(() => wallets.add(own, event)).catch(({ code }) => code);
      for (let statements = 0; statements < 5; statements++) await read(tx);
      await wallets.add(() => increment(tx), tx);
    });
    return (await listening) ?? readCommitted();
  });
}

/** Two holders each await a transaction, and in it the key of the other. Returns how their calls end. */
export function deadlock(form: string): Promise<string[]> {
  return run(form, async (_, locks) => {
    const bothHold = Promise.withResolvers<void>();
    let holders = 0;
    const transfer = (from: number): Promise<unknown> =>
      locks.withLock(`wallet:${from}`, async () => {
        if (++holders === 2) bothHold.resolve();
        await bothHold.promise;
        await inTransaction(async () => void (await locks.withLock(`wallet:${1 - from}`, WAIT, () => undefined)));
      });
    const results = await Promise.allSettled([0, 1].map(transfer));
    return results
      .map((each) => (each.status === 'rejected' && each.reason.deadlock ? 'deadlock' : each.status))
      .sort();
  });
}

const STORIES: Record<'reads and writes' | 'only reads' | 'only writes', (tx: unknown) => Promise<unknown>> = {
  'reads and writes': increment,
  'only reads': read,
  'only writes': (tx: unknown) => write(7, tx),
};

/** The transaction has the default level of its server. Returns the outcome of a callback that gets it through a variable. */
export function useSnapshot(form: string, story: keyof typeof STORIES, readsBefore: boolean): Promise<string> {
  return run(form, async (_, locks) => {
    const transaction = inTransaction(async (tx) => {
      if (readsBefore) await read(tx);
      await locks.withLock('wallet', () => STORIES[story](tx));
    });
    return transaction.then(
      () => 'saved',
      (error: Error) => (error.message.includes('`allowOldSnapshot: true`') ? 'refused' : error.message),
    );
  });
}

/** MongoDB confirms the first commit too late, so its driver repeats it. Returns how often the work was saved. */
export function deliverWithRepeatedCommit(form: string): Promise<unknown> {
  return run(form, async (wallets) => {
    const writeConcernError = { code: 64, errmsg: 'The replicas are slow.', errInfo: { wtimeout: true } };
    const data = { failCommands: ['commitTransaction'], writeConcernError };
    await client.root.db.admin().command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data });
    for (let deliveries = 0; deliveries < 2; deliveries++)
      await inTransaction((session) => wallets.addOnce(() => increment(session), session));
    return readCommitted();
  });
}

const CHANGES = {
  nothing: async () => undefined,
  'a property': async (_em: any, account: any) => void account.balance++,
  'a new entity': async (em: any, account: any) =>
    void em.create((client as any).Item, { id: 9, price: 1, deleted: false, account }),
  'a new entity that the sender flushes': async (em: any, account: any, flushAsSender: Work) => {
    em.create((client as any).Item, { id: 9, price: 1, deleted: false, account });
    await flushAsSender();
  },
  'a relation without an id': async (em: any, account: any) =>
    void (account.items[0].account = em.create((client as any).Account, {}, { partial: true, persist: false })),
  'a removal': async (em: any, account: any) => void em.remove(account),
  'a collection': async (_em: any, account: any) => void account.items.removeAll(),
};

/** The sender has changed an entity of MikroORM. Returns whether the work of its listener counts as done after a rollback. */
export function changeInListener(form: string, change: keyof typeof CHANGES): Promise<boolean> {
  return run(form, async (_, locks) => {
    const send = async (em: any): Promise<void> => {
      const account = await em.findOneOrFail((client as any).Account, 1, { populate: ['items'] });
      account.name = 'changed by the sender';
      const flushAsSender = AsyncLocalStorage.bind(() => em.flush());
      const work = (): Promise<void> => CHANGES[change](em, account, flushAsSender);
      await new HandlerUnit([]).run(() => locks.withLock('wallet', ONCE, work));
      throw ROLLBACK;
    };
    await inTransaction(send).catch(ignoreRollback);
    return locks.isDone('wallet', 'deposit');
  });
}

/** A test has replaced the method that begins a transaction. Returns what its callback returns. */
export async function useMock(name: string, given: 'the database' | 'an empty object' | 'nothing'): Promise<unknown> {
  const tx = { 'the database': client.root, 'an empty object': {}, nothing: undefined }[given];
  client.root[name] = (work: (tx: unknown) => unknown) => work(tx);
  const root = {
    module: AppModule,
    imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
    providers: [{ provide: 'db', useValue: client.root }],
  };
  const app = await NestFactory.createApplicationContext(root, { logger: false });
  try {
    return await client.root[name](() => 'ran');
  } finally {
    await app.close();
  }
}

/** A listener with `once` only adds a hook to the transaction of Sequelize. Returns how often that has run. */
export function sendAfterCommit(form: string): Promise<number> {
  return run(form, async (_, locks) => {
    let emails = 0;
    for (const fails of [true, false, false]) {
      const send = async (transaction: any): Promise<void> => {
        const addHook = (): void => void transaction.afterCommit(() => emails++);
        await new HandlerUnit([{ transaction }]).run(() => locks.withLock('wallet', ONCE, addHook));
        if (fails) throw ROLLBACK;
      };
      await inTransaction(send).catch(ignoreRollback);
    }
    return emails;
  });
}
