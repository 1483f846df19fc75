/** Runs in a process of its own, because Jest can't load all these libraries. */
import 'reflect-metadata';
import { ok } from 'node:assert';
import { AsyncLocalStorage } from 'node:async_hooks';
import { createRequire } from 'node:module';
import { Module, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  claimFence,
  DistributedLockModule,
  fencedTransaction,
  fencingSchemaSql,
  LockManager,
  MemoryStore,
  WithLock,
} from '../../../lib/index.js';
import { currentUnits, hasHandle } from '../../../lib/locks/units/unit.js';
import { runAsInvoked } from '../../../lib/nest/invocation.js';
import { instruments } from '../../support/locks/instruments.js';
import type { Load } from './application.js';
import { rowsOf, type Client } from './differential/subject.js';
import { SUBJECTS } from './differential/subjects.js';

type Work = () => Promise<unknown>;

/** How a program begins a transaction, and how a locked method gets it. */
interface Setup extends ModuleMetadata {
  /** `work` gets the object for statements. */
  transaction(work: (tx: any) => Promise<unknown>, options?: { isolationLevel: string }): Promise<unknown>;
  savepoint(tx: any, work: (tx: any) => Promise<unknown>): Promise<unknown>;
  /** Begins a second transaction inside of the current one. */
  requireNew?(work: (tx: any) => Promise<unknown>): Promise<unknown>;
  readonly passesArgument?: true | 'in a field';
}

class Wallets {
  @WithLock('wallet', { wait: '1m' })
  async add(work: Work, _tx?: unknown): Promise<void> {
    await work();
  }

  @WithLock('wallet', { once: 'deposit', rememberFor: '1d' })
  async addOnce(work: Work, _tx?: unknown): Promise<void> {
    await work();
  }

  @WithLock('wallet', { allowOldSnapshot: true })
  async addBlindly(work: Work, _tx?: unknown): Promise<void> {
    await work();
  }

  @WithLock('wallet', { once: 'bonus', rememberFor: '1d' })
  async addBonusOnce(work: Work, _tx?: unknown): Promise<void> {
    await work();
  }
}

@Module({})
class AppModule {}

@Module({})
class DatabaseModule {}

let load: Load;
let client: Client;
let server: 'postgres' | 'mysql';
let setup: Setup;
let orders = 0;
/** What the last program has logged. */
const errors: string[] = [];

const SETUPS = {
  argument: (): Setup => ({
    providers: [{ provide: 'db', useValue: client.root }],
    transaction: (work, options) => client.own(work, options),
    savepoint: (tx, work) => client.nest(tx, work),
    // The entity manager of MikroORM would find the current transaction.
    requireNew: (work) => client.own(work, undefined, client.root.fork?.()),
    passesArgument: true,
  }),

  /** The database is only in a service. Prisma has an extension, and the transaction of Kysely is a copy. The argument is `{ transaction }`. */
  'argument from a service': (): Setup => {
    const db = client.root.$extends?.({}) ?? client.root;
    const copy = (tx: any): unknown => tx.withoutPlugins?.() ?? tx;
    return {
      providers: [{ provide: 'service', useFactory: () => ({ db }) }],
      transaction: (work, options) => client.own((tx) => work(copy(tx)), options, db),
      savepoint: (tx, work) => client.nest(tx, work),
      requireNew: (work) => client.own(work),
      passesArgument: 'in a field',
    };
  },

  /** Nest doesn't know the database. */
  'argument without a provider': (): Setup => ({
    transaction: (work, options) => client.own(work, options),
    savepoint: (tx, work) => client.nest(tx, work),
    passesArgument: true,
  }),

  fencedTransaction: (): Setup => ({
    transaction: (work, options) =>
      fencedTransaction(client.root, { resource: `order:${++orders}`, token: 1 }, work, options),
    savepoint: (tx, work) => client.nest(tx, work),
    passesArgument: true,
  }),

  'Drizzle on postgres.js': (): Setup => ({
    providers: [{ provide: 'service', useFactory: () => ({ db: client.root }) }],
    transaction: (work, options) => client.own(work, options),
    savepoint: (tx, work) => client.nest(tx, work),
    passesArgument: true,
  }),

  '@nestjs-cls/transactional'(): Setup {
    const { TransactionalAdapterTypeOrm } = load('@nestjs-cls/transactional-adapter-typeorm');
    return withClsAdapter(new TransactionalAdapterTypeOrm({ dataSourceToken: 'db' }));
  },

  '@nestjs-cls/transactional with Prisma'(): Setup {
    const { TransactionalAdapterPrisma } = load('@nestjs-cls/transactional-adapter-prisma');
    const sqlFlavor = server === 'postgres' ? 'postgresql' : 'mysql';
    return withClsAdapter(new TransactionalAdapterPrisma({ prismaInjectionToken: 'db', sqlFlavor }));
  },

  '@nestjs-cls/transactional with pg-promise'(): Setup {
    const begin = (db: any, work: Work, setTx: (tx: object) => void, level?: string): Promise<unknown> =>
      db.tx(async (tx: any) => {
        if (level) await tx.none(`SET TRANSACTION ISOLATION LEVEL ${level}`);
        setTx(tx);
        return work();
      });
    return withClsAdapter({
      connectionToken: 'db',
      optionsFactory: (db: object) => ({
        wrapWithTransaction: (options: any, work: Work, setTx: () => void) =>
          begin(db, work, setTx, options?.isolationLevel),
        wrapWithNestedTransaction: (_options: unknown, work: Work, setTx: () => void, outer: object) =>
          begin(outer, work, setTx),
        getFallbackInstance: () => db,
      }),
    });
  },

  'typeorm-transactional'(): Setup {
    const { addTransactionalDataSource, initializeTransactionalContext, runInTransaction } =
      load('typeorm-transactional');
    initializeTransactionalContext();
    const source = addTransactionalDataSource(client.root);
    const injectedManager = instruments.observe(source.manager);
    return {
      providers: [{ provide: 'db', useFactory: () => source }],
      transaction: (work, options) => runInTransaction(() => work(injectedManager), options),
      savepoint: (_tx, work) => source.manager.transaction(work),
      requireNew: (work) => runInTransaction(() => work(injectedManager), { propagation: 'REQUIRES_NEW' }),
    };
  },

  'Sequelize with CLS'(): Setup {
    const { root } = client;
    load('sequelize').Sequelize.useCLS(createNamespace());
    return {
      providers: [{ provide: 'db', useFactory: () => root }],
      transaction: (work, options) => root.transaction({ ...options }, work),
      savepoint: (transaction, work) => root.transaction({ transaction }, work),
      requireNew: (work) => root.transaction(work),
    };
  },

  MikroORM(): Setup {
    const em = (client.root.em ?? client.root).fork({ useContext: true });
    return {
      providers: [{ provide: 'em', useFactory: () => em }],
      transaction: (work, options) => em.transactional(() => work(em), { ...options }),
      savepoint: (_tx, work) => em.transactional(() => work(em)),
      requireNew: (work) => em.transactional(() => work(em), { propagation: 'requires_new' }),
    };
  },
};

function withClsAdapter(adapter: object): Setup {
  const { ClsPluginTransactional, TransactionHost } = load('@nestjs-cls/transactional');
  const database = { module: DatabaseModule, providers: [{ provide: 'db', useValue: client.root }], exports: ['db'] };
  const plugins = [new ClsPluginTransactional({ imports: [database], adapter })];
  const run = (propagation: string, work: (tx: any) => Promise<unknown>, options = {}): Promise<unknown> => {
    const host = TransactionHost.getInstance();
    return host.withTransaction(propagation, options, () => work(host.tx));
  };
  return {
    imports: [load('nestjs-cls').ClsModule.forRoot({ plugins })],
    transaction: (work, options) => run('REQUIRED', work, options),
    savepoint: (_tx, work) => run('NESTED', work),
    requireNew: (work) => run('REQUIRES_NEW', work),
  };
}

/** What Sequelize needs of a namespace of cls-hooked. */
function createNamespace(): object {
  const storage = new AsyncLocalStorage<Record<string, unknown>>();
  return {
    get: (name: string) => storage.getStore()?.[name],
    set: (name: string, value: unknown) => Reflect.set(storage.getStore() ?? {}, name, value),
    run: (work: () => unknown) => storage.run(Object.create(storage.getStore() ?? null), work),
    bind: (work: () => unknown) => AsyncLocalStorage.bind(work),
  };
}

/** @param manifest the path of the `package.json` of the installed libraries */
export async function open(manifest: string, library: string, url: string, kind: keyof typeof SETUPS): Promise<void> {
  load = createRequire(manifest);
  server = url.startsWith('mysql') ? 'mysql' : 'postgres';
  client = await SUBJECTS[library]!.open(load, server, url);
  if (kind === '@nestjs-cls/transactional with pg-promise') {
    await client.close();
    const root = load('pg-promise')()(url);
    client = { ...client, root, own: (work) => root.tx(work), close: () => root.$pool.end() };
  }
  if (kind === 'Drizzle on postgres.js') {
    await client.close();
    const postgres = load('postgres');
    const sql = (postgres.default ?? postgres)(url);
    const primary = load('drizzle-orm/postgres-js').drizzle(sql);
    const root = load('drizzle-orm/pg-core').withReplicas(primary, [primary]);
    client = { ...client, root, own: (work, options) => root.transaction(work, options), close: () => sql.end() };
  }
  setup = SETUPS[kind]();
}

/** PGlite runs in this process, so it gets its tables here. */
export async function openDrizzleOnPglite(manifest: string): Promise<void> {
  load = createRequire(manifest);
  const root = load('drizzle-orm/pglite').drizzle();
  await root.$client.exec(`${fencingSchemaSql()} CREATE TABLE counter AS SELECT 0 AS total`);
  client = {
    root,
    query: (tx, sql) => tx.execute(sql),
    own: (work) => root.transaction(work),
    nest: (tx, work) => tx.transaction(work),
    close: () => root.$client.close(),
    serializable: 'serializable',
  };
  setup = SETUPS.argument();
}

export async function readCounter(): Promise<number> {
  return rowsOf(await client.own((tx) => client.query(tx, 'SELECT total FROM counter')))[0].total;
}

export function current(): { client: Client; setup: Setup } {
  return { client, setup };
}

export async function close(): Promise<void> {
  await client.close();
}

/** Each program gets a new application. Its providers are proxies, as after `nest new`. */
export async function run<T>(program: (wallets: Wallets, locks: LockManager) => Promise<T>): Promise<T> {
  const warnings: string[] = [];
  errors.length = 0;
  const { imports = [], providers = [] } = setup;
  const root = {
    module: AppModule,
    imports: [...imports, DistributedLockModule.forRoot({ store: new MemoryStore() })],
    providers: [...providers, Wallets],
  };
  const app = await NestFactory.createApplicationContext(root, {
    logger: {
      log: () => undefined,
      error: (message: string) => errors.push(message),
      warn: (message: string) => warnings.push(message),
    },
    instrument: { instanceDecorator: instruments.observe },
  });
  await client.own(async (tx) => {
    await client.query(tx, 'DELETE FROM fencing_tokens');
    await client.query(tx, 'UPDATE counter SET total = 0');
  });
  const result = await program(app.get(Wallets), app.get(LockManager)).finally(() => app.close());
  const unexpected = warnings.filter((warning) => !warning.includes('MemoryStore'));
  if (unexpected.length > 0) throw new Error(unexpected.join('\n'));
  return result;
}

const idle: Work = async () => undefined;
const rollBack: Work = () => Promise.reject(new Error('Roll back.'));
export const given = (tx: unknown): unknown =>
  setup.passesArgument === 'in a field' ? { transaction: tx } : setup.passesArgument && tx;

function ignoreRollback(error: Error): void {
  if (error.message !== 'Roll back.') throw error;
}

export async function increment(tx: unknown): Promise<void> {
  const [{ total }] = rowsOf(await client.query(tx, 'SELECT total FROM counter'));
  await client.query(tx, `UPDATE counter SET total = ${total + 1}`);
}

const add = (wallets: Wallets, tx: unknown): Promise<void> => wallets.add(() => increment(tx), given(tx));
const addOnce = (wallets: Wallets, tx: unknown): Promise<void> => wallets.addOnce(() => increment(tx), given(tx));

/** Each transaction makes two calls at once, which add 1 to the counter. */
export function addInTransactions(count: number): Promise<unknown> {
  const addTwice = (wallets: Wallets) => setup.transaction((tx) => Promise.all([add(wallets, tx), add(wallets, tx)]));
  return run((wallets) => Promise.all(Array.from({ length: count }, () => addTwice(wallets))));
}

/** Returns whether the key is taken before the commit, and after it. */
export function readKey(): Promise<boolean[]> {
  return run(async (wallets, locks) => {
    let before = false;
    await setup.transaction(async (tx) => {
      await add(wallets, tx);
      before = await locks.isLocked('wallet');
    });
    return [before, await locks.withLock('wallet', () => false)];
  });
}

/** The first of three deliveries is rolled back. Each makes its call twice. */
export function deliver(claims: boolean): Promise<void> {
  return run(async (wallets) => {
    for (const last of [rollBack, idle, idle]) {
      const delivery = async (tx: any): Promise<void> => {
        const work = async (): Promise<void> => {
          if (claims) await claimFence(tx, LockManager.current());
          await increment(tx);
        };
        await wallets.addOnce(work, given(tx));
        await wallets.addOnce(work, given(tx));
        await last();
      };
      await setup.transaction(delivery).catch(ignoreRollback);
    }
  });
}

/** The work is rolled back with its savepoint, and repeated. A later savepoint doesn't concern it. */
export function deliverInSavepoints(): Promise<void> {
  return run(async (wallets) => {
    const undone = (tx: unknown) =>
      setup.savepoint(tx, (inner) => addOnce(wallets, inner).then(rollBack)).catch(ignoreRollback);
    await setup.transaction(undone);
    await setup.transaction(async (tx) => {
      await undone(tx);
      await setup.savepoint(tx, (inner) => addOnce(wallets, inner));
      await setup.savepoint(tx, rollBack).catch(ignoreRollback);
    });
    await setup.transaction((tx) => addOnce(wallets, tx));
  });
}

/** A savepoint with a further locked call is rolled back after the work. */
export function deliverBeforeSavepoint(): Promise<void> {
  return run(async (wallets) => {
    await setup.transaction(async (tx) => {
      await addOnce(wallets, tx);
      await setup.savepoint(tx, (inner) => add(wallets, inner).then(rollBack)).catch(ignoreRollback);
    });
    await setup.transaction((tx) => addOnce(wallets, tx));
  });
}

/** After the work of the first delivery, this statement makes the server refuse the commit. Its error is caught. */
export function deliverAfterFailedCommit(statement: string): Promise<void> {
  return run(async (wallets) => {
    const first = setup.transaction(async (tx) => {
      await addOnce(wallets, tx);
      await Promise.allSettled([client.query(tx, statement)]);
    });
    await Promise.allSettled([first]);
    await setup.transaction((tx) => addOnce(wallets, tx));
  });
}

/**
 * MySQL rolls the first delivery back after its deposit of 1, and the error is caught. Its bonus of 10 follows, and so
 * runs without a transaction. The second delivery has both again.
 */
export function deliverAroundDeadlock(url: string): Promise<void> {
  return run(async (wallets) => {
    const rival = await load('mysql2/promise').createConnection(url);
    let hasDeadlocked = false;
    const addBonus = (tx: unknown) =>
      wallets.addBonusOnce(() => client.query(tx, 'UPDATE counter SET total = total + 10'), given(tx));
    const first = setup.transaction(async (tx) => {
      await addOnce(wallets, tx);
      // The server rolls back the transaction that has changed fewer rows.
      await rival.query('BEGIN');
      await rival.query('UPDATE seats SET id = id + 100');
      const [deadlock] = await Promise.allSettled([
        client.query(tx, 'UPDATE seats SET id = 0'),
        rival.query('SELECT * FROM counter FOR UPDATE').finally(() => rival.query('ROLLBACK')),
      ]);
      hasDeadlocked = deadlock.status === 'rejected';
      await addBonus(tx);
    });
    await Promise.allSettled([first]);
    await rival.end();
    ok(hasDeadlocked);
    await setup.transaction((tx) => addOnce(wallets, tx).then(() => addBonus(tx)));
  });
}

/** The work is the first locked call, in a savepoint. An error is caught after that savepoint has ended. */
export function deliverInSavepointBeforeError(): Promise<void> {
  return run(async (wallets) => {
    const first = setup.transaction(async (tx) => {
      await setup.savepoint(tx, (inner) => addOnce(wallets, inner));
      await Promise.allSettled([client.query(tx, 'SELECT 1 / 0')]);
    });
    await Promise.allSettled([first]);
    await setup.transaction((tx) => addOnce(wallets, tx));
  });
}

/** A statement fails after the work, but in a savepoint, so the transaction commits. */
export function deliverBeforeFailedSavepoint(): Promise<void> {
  return run(async (wallets) => {
    await setup.transaction(async (tx) => {
      await addOnce(wallets, tx);
      await Promise.allSettled([setup.savepoint(tx, (inner) => client.query(inner, 'SELECT 1 / 0'))]);
    });
    await setup.transaction((tx) => addOnce(wallets, tx));
  });
}

/** The method commits its own transaction, and that of its caller is rolled back. */
export function deliverInNewTransaction(): Promise<void> {
  return run(async (wallets) => {
    const deposit = (tx: unknown) => wallets.addOnce(() => setup.requireNew!(increment), given(tx));
    await setup.transaction((tx) => deposit(tx).then(rollBack)).catch(ignoreRollback);
    await setup.transaction(deposit);
  });
}

/** The method writes in the transaction of its caller, which is rolled back, and commits a further one. */
export function deliverBesideNewTransaction(): Promise<string[]> {
  return run(async (wallets) => {
    const deposit = (tx: unknown) =>
      wallets.addOnce(() => increment(tx).then(() => setup.requireNew!(async () => 0)), given(tx));
    await setup.transaction((tx) => deposit(tx).then(rollBack)).catch(ignoreRollback);
    await setup.transaction(deposit);
    return errors;
  });
}

/** Commits a transaction that claims the current lock. */
const commitClaim: Work = () => fencedTransaction(poolOf(client.root), LockManager.current(), idle, { join: false });

function poolOf(root: any): any {
  return root.$pool ?? root.fork?.() ?? root;
}

const COMMITS = {
  'a transaction': () => setup.requireNew!(idle),
  'a claim of another lock': (locks) => locks.withLock('audit', commitClaim),
  'a claim of its lock': commitClaim,
} satisfies Record<string, (locks: LockManager) => Promise<unknown>>;

/**
 * The method sends no statement, but code that it starts commits. The transaction of its caller is rolled back.
 * Returns whether the work counts as done.
 * @param invoker makes that code a listener
 */
export function commitInside(what: keyof typeof COMMITS, invoker?: 'emit' | 'emitAsync'): Promise<boolean> {
  return run(async (wallets, locks) => {
    const commit: Work = () => COMMITS[what](locks);
    // A method doesn't await a listener of `emit`, but it can take longer.
    const work: Work = () => (invoker ? runAsInvoked(invoker, undefined, commit) : commit());
    await setup.transaction((tx) => wallets.addOnce(work, given(tx)).then(rollBack)).catch(ignoreRollback);
    return locks.isDone('wallet', 'deposit');
  });
}

/**
 * The method commits other work, and writes in the transaction of its caller, which is rolled back. A worker of the caller
 * sends that write, so it has the async context of a write that the caller makes itself.
 */
export function deliverThroughWorker(): Promise<void> {
  return run(async (wallets, locks) => {
    for (const last of [rollBack, idle]) {
      const delivery = async (tx: unknown): Promise<void> => {
        const task = Promise.withResolvers<void>();
        const worker = task.promise.then(() => increment(tx));
        await wallets.addOnce(async () => {
          await COMMITS['a claim of another lock'](locks);
          task.resolve();
          await worker;
        }, given(tx));
        await last();
      };
      await setup.transaction(delivery).catch(ignoreRollback);
    }
  });
}

/**
 * The method saves all of its work with a claim, while its caller writes in parallel, and then rolls back.
 * Returns whether the work counts as done, and the logged errors.
 */
export function commitBesideCaller(): Promise<[boolean, string[]]> {
  return run(async (wallets, locks) => {
    const delivery = async (tx: unknown): Promise<void> => {
      const begun = Promise.withResolvers<void>();
      const written = begun.promise.then(() => increment(tx));
      const work = async (): Promise<void> => {
        begun.resolve();
        await written;
        await commitClaim();
      };
      await wallets.addOnce(work, given(tx)).then(rollBack);
    };
    await setup.transaction(delivery).catch(ignoreRollback);
    return [await locks.isDone('wallet', 'deposit'), errors];
  });
}

/** The work is rolled back by a savepoint that the application sends itself. */
export function deliverInRawSavepoint(): Promise<void> {
  return run(async (wallets) => {
    await setup.transaction(async (tx) => {
      await client.query(tx, 'SAVEPOINT raw');
      await addOnce(wallets, tx);
      await client.query(tx, '/* undo */ ROLLBACK TO SAVEPOINT raw');
    });
    await setup.transaction((tx) => addOnce(wallets, tx));
  });
}

/** Each transaction calls a locked method with a claim twice. If a claim freed the key, they would deadlock. */
export function claimTwice(count: number): Promise<unknown> {
  const claim = (wallets: Wallets, tx: any): Promise<void> =>
    wallets.add(() => claimFence(tx, LockManager.current()).then(() => increment(tx)), given(tx));
  const checkout = (wallets: Wallets) => setup.transaction((tx) => claim(wallets, tx).then(() => claim(wallets, tx)));
  return run((wallets) => Promise.all(Array.from({ length: count }, () => checkout(wallets))));
}

/** Returns whether a listener that the code awaits would see that its sender has a key. */
export function ownsKeptKey(): Promise<object> {
  return run(async (wallets) => {
    const hasKey = (): boolean => currentUnits().some(hasHandle);
    const isOutside = AsyncLocalStorage.bind(hasKey);
    let seen = {};
    await setup.transaction(async (tx) => {
      await Promise.resolve().then(() => add(wallets, tx));
      seen = { inside: hasKey(), outside: isOutside() };
    });
    return seen;
  });
}

/** As a listener that nobody awaits, the method begins in the transaction, and ends after its commit. */
export function outliveTransaction(): Promise<boolean> {
  return run(async (wallets, locks) => {
    let listening: Promise<void> | undefined;
    let ended: unknown;
    const committed: Promise<unknown> = setup.transaction(async (tx) => {
      ended = tx;
      listening = wallets.add(() => committed, given(tx));
    });
    await committed;
    await listening;
    await wallets.add(idle, given(ended));
    return locks.isLocked('wallet');
  });
}

/** Each call adds 1 to the counter, in a transaction that begins under its lock. */
export function lockFirst(calls: number): Promise<unknown> {
  return run((wallets) =>
    Promise.all(Array.from({ length: calls }, () => wallets.add(() => setup.transaction(increment), client.root))),
  );
}

/** Returns whether the key is taken before the commit. */
export function passRepository(): Promise<unknown> {
  return run((wallets, locks) =>
    client.own((manager) => wallets.add(idle, manager.getRepository('Account')).then(() => locks.isLocked('wallet'))),
  );
}

/** Like a stream of Kysely, the caller keeps the connection. Returns whether the key is taken before the commit, and after it. */
export function readKeyInStream(): Promise<boolean[]> {
  return run(async (wallets, locks) => {
    let before = false;
    await setup.transaction(async (tx) => {
      await tx.getExecutor().provideConnection(() => wallets.add(idle, tx));
      await add(wallets, tx);
      before = await locks.isLocked('wallet');
    });
    return [before, await locks.isLocked('wallet')];
  });
}
