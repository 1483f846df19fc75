import { describe, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Module } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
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

  it('runs no getter or method of other objects, and no trap but `has` of an argument', async () => {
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
    locks.context.transactions.searchWith(createProviderSearch([host]));
    const work = jest.fn();
    const pay = () => locks.withLock('wallet', { once: 'pay', rememberFor: '1d' }, work);
    await host._options.wrapWithTransaction({}, pay, (tx) => (host.tx = tx));
    expect(work).toHaveBeenCalledTimes(2);
    await pay();
    expect(work).toHaveBeenCalledTimes(2);
  });
});
