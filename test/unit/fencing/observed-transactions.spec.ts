import { describe, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { Module } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  claimFence,
  DistributedLockModule,
  fencedTransaction,
  LockManager,
  MemoryStore,
  WithLock,
  type Lock,
  type WithLockOptions,
} from 'nestjs-fenced-lock';
import { mockFences, withLocks } from 'nestjs-fenced-lock/testing';
import { createProviderSearch } from '../../../lib/fencing/observed-transactions.js';
import { DUE, jobClass, MONTHLY, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';
import { manualLocks } from '../../support/locks/manual-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

// `integration/libraries/open-transactions` has the real libraries.
const drizzleTransaction = () => ({ $with() {}, rollback() {} });
const idle = (): void => undefined;

function start(options: WithLockOptions = {}) {
  class Wallets {
    @WithLock('wallet', options)
    async add(work: (lock: Lock) => unknown, ..._args: unknown[]): Promise<unknown> {
      return work(LockManager.current()!);
    }

    @WithLock('wallet')
    async close(_tx: unknown): Promise<void> {}
  }
  const { locks, warnings } = manualLocks();
  const db = { transaction: idle };
  const tx = drizzleTransaction();
  mockFences(db, tx);
  return { locks, warnings, db, tx, wallets: withLocks(new Wallets(), locks) };
}

describe('A method that gets an open transaction', () => {
  it('returns its result, frees its key, and warns once', async () => {
    const { wallets, locks, warnings, tx } = start();
    for (const result of [1, 2]) expect(await wallets.add(() => result, 7, tx)).toBe(result);
    expect(await locks.isLocked('wallet')).toBe(false);
    await wallets.close(tx);
    expect(warnings).toEqual([
      expect.stringMatching(
        /^Wallets.add .*"wallet" is released before the commit.*update is lost.*Take all locks first/,
      ),
      expect.stringMatching(/^Wallets.close /),
    ]);
  });

  it('warns of its completion marker, despite a claim and `minHold`', async () => {
    const { wallets, warnings, tx } = start({ once: 'deposit', rememberFor: '1d', minHold: 5 });
    await wallets.add((lock) => claimFence(tx, lock), tx);
    expect(warnings).toEqual([
      expect.stringMatching(/counts as done even after a rollback.*`once` must move to the outer lock/),
    ]);
  });

  it('repeats its work only after a rollback, once the outer lock has `once`', async () => {
    const { wallets, locks, warnings, tx } = start({ reentrant: true });
    const [work, commit] = [jest.fn(), jest.fn().mockImplementationOnce(() => Promise.reject(new Error('rollback')))];
    const deposit = () =>
      locks.withLock('wallet', { once: 'deposit', rememberFor: '1d' }, () => wallets.add(work, tx).then(commit));
    await expect(deposit()).rejects.toThrow('rollback');
    await deposit();
    await deposit();
    expect(work).toHaveBeenCalledTimes(2);
    expect(warnings).toEqual([]);
  });

  it('warns if it claims only another lock', async () => {
    const { wallets, locks, warnings, tx } = start();
    await locks.withLock('checkout', (outer) => wallets.add(() => claimFence(tx, outer), tx));
    expect(warnings).toHaveLength(1);
  });

  it('warns with `once` if it joins a guarded transaction that is no argument', async () => {
    const { wallets, locks, warnings, db } = start({ once: 'deposit', rememberFor: '1d' });
    const deposit = (tx: any) => wallets.add((lock) => fencedTransaction(tx, lock, idle));
    await locks.withLock('checkout', (outer) => fencedTransaction(db, outer, deposit));
    expect(warnings).toEqual([expect.stringContaining('Wallets.add')]);
  });

  it.each<WithLockOptions>([{ slots: 2 }, { mode: 'shared' }, { minHold: 5 }])('is silent with %j', async (options) => {
    const { wallets, warnings, tx } = start(options);
    await wallets.add(idle, tx);
    expect(warnings).toEqual([]);
  });

  it('is silent after a claim, a failure or a transfer, and under the lock of its caller', async () => {
    const { wallets, locks, warnings, tx } = start({ reentrant: true });
    await wallets.add((lock) => claimFence(tx, lock), tx);
    await wallets.add((lock) => claimFence(tx, { resource: 'row', token: lock.fencingToken }), tx);
    await wallets.add(() => wallets.add((inner) => claimFence(tx, inner)), tx);
    await expect(wallets.add(() => Promise.reject(new Error('empty')), tx)).rejects.toThrow('empty');
    await locks.withLock('wallet', () => wallets.add(idle, tx));
    await wallets.add((lock) => lock.transfer({ within: 60 }), tx);
    expect(warnings).toEqual([]);
  });

  it.each(['claimFence', 'fencedTransaction'])(
    'is silent with `once` after %s in its own transaction',
    async (name) => {
      const { wallets, warnings, db, tx } = start({ once: 'deposit', rememberFor: '1d' });
      const save = (lock: Lock) => (name === 'claimFence' ? claimFence(tx, lock) : fencedTransaction(db, lock, idle));
      await wallets.add(save, drizzleTransaction());
      expect(warnings).toEqual([]);
    },
  );
});

describe('A `oncePerTick` method that gets an open transaction', () => {
  const world = setUpApplications();

  it('warns once of its completion markers', async () => {
    const Tenants = jobClass('Tenants.bill', [WithLock('tenant:{0}', { oncePerTick: true })], idle);
    const Billing = jobClass('Billing.run', [Cron(MONTHLY, UTC)], async (): Promise<void> => {
      for (const id of [1, 2]) await app.get(Tenants).bill(id, drizzleTransaction());
    });
    const { app } = await world.start([Tenants, Billing]);
    await passUntil(DUE, 1000);
    expect(world.lines).toEqual([expect.stringMatching(/^Tenants.bill .*even after a rollback/)]);
  });
});

describe('The search for a transaction', () => {
  const fail = (): never => {
    throw new Error('Not now.');
  };

  it('runs no getter or method of other objects, and no trap but `has` of an argument', async () => {
    const { wallets, warnings, tx } = start();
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
    expect(warnings).toEqual([]);
    await wallets.add(idle, ...others, tx);
    expect(warnings).toHaveLength(1);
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

  it.each(['imported', 'lazy'])('warns once for each place in the code, if the module is %s', async (kind) => {
    const warn = jest.fn();
    const imports = [
      DistributedLockModule.forRoot({ store: new MemoryStore() }),
      ...(kind === 'lazy' ? [] : [DatabaseModule]),
    ];
    const app = await Test.createTestingModule({ imports }).setLogger({ log: idle, error: idle, warn }).compile();
    onTestFinished(() => app.close());
    onTestFinished(() => current.disable());
    await app.init();
    if (kind === 'lazy') await app.get(LazyModuleLoader).load(() => DatabaseModule);
    warn.mockClear();

    const locks = app.get(LockManager);
    for (const id of [1, 2]) {
      await locks.withLock('lock-first', () => current.run({}, idle));
      await current.run({}, () => locks.withLock(`wallet:${id}`, () => id));
      await current.run({}, () => locks.withLock(`card:${id}`, () => -id));
    }
    expect(warn.mock.calls.map(([message]) => message)).toEqual([
      expect.stringMatching(/^A callback of withLock.*"wallet:1"/),
      expect.stringContaining('"card:1"'),
    ]);
  });
});
