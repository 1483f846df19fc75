/** Runs in a process of its own, because Jest can't load all these libraries. */
import 'reflect-metadata';
import { createRequire } from 'node:module';
import { Module, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import {
  claimFence,
  DistributedLockModule,
  fencedTransaction,
  LockManager,
  MemoryStore,
  WithLock,
} from '../../../lib/index.js';
import { instruments } from '../../support/locks/instruments.js';
import type { Load } from './application.js';
import { rowsOf, type Client } from './differential/subject.js';
import { SUBJECTS } from './differential/subjects.js';

type Work = () => Promise<unknown>;

/** How a program begins a transaction, and how a locked method gets it. */
interface Setup extends ModuleMetadata {
  /** `work` gets the object for statements. */
  transaction(work: (tx: any) => Promise<unknown>): Promise<unknown>;
}

/** The number of warnings, by the name of the program. */
type Warnings = Record<string, number>;

class Wallets {
  @WithLock('wallet', { wait: '1m' })
  async add(work: Work, _tx?: unknown): Promise<void> {
    await work();
  }

  @WithLock('wallet', { once: 'deposit', rememberFor: '1d' })
  async addOnce(work: Work, _tx?: unknown): Promise<void> {
    await work();
  }
}

@Module({})
class AppModule {}

@Module({})
class DatabaseModule {}

let load: Load;
let client: Client;
let setup: Setup;

const SETUPS = {
  argument: (): Setup => ({
    providers: [{ provide: 'db', useValue: client.root }],
    transaction: (work) => client.own(work),
  }),

  '@nestjs-cls/transactional'(): Setup {
    const { ClsPluginTransactional, TransactionHost } = load('@nestjs-cls/transactional');
    const { TransactionalAdapterTypeOrm } = load('@nestjs-cls/transactional-adapter-typeorm');
    const database = { module: DatabaseModule, providers: [{ provide: 'db', useValue: client.root }], exports: ['db'] };
    const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'db' });
    const plugins = [new ClsPluginTransactional({ imports: [database], adapter })];
    return {
      imports: [load('nestjs-cls').ClsModule.forRoot({ plugins })],
      transaction(work) {
        const host = TransactionHost.getInstance();
        return host.withTransaction(() => work(host.tx));
      },
    };
  },

  'typeorm-transactional'(): Setup {
    const { addTransactionalDataSource, initializeTransactionalContext, runInTransaction } =
      load('typeorm-transactional');
    initializeTransactionalContext();
    const source = addTransactionalDataSource(client.root);
    const injectedManager = instruments.observe(source.manager);
    return {
      providers: [{ provide: 'db', useFactory: () => source }],
      transaction: (work) => runInTransaction(() => work(injectedManager)),
    };
  },

  MikroORM(): Setup {
    const em = (client.root.em ?? client.root).fork({ useContext: true });
    return {
      providers: [{ provide: 'em', useFactory: () => em }],
      transaction: (work) => em.transactional(() => work(em)),
    };
  },
};

/** @param manifest the path of the `package.json` of the installed libraries */
export async function open(manifest: string, library: string, url: string, kind: keyof typeof SETUPS): Promise<void> {
  load = createRequire(manifest);
  client = await SUBJECTS[library]!.open(load, 'postgres', url);
  setup = SETUPS[kind]();
}

export async function close(): Promise<void> {
  await client.close();
}

/** Each program gets a new application, because a method warns only once. Its providers are proxies, as after `nest new`. */
async function countWarnings(program: (wallets: Wallets, locks: LockManager) => Promise<unknown>): Promise<number> {
  let warnings = 0;
  const { imports = [], providers = [] } = setup;
  const root = {
    module: AppModule,
    imports: [...imports, DistributedLockModule.forRoot({ store: new MemoryStore() })],
    providers: [...providers, Wallets],
  };
  const app = await NestFactory.createApplicationContext(root, {
    logger: {
      log: () => undefined,
      error: console.error,
      warn: (message: string) => (warnings += Number(message.includes('#commit-under-the-lock'))),
    },
    instrument: { instanceDecorator: instruments.observe },
  });
  await client.own((tx) => client.query(tx, 'DELETE FROM fencing_tokens'));
  await program(app.get(Wallets), app.get(LockManager)).finally(() => app.close());
  return warnings;
}

const idle: Work = async () => undefined;
const claim = (tx: any): Promise<void> => claimFence(tx, LockManager.current());
const guard = (db: any): Promise<unknown> => fencedTransaction(db, LockManager.current(), idle);

export async function callInTransaction(passesArgument: boolean): Promise<Warnings> {
  const call = (method: keyof Wallets, work: (tx: unknown) => Promise<unknown>): Promise<number> =>
    countWarnings((wallets) => setup.transaction((tx) => wallets[method](() => work(tx), passesArgument && tx)));
  return {
    plain: await call('add', idle),
    claim: await call('add', claim),
    once: await call('addOnce', idle),
    onceWithClaim: await call('addOnce', claim),
  };
}

export async function callInGuardedTransaction(): Promise<Warnings> {
  const call = (method: keyof Wallets, work: (tx: unknown) => Promise<unknown>): Promise<number> =>
    countWarnings((wallets, locks) =>
      locks.withLock('checkout', (lock) =>
        fencedTransaction(client.root, lock, (tx) => wallets[method](() => work(tx), tx)),
      ),
    );
  return { plain: await call('add', idle), joined: await call('add', guard), onceJoined: await call('addOnce', guard) };
}

/** As a listener that nobody awaits, the method begins in the transaction, and ends after its commit. */
export function outliveTransaction(passesArgument: boolean): Promise<number> {
  return countWarnings(async (wallets) => {
    let listening: Promise<void> | undefined;
    const committed: Promise<unknown> = setup.transaction(async (tx) => {
      listening = wallets.add(() => committed, passesArgument && tx);
    });
    await committed;
    await listening;
  });
}

/** Follows the advice of the warning, and returns the number of warnings. Each call adds 1 to the counter. */
export function lockFirst(calls: number): Promise<number> {
  const increment = async (tx: unknown): Promise<void> => {
    const [{ total }] = rowsOf(await client.query(tx, 'SELECT total FROM counter'));
    await client.query(tx, `UPDATE counter SET total = ${total + 1}`);
  };
  return countWarnings(async (wallets) => {
    await Promise.all(
      Array.from({ length: calls }, () => wallets.add(() => setup.transaction(increment), client.root)),
    );
    await wallets.addOnce(() => setup.transaction(claim), client.root);
  });
}

export function passRepository(): Promise<number> {
  return countWarnings((wallets) => client.own((manager) => wallets.add(idle, manager.getRepository('Account'))));
}

export function claimInSavepoint(): Promise<number> {
  return countWarnings((wallets) => client.own((tx) => wallets.addOnce(() => client.nest(tx, claim), tx)));
}
