import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { AsyncResource } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import {
  fencedTransaction,
  LockManager,
  MemoryStore,
  WithLock,
  type FencedTransactionOptions,
} from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { mockedLibraries } from '../../../lib/fencing/libraries/index.js';
import { mockFences } from '../../../lib/testing/mocked-fences.js';
import type { Database, Guard } from '../../../lib/fencing/transactions/database.js';
import { StatementGate } from '../../../lib/fencing/transactions/statement-gate.js';
import { manualLocks } from '../../support/locks/manual-locks.js';
import { PHRASES } from '../../support/phrases.js';
import { deferred } from '../../integration/nest/deferred.js';

const FAILURE = new Error('The work fails.');
const CONFLICT = Object.assign(new Error('could not serialize access'), { code: '40001' });
const SEPARATE = { join: false };
const NOT_COMMITTED = 'neither awaited it nor committed';

function fail(): never {
  throw FAILURE;
}

let log: string[];
beforeEach(() => void (log = []));
afterEach(() => void jest.useRealTimers());

function createGuard(steps: Partial<Guard> = {}): Guard {
  const nothing = async (): Promise<undefined> => undefined;
  const guard = { identify: nothing, claim: nothing, close: nothing, verify: nothing };
  return { tx: {}, ...guard, ...steps };
}

function toDatabase(handle: object, steps?: Partial<Guard>): Database {
  return {
    handle,
    async transaction(run) {
      log.push('begin');
      await run(createGuard(steps)).catch((error: unknown) => {
        log.push('rollback');
        throw error;
      });
      log.push('commit');
    },
  };
}

/** Makes `db` the main object of a library that only logs its transactions. */
function createDb(database: Partial<Database> = {}, steps?: Partial<Guard>, db: object = {}): object {
  mockFences(db);
  // A fork in these tests is a `Database` already.
  mockedLibraries.get(db)!.open = (given) => (given === db ? { ...toDatabase(db, steps), ...database } : given);
  return db;
}

function guarded(
  db: object,
  work: (tx: object) => unknown = () => undefined,
  { resource = 'a', token = 1, ...options }: FencedTransactionOptions = {},
): Promise<unknown> {
  return fencedTransaction(db as any, { resource, token }, work, options);
}

describe('A guarded transaction', () => {
  it('repeats a claim after a conflict, with pauses, until it gives up', async () => {
    jest.useFakeTimers();
    const claim = jest.fn(() => Promise.reject(CONFLICT));
    const call = guarded(createDb({}, { claim })).catch((error: unknown) => error);
    await jest.advanceTimersByTimeAsync(0);
    expect(claim.mock.calls.length).toBeLessThan(10);
    await jest.advanceTimersByTimeAsync(300_000);
    expect(claim).toHaveBeenCalledTimes(251);
    expect(await call).toBe(CONFLICT);
  });

  it('never repeats the work', async () => {
    const work = jest.fn<() => Promise<void>>().mockRejectedValueOnce(CONFLICT);
    await expect(guarded(createDb(), work)).rejects.toBe(CONFLICT);
    expect(log).toEqual(['begin', 'rollback']);
  });

  it.each<[string, () => unknown]>([
    ['resolves', () => undefined],
    ['throws its own error', () => Promise.reject(new Error('The rollback fails.'))],
  ])('fails with the error of the work if the library %s', async (_name, end) => {
    const db = createDb({ transaction: (run) => run(createGuard()).catch(end) });
    await expect(guarded(db, () => Promise.reject(FAILURE))).rejects.toBe(FAILURE);
  });

  it('fails if the library does not run the work, or is in a transaction', async () => {
    await expect(guarded(createDb({ transaction: async () => undefined }))).rejects.toThrow('has not run');
    await expect(guarded(createDb({ isInTransaction: () => true }))).rejects.toThrow('must begin and commit');
  });

  it('fails with the reason that the guard has found', async () => {
    const db = createDb({}, { verify: async () => ({ reason: 'rolled-back' }) });
    await expect(guarded(db)).rejects.toMatchObject({ reason: 'rolled-back' });
  });

  it('takes turns on an only connection, also after a failure', async () => {
    const db = createDb({ exclusive: {} });
    await Promise.allSettled([guarded(db, () => Promise.reject(FAILURE)), guarded(db)]);
    expect(log).toEqual(['begin', 'rollback', 'begin', 'commit']);
  });

  it('joins no parallel call on a mock that is its own transaction', async () => {
    const mock = {};
    createDb({}, { tx: mock }, mock);
    const [isWorking, mayEnd] = [deferred(), deferred()];
    const first = guarded(mock, () => (isWorking.resolve(), mayEnd.promise));
    await isWorking.promise;
    await expect(guarded(mock, () => Promise.reject(FAILURE))).rejects.toBe(FAILURE);
    mayEnd.resolve();
    await first;
  });

  it('joins no transaction that has ended', async () => {
    const tx = await guarded(createDb(), (each) => each);
    await expect(guarded(tx as object)).rejects.toThrow('Invalid pool');
  });

  it('keeps no key of a method that gets it after its end', async () => {
    class Wallets {
      @WithLock('wallet')
      async add(_tx: unknown): Promise<void> {}
    }
    const { locks } = manualLocks();
    await withLocks(new Wallets(), locks).add(await guarded(createDb(), (tx) => tx));
    expect(await locks.isLocked('wallet')).toBe(false);
  });

  it('awaits what the library would await', async () => {
    const db = createDb({ toAwaited: (result) => Promise.all(result as Promise<unknown>[]) });
    expect(await guarded(db, () => [Promise.resolve(1)])).toEqual([1]);
  });

  it('sends held back writes after all joined calls, unless one has failed', async () => {
    const db = createDb({ flush: async () => void log.push('flush') });
    const later = (work: () => unknown) => () =>
      void guarded(db, () => setImmediate().then(work)).catch(() => undefined);
    await guarded(db, later(later(() => log.push('joined'))));
    await expect(
      guarded(
        db,
        later(() => Promise.reject(FAILURE)),
      ),
    ).rejects.toMatchObject({ cause: FAILURE });
    expect(log).toEqual(['begin', 'joined', 'flush', 'commit', 'begin', 'rollback']);
  });

  it('rolls back only after the joined calls have ended', async () => {
    const db = createDb();
    const call = guarded(db, () => {
      void guarded(db, () => setImmediate().then(() => log.push('joined')));
      throw FAILURE;
    });
    await expect(call).rejects.toBe(FAILURE);
    expect(log).toEqual(['begin', 'joined', 'rollback']);
  });

  it('on MongoDB ends the session for the work, so that the driver refuses its late writes', async () => {
    const session = { hasEnded: false, inTransaction: () => true };
    const collection = { findOneAndUpdate: async () => ({ value: { token: 1 } }), deleteOne: async () => undefined };
    const connection = {
      collection: () => collection,
      startSession: () => session,
      transaction: (run: (session: object) => unknown) => run(session),
    };
    let tx!: typeof session;
    const hasEndedInWork = await guarded(connection, (given) => {
      tx = given as typeof session;
      return tx.hasEnded;
    });
    expect([hasEndedInWork, tx.hasEnded, session.hasEnded]).toEqual([false, true, false]);
  });

  it('tells the guard which code belongs to the work', async () => {
    const closed = deferred<() => boolean>();
    const close = async (isWork: () => boolean): Promise<void> => {
      log.push(`library: ${isWork()}`);
      closed.resolve(isWork);
    };
    const work = (): void => void closed.promise.then((isWork) => log.push(`work: ${isWork()}`));
    await guarded(createDb(), () => guarded(createDb({}, { close }), work));
    expect(log).toEqual(['begin', 'begin', 'library: false', 'work: true', 'commit', 'commit']);
  });
});

describe('A nested call', () => {
  it('joins through an object that stands for the transaction', async () => {
    const [pool, tx] = [{}, {}];
    await guarded(createDb({ pool }, { tx }), () => guarded(createDb({ pool, handle: tx })));
    expect(log).toEqual(['begin', 'commit']);
  });

  it.each([{}, { isolationLevel: 'SERIALIZABLE' }, { schema: 'other', token: 2 }])('joins with %j', async (options) => {
    const db = createDb();
    await guarded(db, () => guarded(db, undefined, options), { isolationLevel: 'SERIALIZABLE' });
    expect(log).toEqual(['begin', 'commit']);
  });

  it('claims after the parallel ones', async () => {
    const claim = async (): Promise<void> => {
      log.push('claim');
      await setImmediate();
      log.push('claimed');
    };
    const db = createDb({}, { claim });
    await guarded(db, () => Promise.all([guarded(db), guarded(db)]));
    expect(log.join()).toBe(`begin,${'claim,claimed,'.repeat(3)}commit`);
  });

  it('is refused with another object for the same pool, or for the same database and key', async () => {
    const [pool, identify] = [{}, async () => 'the database'];
    await expect(guarded(createDb({ pool }), () => guarded(createDb({ pool })))).rejects.toThrow(
      PHRASES.otherDatabaseObject,
    );
    const nest = (resource: string): Promise<unknown> =>
      guarded(createDb({}, { identify }), () => guarded(createDb({}, { identify }), undefined, { resource }));
    await expect(nest('a')).rejects.toThrow(PHRASES.otherDatabaseObject);
    await nest('b');
  });

  it('compares its token only with those of its own database', async () => {
    const other = createDb();
    await guarded(createDb(), () => guarded(other, () => guarded(other, undefined, { token: 2 }), { token: 2 }));
    expect(log).toEqual(['begin', 'begin', 'commit', 'commit']);
  });

  it('with its own transaction uses a fork of the outer object', async () => {
    const tx = {};
    const db = createDb({ fork: () => toDatabase({}, { tx }) });
    expect(await guarded(db, () => guarded(db, (each) => each, { ...SEPARATE, resource: 'b' }))).toBe(tx);
  });

  it('with its own transaction uses no fork of another object, which would lack its loaded entities', async () => {
    const [pool, tx] = [{}, {}];
    const other = createDb({ pool, fork: () => toDatabase({}) }, { tx });
    const nested = () => guarded(other, (each) => each, { ...SEPARATE, resource: 'b' });
    expect(await guarded(createDb({ pool }), nested)).toBe(tx);
  });

  it.each([
    ['the only connection', { exclusive: {} }, 'b'],
    ['its key', {}, 'a'],
  ])('with its own transaction fails if the outer call keeps %s', async (_name, database, resource) => {
    jest.useFakeTimers();
    const db = createDb(database);
    const call = guarded(db, () => guarded(db, undefined, { ...SEPARATE, resource })).catch(String);
    await jest.advanceTimersByTimeAsync(5000);
    expect(await call).toContain('the only connection or the same key');
    expect(log).toEqual(['begin', 'rollback']);
  });

  it('with its own transaction may wait for a connection once the outer call has ended', async () => {
    jest.useFakeTimers();
    const connection = deferred();
    const late: Database = { handle: {}, transaction: (run) => connection.promise.then(() => run(createGuard())) };
    const db = createDb({ fork: () => late });
    let nested!: Promise<unknown>;
    await guarded(db, () => void (nested = guarded(db, () => 'done', { ...SEPARATE, resource: 'b' })));
    await jest.advanceTimersByTimeAsync(5000);
    connection.resolve();
    expect(await nested).toBe('done');
  });

  it('with its own transaction does not fail while its work runs, however long that takes', async () => {
    jest.useFakeTimers();
    using _warning = jest.spyOn(process, 'emitWarning').mockReturnValue();
    const [db, result] = [createDb(), deferred<string>()];
    const call = guarded(db, () => guarded(db, () => result.promise, { ...SEPARATE, resource: 'b' })).catch(String);
    await jest.advanceTimersByTimeAsync(60_000);
    result.resolve('done');
    expect(await call).toBe('done');
  });

  it('with its own transaction lets the library roll back a connection that comes too late', async () => {
    jest.useFakeTimers();
    const [connection, gate] = [deferred(), new StatementGate('postgres')];
    const query = gate.shared(gate.asynchronous);
    const guard = createGuard({ close: (isWork) => gate.close(isWork) });
    const rollBack = () => query(([sql]) => log.push(`late ${sql}`), ['ROLLBACK']);
    const late: Database = {
      handle: {},
      transaction: (run) => connection.promise.then(() => run(guard).catch(rollBack)),
    };
    const db = createDb({ fork: () => late });
    const call = guarded(db, () => guarded(db, () => log.push('work'), { ...SEPARATE, resource: 'b' })).catch(String);
    await jest.advanceTimersByTimeAsync(5000);
    await call;
    connection.resolve();
    await jest.advanceTimersByTimeAsync(0);
    expect(log).toEqual(['begin', 'rollback', 'late ROLLBACK']);
  });

  it('has its own transaction with a lock that another request has entered again', async () => {
    const [db, locks] = [createDb(), new LockManager(new MemoryStore())];
    const inOtherRequest = AsyncResource.bind((work: () => unknown) => guarded(db, work));
    await locks.withLock('b', () =>
      locks.withLock('b', { reentrant: true }, (lock) =>
        inOtherRequest(() => fencedTransaction(db as any, lock, () => 1)),
      ),
    );
    expect(log).toEqual(['begin', 'begin', 'commit', 'commit']);
  });

  it('joins a call with the token of its lock, which a queue has taken out of its context', async () => {
    const db = createDb();
    const inQueue = AsyncResource.bind((work: () => unknown, token: number) => guarded(db, work, { token }));
    await new LockManager(new MemoryStore()).withLock('b', (lock) =>
      inQueue(() => fencedTransaction(db as any, lock, () => 1), lock.fencingToken),
    );
    expect(log).toEqual(['begin', 'commit']);
  });

  describe('under another lock', () => {
    const locks = new LockManager(new MemoryStore());
    const locked = (db: object): Promise<unknown> =>
      locks.withLock('refund', (lock) => fencedTransaction(db as any, lock, () => log.push('nested')));

    it.each<[string, (call: () => Promise<unknown>, db: object) => unknown]>([
      ['directly', (call) => call()],
      ['with Promise.all', (call) => Promise.all([call(), setImmediate()])],
      ['with Promise.allSettled', (call) => Promise.allSettled([call()])],
      ['in a joined call', (call, db) => guarded(db, call)],
      [
        'in a transaction of another database',
        (call) => guarded(createDb({ transaction: (run) => run(createGuard()) }), call),
      ],
      [
        'only after other steps',
        async (call) => {
          const result = call();
          for (let step = 0; step < 3; step++) await setImmediate();
          await result;
        },
      ],
    ])('joins if the outer call awaits it %s', async (_name, awaitIt) => {
      const db = createDb();
      await guarded(db, () => awaitIt(() => locked(db), db));
      expect(log).toEqual(['begin', 'nested', 'commit']);
    });

    it.each<[string, (db: object) => Promise<unknown>]>([
      ['its lock', (db) => locked(db)],
      ['a bare token', (db) => guarded(db, () => log.push('nested'), { resource: 'b', token: 2 })],
      ['another database', (db) => guarded(createDb({ transaction: (run) => run(createGuard()) }), () => locked(db))],
    ])('commits after an outer call that does not await it, with %s', async (_name, start) => {
      const db = createDb();
      let task!: Promise<unknown>;
      await guarded(db, async () => {
        task = start(db);
        for (let step = 0; step < 5; step++) await setImmediate();
      });
      await task;
      expect(log).toEqual(['begin', 'commit', 'begin', 'nested', 'commit']);
    });

    it('does not take an outer call with the same token for one under its lock', async () => {
      const db = createDb();
      let task!: Promise<unknown>;
      await manualLocks().locks.withLock('outer', (outer) =>
        fencedTransaction(db as any, outer, async () => {
          task = manualLocks().locks.withLock('refund', (lock) =>
            fencedTransaction(db as any, lock, () => expect(lock.fencingToken).toBe(outer.fencingToken)),
          );
          for (let step = 0; step < 5; step++) await setImmediate();
        }),
      );
      await task;
      expect(log).toEqual(['begin', 'commit', 'begin', 'commit']);
    });

    it('does not join if only the transaction of another request awaits it', async () => {
      const db = createDb();
      const isQueued = deferred<() => void>();
      const enqueue = (): Promise<unknown> =>
        new Promise((resolve, reject) => isQueued.resolve(() => void locked(db).then(resolve, reject)));
      const other = guarded(db, enqueue, { resource: 'b' });
      const failing = guarded(db, async () => {
        (await isQueued.promise)();
        for (let step = 0; step < 5; step++) await setImmediate();
        throw FAILURE;
      });
      await Promise.all([expect(failing).rejects.toBe(FAILURE), expect(other).rejects.toThrow(NOT_COMMITTED)]);
      expect(log).toEqual(['begin', 'begin', 'rollback', 'rollback']);
    });

    const failingCommit: Partial<Database> = { transaction: (run) => run(createGuard()).then(fail) };
    it.each<[string, Partial<Database>, (db: object) => unknown]>([
      ['its work fails', {}, fail],
      ['it catches the error of a joined call', {}, (db) => guarded(db, fail).catch(() => undefined)],
      ['its commit fails', failingCommit, () => undefined],
    ])('fails without its work if the outer call has not awaited it, and %s', async (_name, database, end) => {
      const db = createDb(database);
      let credit!: Promise<unknown>;
      const transfer = guarded(db, async () => {
        credit = locked(db).catch((error: unknown) => error);
        for (let step = 0; step < 5; step++) await setImmediate();
        await end(db);
      });
      await expect(transfer).rejects.toThrow();
      expect(String(await credit)).toMatch(NOT_COMMITTED);
      expect(log).not.toContain('nested');
    });

    it('runs only once if the library repeats the outer work that does not await it', async () => {
      const db = createDb({ transaction: (run) => run(createGuard()).catch(() => run(createGuard())) });
      const tasks: Promise<unknown>[] = [];
      await guarded(db, async () => {
        tasks.push(guarded(db, () => log.push('nested'), { resource: 'b', token: 2 }));
        if (tasks.length === 1) fail();
      });
      expect(await Promise.allSettled(tasks)).toMatchObject([{ status: 'rejected' }, { status: 'fulfilled' }]);
      expect(log).toEqual(['nested']);
    });

    it('saves nothing if the outer call awaits it through a callback, and names the remedies', async () => {
      const db = createDb();
      const call = guarded(
        db,
        () => new Promise((resolve, reject) => void locked(db).then((each) => resolve(each), reject)),
      );
      await expect(call).rejects.toThrow(/second handler.*below ES2017.*outer transaction as `db`.*`join: false`/);
      expect(log).toEqual(['begin', 'rollback']);
    });

    it('joins through a callback if it has entered the outer lock again, as in the checkout of the manual', async () => {
      const db = createDb();
      const add = (): Promise<unknown> =>
        locks.withLock('wallet', { reentrant: true }, (lock) =>
          fencedTransaction(db as any, lock, () => log.push('nested')),
        );
      await locks.withLock(['order', 'wallet'], (lock) =>
        fencedTransaction(db as any, lock, () => new Promise((resolve) => void add().then((each) => resolve(each)))),
      );
      expect(log).toEqual(['begin', 'nested', 'commit']);
    });
  });

  describe('with a lock with `once`', () => {
    const withOnce = (work: (lock: any) => Promise<unknown>): Promise<unknown> =>
      new LockManager(new MemoryStore()).withLock('event', { once: 'a', rememberFor: '1d' }, work);
    const nothing = (): undefined => undefined;

    it('has its own transaction if it cannot join', async () => {
      const pool = {};
      await withOnce((lock) =>
        guarded(createDb({ pool }), () => fencedTransaction(createDb({ pool }) as any, lock, nothing)),
      );
      expect(log).toEqual(['begin', 'begin', 'commit', 'commit']);
    });

    it('has its own transaction if the outer lock has the same token by chance', async () => {
      jest.useFakeTimers();
      const db = createDb();
      await new LockManager(new MemoryStore()).withLock('outer', (outer) =>
        fencedTransaction(db as any, outer, () =>
          withOnce((lock) =>
            fencedTransaction(db as any, lock, () => expect(lock.fencingToken).toBe(outer.fencingToken)),
          ),
        ),
      );
      expect(log).toEqual(['begin', 'begin', 'commit', 'commit']);
    });

    it('has its own transaction if only one that it cannot join has that lock', async () => {
      const pool = {};
      const [one, other] = [createDb({ pool }), createDb({ pool })];
      const inOne = (lock: any, work: () => unknown): Promise<unknown> =>
        guarded(one, work, { ...SEPARATE, resource: 'b', token: lock.fencingToken });
      await guarded(other, () => withOnce((lock) => inOne(lock, () => fencedTransaction(other as any, lock, nothing))));
      expect(log).toEqual(['begin', 'begin', 'begin', 'commit', 'commit', 'commit']);
    });

    it('joins if it does not use that lock', async () => {
      const db = createDb();
      await guarded(db, () => withOnce(() => guarded(db)));
      expect(log).toEqual(['begin', 'commit']);
    });

    it('joins the transaction that has the token of that lock', async () => {
      const db = createDb();
      const inOwnTransaction = (lock: any): Promise<unknown> =>
        guarded(db, () => fencedTransaction(db as any, lock, nothing), { resource: 'event', token: lock.fencingToken });
      await guarded(db, () => withOnce(inOwnTransaction));
      expect(log).toEqual(['begin', 'begin', 'commit', 'commit']);
    });
  });
});
