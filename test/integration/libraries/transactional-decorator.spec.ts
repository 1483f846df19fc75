import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Inject, Injectable, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  claimFence,
  DistributedLockModule,
  FencingToken,
  LockManager,
  MemoryStore,
  StaleTokenError,
  WithLock,
} from 'nestjs-fenced-lock';
import { PostgresFixture } from '../../stores/fencing/postgres-fixture.js';
import { installLibraries } from './application.js';

const load = await installLibraries();
const { DataSource } = load('typeorm');
const { addTransactionalDataSource, initializeTransactionalContext, Transactional } = load('typeorm-transactional');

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
    await source.query('CREATE TABLE payments (id text)');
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
    await source.query('TRUNCATE payments');
    await database.pool.query('TRUNCATE fencing_tokens');
  });

  const payments = async (): Promise<number> => (await database.pool.query('SELECT FROM payments')).rowCount!;

  it('commit before the lock is released, if @WithLock is above @Transactional', async () => {
    await invoices.pay('a');
    expect(watch.ends).toEqual(['committed, locked']);
    expect(await payments()).toBe(1);
  });

  it('cause a warning only for a claim outside of the transaction', async () => {
    using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
    await invoices.pay('a');
    expect(warn).not.toHaveBeenCalled();
    for (const _ of [1, 2]) await claimFence(source, { resource: 'outside', token: 1 });
    expect(warn.mock.calls).toEqual([[expect.stringContaining('without a transaction'), 'LockOptionsWarning']]);
  });

  it('roll back the claim when the method fails, and throw its error', async () => {
    await expect(invoices.pay('a', FAILURE)).rejects.toBe(FAILURE);
    expect(watch.ends).toEqual(['rolled back, locked']);
    expect([await payments(), await database.claimed('invoice:a')]).toEqual([0, undefined]);
  });

  it('write nothing if a later holder has claimed the resource', async () => {
    await claimFence(database.pool, { resource: 'invoice:a', token: Number.MAX_SAFE_INTEGER });
    await expect(invoices.pay('a')).rejects.toThrow(StaleTokenError);
    expect(await payments()).toBe(0);
  });

  it('commit after the lock is released, if @WithLock is below @Transactional', async () => {
    await invoices.payInWrongOrder('a');
    expect(watch.ends).toEqual(['committed, free']);
  });
});
