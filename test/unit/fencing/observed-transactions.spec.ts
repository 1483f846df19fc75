import { describe, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Module } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, fencedTransaction, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { mockFences, withLocks } from 'nestjs-fenced-lock/testing';
import { createProviderSearch } from '../../../lib/fencing/observed-transactions.js';
import { FakeTransaction } from '../../integration/nest/fake-transaction.js';
import { manualLocks } from '../../support/locks/manual-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const idle = (): void => undefined;

function start() {
  class Wallets {
    @WithLock('wallet')
    async add(work: () => unknown, ..._args: unknown[]): Promise<unknown> {
      return work();
    }
  }
  const { locks } = manualLocks();
  return { locks, wallets: withLocks(new Wallets(), locks) };
}

describe('The search for a transaction', () => {
  const fail = (): never => {
    throw new Error('Not now.');
  };

  it('runs no getter or method of other objects, and no trap but `has` of an argument, also beside one that has ended', async () => {
    const { wallets, locks } = start();
    const touch = jest.fn(fail);
    const getters = Object.defineProperties({}, { queryRunner: { get: touch }, $with: { get: touch } });
    const strict = new Proxy({}, { has: fail, get: touch, getPrototypeOf: touch, getOwnPropertyDescriptor: touch });
    const revocable = Proxy.revocable({}, {});
    revocable.revoke();
    const others = [
      getters,
      Object.create(getters),
      strict,
      Object.create(strict),
      { queryRunner: strict },
      { queryRunner: { isTransactionActive: true } },
      { getTransactionStatus: touch, isCompleted: touch, rollback: touch },
      revocable.proxy,
      Object.create(null),
      null,
    ];
    await wallets.add(idle, ...others);
    expect(await locks.isLocked('wallet')).toBe(false);
    await wallets.add(idle, ...others, new FakeTransaction());
    expect(await locks.isLocked('wallet')).toBe(true);
    expect(createProviderSearch([getters, new Proxy({}, { get: touch }), revocable.proxy, null])()).toEqual([]);
    expect(touch).not.toHaveBeenCalled();
  });

  it.each(['transaction', 'tx', 'trx', 'session', 'queryRunner', 'manager', 'entityManager', 'em', 'client'])(
    'finds one in the field `%s` of an argument',
    async (field) => {
      const { wallets, locks } = start();
      const ended = Object.assign(new FakeTransaction(), { isTransactionActive: false });
      await wallets.add(idle, { session: ended, queryRunner: ended, client: 'web', [field]: new FakeTransaction() });
      expect(await locks.isLocked('wallet')).toBe(true);
    },
  );

  it('takes a guarded transaction in a field for what it is, also if its library shows no end', async () => {
    const { wallets, locks } = start();
    const [db, tx] = [{ transaction: undefined }, { session: {}, $with: fail, rollback: fail }];
    mockFences(db, tx);
    await fencedTransaction(db, { resource: 'order', token: 1 }, async () => {
      await wallets.add(idle, { tx });
      expect(await locks.isLocked('wallet')).toBe(true);
    });
    await wallets.add(idle, { tx });
    expect(await locks.isLocked('wallet')).toBe(false);
  });

  it('fails no call if a library throws', async () => {
    const { wallets } = start();
    expect(await wallets.add(() => 'saved', { queryBuilder: fail, isCompleted: fail })).toBe('saved');
  });
});

describe('A callback in the current transaction of a provider', () => {
  const current = new AsyncLocalStorage<object>();

  class EntityManager {
    getUnitOfWork(): void {}

    getTransactionContext(): object | undefined {
      return current.getStore();
    }
  }

  @Module({ providers: [EntityManager] })
  class DatabaseModule {}

  it('is found without a call that a spy or a trace sees', () => {
    onTestFinished(() => current.disable());
    const em = new EntityManager();
    const spy = jest.spyOn(em, 'getTransactionContext');
    expect(current.run({}, createProviderSearch([em]))).toHaveLength(1);
    expect(spy).not.toHaveBeenCalled();
  });

  it.each(['imported', 'lazy'])('keeps its key until the commit, if the module is %s', async (kind) => {
    const imports = [
      DistributedLockModule.forRoot({ store: new MemoryStore() }),
      ...(kind === 'lazy' ? [] : [DatabaseModule]),
    ];
    const app = await Test.createTestingModule({ imports }).setLogger({ log: idle, error: idle, warn: idle }).compile();
    onTestFinished(() => app.close());
    onTestFinished(() => current.disable());
    await app.init();
    if (kind === 'lazy') await app.get(LazyModuleLoader).load(() => DatabaseModule);

    const locks = app.get(LockManager);
    const tx = new FakeTransaction();
    await current.run(tx, () => locks.withLock('wallet', idle));
    expect(await locks.isLocked('wallet')).toBe(true);
    await tx.commit();
    expect(await locks.isLocked('wallet')).toBe(false);
  });
});

describe('Work with `once` whose caller rolls back', () => {
  const succeed = async (..._args: unknown[]): Promise<void> => undefined;

  class DataSource {
    readonly manager = {};
    /** As with SQLite, there is only one runner. */
    readonly runner = { isTransactionActive: false, commitTransaction: succeed };
    readonly driver = { createQueryRunner: () => this.runner };

    createEntityManager(): void {}

    createQueryRunner(): DataSource['runner'] {
      return this.driver.createQueryRunner();
    }
  }

  class EntityManager {
    readonly connection = { commit: (trx: { error?: Error }) => (trx.error ? Promise.reject(trx.error) : succeed()) };
    readonly driver = { getConnection: () => this.connection };

    getUnitOfWork(): void {}

    getTransactionContext(): void {}
  }

  class TransactionHost {
    readonly _options = { wrapWithTransaction: succeed };

    withoutTransaction(): void {}

    isTransactionActive(): void {}
  }

  async function isDoneAfter(provider: object, work: () => unknown): Promise<boolean> {
    class Payments {
      @WithLock('wallet', { once: 'pay', rememberFor: '1d' })
      async pay(_tx: unknown): Promise<void> {
        await work();
      }
    }
    createProviderSearch([provider]);
    const [{ locks }, tx] = [manualLocks(), new FakeTransaction()];
    await withLocks(new Payments(), locks).pay(tx);
    await tx.rollBack();
    return locks.isDone('wallet', 'pay');
  }

  it.each<[string, object, boolean]>([
    ['a transaction', {}, true],
    ['a savepoint of Knex', { parentTransaction: {} }, false],
    ['a savepoint of Kysely', { savepointName: 'a' }, false],
    ['a transaction in vain', { error: new Error('The commit fails.') }, false],
  ])('is done only if MikroORM has saved it, after it has committed %s', async (_what, trx, isDone) => {
    const em = new EntityManager();
    expect(await isDoneAfter(em, () => em.connection.commit(trx).catch(idle))).toBe(isDone);
  });

  it('is done if it has committed a new transaction of @nestjs-cls/transactional', async () => {
    const host = new TransactionHost();
    expect(await isDoneAfter(host, () => host._options.wrapWithTransaction())).toBe(true);
  });

  it('adds no hook to the shared runner of SQLite, which would get a further one for each call', async () => {
    const source = new DataSource();
    source.runner.isTransactionActive = true;
    await isDoneAfter(source, () => source.createQueryRunner());
    source.runner.isTransactionActive = false;
    await start().wallets.add(() => source.createQueryRunner());
    expect(source.runner.commitTransaction).toBe(succeed);
  });
});

describe('A transaction of @nestjs-cls/transactional whose callback is repeated, as on MongoDB', () => {
  class TransactionHost {
    tx: object | undefined;
    readonly _options = {
      async wrapWithTransaction(_options: object, work: () => Promise<unknown>, setTx: (tx: object) => void) {
        const session = {};
        for (let attempts = 0; attempts < 2; attempts++) {
          setTx(session);
          await work();
        }
      },
    };

    withoutTransaction(): void {}

    isTransactionActive(): boolean {
      return this.tx !== undefined;
    }
  }

  it('repeats work with `once`, because the first attempt was rolled back', async () => {
    const { locks } = start();
    const host = new TransactionHost();
    locks.context.keepers.searchWith(createProviderSearch([host]));
    const work = jest.fn();
    const pay = () => locks.withLock('wallet', { once: 'pay', rememberFor: '1d' }, work);
    await host._options.wrapWithTransaction({}, pay, (tx) => (host.tx = tx));
    expect(work).toHaveBeenCalledTimes(2);
    await pay();
    expect(work).toHaveBeenCalledTimes(2);
  });
});

describe('A synchronous transaction of @nestjs-cls/transactional, as on better-sqlite3', () => {
  class TransactionHost {
    end: string | undefined;
    readonly _options = {
      wrapWithTransaction: async (_options: object, work: () => unknown, setTx: (tx: object) => void) => {
        setTx({});
        this.end = 'rollback';
        const result = work();
        this.end = result instanceof Promise ? 'commit before the result' : 'commit';
        return result;
      },
    };

    withoutTransaction(): void {}

    isTransactionActive(): void {}
  }

  async function endAfter(work: () => unknown): Promise<string | undefined> {
    const host = new TransactionHost();
    createProviderSearch([host]);
    await host._options.wrapWithTransaction({}, work, () => undefined).catch(idle);
    return host.end;
  }

  it('gets the result of its callback at once', async () => {
    expect(await endAfter(() => 1)).toBe('commit');
  });

  it('is rolled back if its callback throws', async () => {
    const refuse = (): never => {
      throw new Error('The balance is too low.');
    };
    expect(await endAfter(refuse)).toBe('rollback');
  });
});
