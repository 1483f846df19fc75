import { describe, expect, it, jest } from '@jest/globals';
import { LockManager, LockOptionsError, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { readTransaction, requireEnd } from '../../../../lib/fencing/observed-transactions.js';
import { TransactionWatch } from '../../../../lib/fencing/transactions/transaction-watch.js';
import { awaitFirstStatement } from '../../../../lib/fencing/transactions/watching.js';
import { withSettings } from '../../../../lib/locks/lock.options.js';
import { Keeper } from '../../../../lib/locks/keeping/keeper.js';
import { findScope } from '../../../../lib/locks/units/lock-scope.js';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';
import { provided } from '../../../support/locks/provided-transaction.js';

const REFUSAL = /reads from a snapshot.*Take the lock first.*READ COMMITTED.*`allowOldSnapshot: true`/;

class SnapshotTransaction extends FakeTransaction {
  readonly sent: string[] = [];

  constructor(private readonly level: unknown = 'repeatable read') {
    super();
  }

  override async query(sql: string): Promise<any> {
    this.sent.push(sql);
    return [{ transaction_isolation: await this.level }];
  }
}

function start(level?: unknown) {
  const world = manualLocks();
  const tx = new SnapshotTransaction(level);
  const read = (): Promise<unknown> => tx.query('SELECT 1').then(() => 'read');
  function call(
    options: WithLockDecoratorOptions = {},
    work: () => unknown = read,
    locks = world.locks,
  ): Promise<unknown> {
    class Orders {
      @WithLock('number', options)
      async next(_tx: unknown): Promise<unknown> {
        return work();
      }
    }
    return withLocks(new Orders(), locks).next(tx);
  }
  return { ...world, tx, read, call };
}

describe('A call in a transaction that reads from a snapshot', () => {
  it('is refused before its first statement is sent, and leaves no marker', async () => {
    const { call, locks, tx } = start();
    await expect(call({ once: 'number', rememberFor: '1d' })).rejects.toThrow(REFUSAL);
    await tx.commit();
    expect(tx.sent).toEqual(['SHOW transaction_isolation', 'COMMIT']);
    expect([await locks.isDone('number', 'number'), await locks.isLocked('number')]).toEqual([false, false]);
  });

  it.each([
    ['catches the error', () => undefined],
    ['wraps the error', (cause: unknown) => Promise.reject(new Error('Failed query', { cause }))],
  ])('is refused also if it %s', async (_what, onError) => {
    const { call, read } = start();
    await expect(call({}, () => Promise.try(read).catch(onError))).rejects.toThrow(LockOptionsError);
  });

  it('is refused before its work if `reuse` has missed the result in that snapshot', async () => {
    const { call, read } = start();
    const work = jest.fn();
    await expect(call({ reuse: () => read().then(() => null) }, work)).rejects.toThrow(REFUSAL);
    expect(work).not.toHaveBeenCalled();
  });

  it('is refused also if its transaction has kept the key of an earlier call', async () => {
    const { call } = start();
    await call({ allowOldSnapshot: true });
    await expect(call()).rejects.toThrow(REFUSAL);
  });

  it('is refused afterwards if the database has told its level too late', async () => {
    const { promise: level, resolve } = Promise.withResolvers();
    const { call, read } = start(level);
    const readAndAnswer = async (): Promise<void> => {
      const reading = read();
      resolve('repeatable read');
      await reading;
      await new Promise(setImmediate);
    };
    await expect(call({}, readAndAnswer)).rejects.toThrow(REFUSAL);
  });

  it('is refused before its work if nothing shows the statements', async () => {
    const { locks } = start();
    const [watch, work] = [new TransactionWatch(undefined, 'RepeatableRead'), jest.fn()];
    locks.context.keepers.searchWith(() => [{ isOpen: () => true, watch: () => watch }]);
    await expect(locks.withLock('number', work)).rejects.toThrow(REFUSAL);
    expect(work).not.toHaveBeenCalled();
  });

  it.each<WithLockDecoratorOptions>([{ allowOldSnapshot: true }, { slots: 2 }, { mode: 'shared' }])(
    'runs with %j, and asks nothing',
    async (options) => {
      const { call, tx } = start();
      expect([await call(options), tx.sent]).toEqual(['read', ['SELECT 1']]);
    },
  );

  it('runs if the defaults allow it', async () => {
    const { call, read, store, runtime } = start();
    expect(await call({}, read, new LockManager(store, { defaults: { allowOldSnapshot: true } }, runtime))).toBe(
      'read',
    );
  });

  it('runs after a claim in that transaction', async () => {
    const { call, read, tx } = start();
    const claimAndRead = async (): Promise<unknown> => {
      findScope()!.claimed((await readTransaction(tx)!.watch!())!);
      return read();
    };
    expect(await call({}, claimAndRead)).toBe('read');
  });

  it('runs if it re-enters a lock from before the transaction', async () => {
    const { call, locks } = start();
    expect(await locks.withLock('number', () => call({ reentrant: true }))).toBe('read');
  });

  it('leaves the statements of its caller alone', async () => {
    const { call, read } = start();
    const started = Promise.withResolvers<void>();
    const ofCaller = started.promise.then(read);
    expect(await call({}, () => Promise.try(started.resolve).then(() => ofCaller))).toBe('read');
  });

  describe('that only the async context shows', () => {
    function startInContext() {
      const world = start();
      world.locks.context.keepers.searchWith(() => [readTransaction(world.tx)!]);
      return world;
    }

    it('runs under a lock from `acquire`', async () => {
      const { locks, read } = startInContext();
      await using _ = await locks.acquire('number');
      expect(await read()).toBe('read');
    });

    it('is refused if a route has lent it only a part of its keys', async () => {
      const { locks, read, tx } = start();
      const route = new Keeper();
      await locks.withLock('order', withSettings({}, { keptBy: route }), () => undefined);
      locks.context.keepers.searchWith(() => [readTransaction(tx)!]);
      const call = runInUnit({ isOpen: false, findLender: () => route }, () =>
        locks.withLock(['order', 'number'], read),
      );
      await expect(call).rejects.toThrow(REFUSAL);
    });

    it.each([true, false])('runs in a listener only if its sender does not await it: %s', async (isDetached) => {
      const { locks, read } = startInContext();
      const call = new HandlerUnit([], { isDetached }).run(() => locks.withLock('number', read));
      expect(await call.catch(() => 'refused')).toBe(isDetached ? 'read' : 'refused');
    });
  });
});

it.each([
  ['read committed', ['SHOW transaction_isolation']],
  ['serializable', ['SHOW transaction_isolation', 'SHOW default_transaction_isolation']],
])('A transaction of a session whose default is %s is asked once, and refuses nothing', async (level, questions) => {
  const { call, tx } = start(level);
  expect([await call(), await call()]).toEqual(['read', 'read']);
  expect(tx.sent).toEqual([...questions, 'SELECT 1', 'SELECT 1']);
});

it('A call in a serializable transaction of PostgreSQL is refused if other transactions have a lower level', async () => {
  const { call, tx } = start();
  tx.query = async (sql) => [{ level: sql.includes('default') ? 'read committed' : 'serializable' }];
  await expect(call()).rejects.toThrow(REFUSAL);
});

describe('A callback in a transaction with a snapshot, which it gets through a variable,', () => {
  const [READ, INSERT, UPDATE] = ['SELECT n FROM t', 'INSERT INTO t VALUES (1)', 'UPDATE t SET n = n + 1'];

  /** Resolves with the outcome, and with the statements that were sent. */
  async function send(statements: string[], { isUnused = false, calls = 1 } = {}) {
    const { locks, tx } = start();
    if (isUnused) awaitFirstStatement(tx, tx, ['query']);
    const work = async (): Promise<void> => {
      for (const statement of statements) await tx.query(statement);
    };
    const transaction = provided(tx, async () => {
      for (let call = 0; call < calls; call++) await locks.withLock('number', work);
    });
    const outcome = await transaction.then(
      () => 'saved',
      (error: LockOptionsError) => (REFUSAL.test(error.fullMessage) ? 'refused' : error),
    );
    return [outcome, tx.sent.slice(0, -1)];
  }

  it.each([[[READ, READ]], [[INSERT, UPDATE]], [[UPDATE, READ]]])('can send %j', async (statements) => {
    expect(await send(statements)).toEqual(['saved', ['SHOW transaction_isolation', ...statements]]);
  });

  it.each([[[READ, INSERT]], [[READ, UPDATE]], [['INSERT INTO t SELECT max(n) + 1 FROM t']]])(
    'is refused at the write of %j',
    async (statements) => {
      expect(await send(statements)).toEqual(['refused', ['SHOW transaction_isolation', ...statements.slice(0, -1)]]);
    },
  );

  it('can read and write, also in a further call, if the transaction has sent nothing before the lock', async () => {
    expect(await send([READ, UPDATE], { isUnused: true, calls: 2 })).toEqual(['saved', [READ, UPDATE, READ, UPDATE]]);
  });

  it('is refused if parallel code sends the first statement while it waits for its key', async () => {
    const { locks, read, runtime, tx } = start();
    awaitFirstStatement(tx, tx, ['query']);
    const holder = await locks.acquire('number');
    const transaction = provided(tx, async () => {
      const call = locks.withLock('number', { wait: '1m' }, () => read().then(() => tx.query(UPDATE)));
      await runtime.advance(100);
      await read();
      await holder.release();
      await call;
    });
    await expect(transaction).rejects.toThrow(REFUSAL);
  });
});

it('A method that gets a transaction with a snapshot can insert, but not search rows for an update', async () => {
  const { call, tx } = start();
  await call({}, () => tx.query('INSERT INTO payments VALUES (1)'));
  await expect(call({}, () => tx.query('UPDATE payments SET n = 1'))).rejects.toThrow(REFUSAL);
});

it.each([
  ['is missing', undefined],
  ['throws', () => JSON.parse('A private member has changed.')],
])('A call in a transaction is refused before its work if the watch %s', async (_what, watch) => {
  const { locks } = manualLocks();
  const work = jest.fn();
  locks.context.keepers.searchWith(() => [requireEnd({ isOpen: () => true, watch })]);
  await expect(locks.withLock('number', work)).rejects.toThrow("doesn't show the end of that transaction");
  expect([work.mock.calls, await locks.isLocked('number')]).toEqual([[], false]);
});
