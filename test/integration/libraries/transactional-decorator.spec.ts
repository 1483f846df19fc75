import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Inject, Injectable, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  claimFence,
  CurrentLock,
  DistributedLockModule,
  fencedTransaction,
  FencingToken,
  LockManager,
  MemoryStore,
  StaleTokenError,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { PHRASES } from '../../support/phrases.js';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { Snippets } from '../docs/snippets.js';
import { deferred } from '../nest/deferred.js';
import { installLibraries } from './application.js';

const load = await installLibraries();
const { DataSource } = load('typeorm');
const { addTransactionalDataSource, initializeTransactionalContext, Propagation, runInTransaction, Transactional } =
  load('typeorm-transactional');

const FAILURE = new Error('no');

@Injectable()
class Invoices {
  constructor(@Inject(DataSource) private readonly source: any) {}

  @WithLock('invoice:{0}')
  @Transactional()
  async pay(id: string, failure?: Error, @FencingToken() token?: number): Promise<void> {
    await this.#pay(id, token!);
    if (failure) throw failure;
  }

  @Transactional()
  @WithLock('invoice:{0}')
  async payInWrongOrder(id: string, @FencingToken() token?: number): Promise<void> {
    await this.#pay(id, token!);
  }

  @WithLock('total', { wait: '1m' })
  async addWithoutClaim(): Promise<void> {
    await this.#add();
  }

  @WithLock('total', { wait: '1m' })
  @Transactional()
  async addWithClaim(@CurrentLock() lock?: Lock): Promise<void> {
    await claimFence(this.source, lock);
    await this.#add();
  }

  @WithLock('total', { wait: '1m' })
  @Transactional({ propagation: Propagation.REQUIRES_NEW })
  async addInOwnTransaction(@CurrentLock() lock?: Lock): Promise<void> {
    await claimFence(this.source, lock);
    await this.#add();
  }

  @WithLock('invoice:{0}', { once: 'pay', rememberFor: '1d' })
  async payOnce(id: string): Promise<void> {
    await this.source.query('INSERT INTO payments VALUES ($1)', [id]);
  }

  async #add(): Promise<void> {
    const [{ total }] = await this.source.query('SELECT total FROM totals');
    await this.source.query('UPDATE totals SET total = $1', [total + 1]);
  }

  async #pay(id: string, token: number): Promise<void> {
    await claimFence(this.source, { resource: `invoice:${id}`, token });
    await this.source.query('INSERT INTO payments VALUES ($1)', [id]);
  }
}

/** TypeORM waits for it at the end of each transaction. */
class EndWatch {
  readonly ends: string[] = [];

  constructor(private readonly locks: LockManager) {}

  afterTransactionCommit(): Promise<void> {
    return this.#note('committed');
  }

  afterTransactionRollback(): Promise<void> {
    return this.#note('rolled back');
  }

  async #note(how: string): Promise<void> {
    this.ends.push(`${how}, ${(await this.locks.isLocked('invoice:a')) ? 'locked' : 'free'}`);
  }
}

describe('@WithLock and @Transactional of typeorm-transactional', () => {
  let database: PostgresFixture;
  let source: any;
  let app: INestApplicationContext;
  let invoices: Invoices;
  let watch: EndWatch;

  beforeAll(async () => {
    initializeTransactionalContext();
    database = await PostgresFixture.start();
    source = addTransactionalDataSource(new DataSource({ type: 'postgres', url: database.server.url }));
    await source.initialize();
    await source.query('CREATE TABLE payments (id text); CREATE TABLE totals AS SELECT 0 AS total');
    app = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
      providers: [Invoices, { provide: DataSource, useValue: source }],
    }).compile();
    invoices = app.get(Invoices);
    watch = new EndWatch(app.get(LockManager));
    source.subscribers.push(watch);
  }, 60_000);

  afterAll(async () => {
    await app?.close();
    await source?.destroy();
    await database?.stop();
  });

  beforeEach(async () => {
    watch.ends.length = 0;
    await source.query('TRUNCATE payments; UPDATE totals SET total = 0');
    await database.pool.query('TRUNCATE fencing_tokens');
  });

  const payments = async (): Promise<number> => (await database.pool.query('SELECT FROM payments')).rowCount!;

  it('commit before the lock is released, if @WithLock is above @Transactional', async () => {
    await invoices.pay('a');
    expect(watch.ends).toEqual(['committed, locked']);
    expect(await payments()).toBe(1);
  });

  it('refuse a claim outside of the transaction', async () => {
    await expect(claimFence(source, { resource: 'outside', token: 1 })).rejects.toThrow(PHRASES.noTransaction);
  });

  it('accept the injected entity manager in the transaction, without a warning', async () => {
    using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
    const injected = source.manager;
    const call = runInTransaction(async () => {
      await claimFence(injected, { resource: 'injected', token: 1 });
      throw FAILURE;
    });
    await expect(call).rejects.toBe(FAILURE);
    expect(warn).not.toHaveBeenCalled();
    expect(await database.claimed('injected')).toBeUndefined();
  });

  it('refuse fencedTransaction, because repositories would write in the outer transaction', async () => {
    const call = runInTransaction(() => fencedTransaction(source, { resource: 'a', token: 1 }, () => undefined));
    await expect(call).rejects.toThrow(/in a transaction.*call `claimFence`/);
  });

  it.each([
    ['addWithoutClaim', 1],
    ['addWithClaim', 2],
    ['addInOwnTransaction', 2],
  ] as const)('in the transactions of two callers, %s counts to %i', async (method, expected) => {
    const [added, mayCommit] = [deferred(), deferred()];
    const first = runInTransaction(async () => {
      await invoices[method]();
      added.resolve();
      await mayCommit.promise;
    });
    await added.promise;
    // The lock is free now, although the first caller has not committed.
    const second = runInTransaction(() => invoices[method]());
    await (method === 'addInOwnTransaction' ? second : database.waiting());
    mayCommit.resolve();
    await Promise.all([first, second]);
    expect((await database.pool.query('SELECT total FROM totals')).rows).toEqual([{ total: expected }]);
  });

  it('leave the wallet of docs/guarded-writes.md working outside of their transactions', async () => {
    const snippets = new Snippets('docs/guarded-writes.md');
    await snippets.write();
    onTestFinished(() => snippets.remove());
    jest.unstable_mockModule('typeorm', () => ({ DataSource }), { virtual: true });
    const { WalletsService } = await snippets.claim("from 'typeorm'").load<any>();
    await source.query('DROP TABLE IF EXISTS entries; CREATE TABLE entries (wallet int, amount int)');
    await source.query("DELETE FROM fencing_tokens WHERE resource = 'wallet:1'");
    const wallets = withLocks(new WalletsService(source));
    await wallets.add(1, 5);
    await fencedTransaction(database.pool, { resource: 'wallet:1', token: Number.MAX_SAFE_INTEGER }, () => undefined);
    await expect(wallets.add(1, 5)).rejects.toThrow(StaleTokenError);
    expect(await source.query('SELECT amount FROM entries')).toEqual([{ amount: 5 }]);
  });

  it('roll back the claim when the method fails, and throw its error', async () => {
    await expect(invoices.pay('a', FAILURE)).rejects.toBe(FAILURE);
    expect(watch.ends).toEqual(['rolled back, locked']);
    expect([await payments(), await database.claimed('invoice:a')]).toEqual([0, undefined]);
  });

  it('write nothing if a later holder has claimed the resource', async () => {
    await fencedTransaction(database.pool, { resource: 'invoice:a', token: Number.MAX_SAFE_INTEGER }, () => undefined);
    await expect(invoices.pay('a')).rejects.toThrow(StaleTokenError);
    expect(await payments()).toBe(0);
  });

  it('commit after the lock is released, if @WithLock is below @Transactional', async () => {
    await invoices.payInWrongOrder('a');
    expect(watch.ends).toEqual(['committed, free']);
  });

  describe('in an application that has started, and so watches these transactions', () => {
    let started: INestApplicationContext;

    beforeAll(async () => {
      const module = await Test.createTestingModule({
        imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
        providers: [Invoices, { provide: DataSource, useValue: source }],
      }).compile();
      started = await module.init();
    });
    afterAll(() => started.close());

    it('repeat work with `once` if a caught error turns the commit into a rollback', async () => {
      using _warning = jest.spyOn(process, 'emitWarning').mockReturnValue();
      await runInTransaction(async () => {
        await started.get(Invoices).payOnce('a');
        await source.query('SELECT 1 / 0').catch(() => undefined);
      });
      expect(await payments()).toBe(0);

      await runInTransaction(() => started.get(Invoices).payOnce('a'));
      expect(await payments()).toBe(1);
    });

    it.each([
      ['committed', undefined],
      ['rolled back', FAILURE],
    ])('free the key for the subscribers of a transaction that has %s', async (how, failure) => {
      const subscriber = new EndWatch(started.get(LockManager));
      source.subscribers.push(subscriber);
      onTestFinished(() => void source.subscribers.pop());
      const call = runInTransaction(async () => {
        await started.get(LockManager).withLock('invoice:a', () => undefined);
        expect(await started.get(LockManager).isLocked('invoice:a')).toBe(true);
        if (failure) throw failure;
      });

      expect(await call.catch((error: unknown) => error)).toBe(failure);
      expect(subscriber.ends).toEqual([`${how}, free`]);
    });
  });
});
