import 'reflect-metadata';
import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import {
  LeaderElection,
  LockManager,
  WithLock,
  type Lock,
  type LockKey,
  type LockOptions,
  type LockStore,
  type MemoryStore,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { LockingTestingModule, withLocks } from 'nestjs-fenced-lock/testing';
import { toClaim } from '../../../lib/fencing/fence.js';
import { withSettings } from '../../../lib/locks/lock.options.js';
import { Keeper } from '../../../lib/locks/keeping/keeper.js';
import { runInUnit } from '../../../lib/locks/units/unit.js';
import { FakeTransaction } from '../../integration/nest/fake-transaction.js';
import { eventually } from '../../support/eventually.js';
import { DUE, jobClass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';
import { manualLocks, steal, watch, withMethods } from '../../support/locks/manual-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

Logger.overrideLogger(false);

const TEMPLATE = 'seat:{0}-{1}';
const PLAIN = 'seat:a-b-7';
const ENCODED = 'seat:a%2Db-7';
const ONCE = { once: 'book', rememberFor: '1d' } as const;
const BUSY = { code: 'LOCK_BUSY' };
const KINDS: Pick<LockOptions, 'mode' | 'slots'>[] = [{}, { mode: 'shared' }, { slots: 1 }];

type Work = (lock: Lock) => unknown;
const ran: Work = () => 'ran';

function setUp(wrap?: (memory: MemoryStore) => LockStore) {
  const world = manualLocks(wrap);
  function call(key: LockKey<any[]>, options: WithLockDecoratorOptions, work: Work, ...values: unknown[]) {
    class Seats {
      @WithLock(key, options)
      async book(..._values: unknown[]): Promise<unknown> {
        return await work(LockManager.current()!);
      }
    }
    return withLocks(new Seats(), world.locks).book(...values);
  }
  /** Calls a method whose template encodes its first value. */
  const book = (options: WithLockDecoratorOptions = {}, work = ran, tx?: unknown) =>
    call(TEMPLATE, options, work, 'a-b', 7, tx);
  /** Starts that method, and resolves when it has its lock. */
  async function hold(options: WithLockDecoratorOptions = {}) {
    const [begun, ended] = [Promise.withResolvers<Lock>(), Promise.withResolvers<void>()];
    const result = book(options, (lock) => (begun.resolve(lock), ended.promise));
    result.catch(begun.reject);
    return { lock: await begun.promise, end: () => (ended.resolve(), result) };
  }
  const heldKeys = async () => (await world.locks.list()).locks.map(({ key }) => key).sort();
  return { ...world, call, book, hold, heldKeys };
}

// Code by hand can lock either spelling.
describe.each([PLAIN, ENCODED])('A template that encodes a value, beside a lock on %s,', (key) => {
  it.each<[WithLockDecoratorOptions, object]>([
    [{}, {}],
    [ONCE, {}],
    [{ mode: 'shared' }, {}],
    [{}, { mode: 'shared' }],
    [{ slots: 1 }, { slots: 1 }],
  ])('is refused, waits and refuses with the options %j and %j', async (options, otherOptions) => {
    const { locks, runtime, book, hold, heldKeys } = setUp();
    const other = await locks.acquire(key, otherOptions);
    await expect(book(options)).rejects.toMatchObject(BUSY);
    const holding = hold({ ...options, wait: '1m' });
    const waiting = watch(holding);
    await runtime.advance(5000);
    expect([waiting.outcome, await heldKeys()]).toEqual(['pending', [key]]);
    await other.release();
    await runtime.advance(0);
    const { end } = await holding;
    await runtime.advance(120_000);
    await expect(locks.acquire(key, otherOptions)).rejects.toMatchObject(BUSY);
    await end();
    expect(await heldKeys()).toEqual([]);
  });

  it('shares the key with other readers', async () => {
    const { locks, book, heldKeys } = setUp();
    const other = await locks.acquire(key, { mode: 'shared' });
    const readers = Array.from({ length: 5 }, () => book({ mode: 'shared', wait: '1m' }));
    expect(await Promise.all(readers)).toEqual(Array(5).fill('ran'));
    await other.release();
    expect(await heldKeys()).toEqual([]);
  });

  it('counts in the same semaphore', async () => {
    const { locks, runtime, book, hold, heldKeys } = setUp();
    const [first, other] = [await hold({ slots: 3 }), await locks.acquire(key, { slots: 3 })];
    const second = await hold({ slots: 3 });
    await expect(locks.acquire(key, { slots: 3 })).rejects.toMatchObject(BUSY);
    await expect(book({ slots: 3 })).rejects.toMatchObject({ ...BUSY, key: PLAIN });
    const waiting = watch(book({ slots: 3, wait: '1m' }));
    await runtime.advance(5000);
    expect(waiting.outcome).toBe('pending');
    await other.release();
    await runtime.advance(0);
    expect(waiting.outcome).toEqual({ value: 'ran' });
    await Promise.all([first.end(), second.end()]);
    await runtime.advance(0);
    expect(await heldKeys()).toEqual([]);
  });

  it('is refused in a list of keys', async () => {
    const { locks, call } = setUp();
    await locks.acquire(key);
    await expect(call(['hall', TEMPLATE], {}, ran, 'a-b', 7)).rejects.toMatchObject({ ...BUSY, key });
  });

  it('works in a store with only the required methods', async () => {
    const { locks, book } = setUp((memory) => withMethods(memory, { raiseFence: undefined }));
    await locks.withLock(key, () => expect(book()).rejects.toMatchObject({ code: 'LOCK_REENTRY' }));
    expect(await book({}, () => locks.isLocked(key))).toBe(true);
  });

  it('has rising fencing tokens', async () => {
    const { locks, book } = setUp();
    const tokenOf = ({ fencingToken }: Lock) => fencingToken;
    const tokens = [];
    for (let round = 0; round < 3; round++) tokens.push(await locks.withLock(key, tokenOf));
    tokens.push((await book({}, tokenOf)) as number);
    for (const each of [PLAIN, ENCODED]) expect(await locks.withLock(each, tokenOf)).toBeGreaterThan(tokens[3]!);
    expect(tokens[3]).toBeGreaterThan(tokens[2]!);
  });

  it('loses its lock with that key', async () => {
    const { memory, runtime, hold } = setUp();
    const { lock, end } = await hold();
    await steal(memory, key);
    await runtime.advance(10_000);
    expect(lock.signal.aborted).toBe(true);
    await expect(end()).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('keeps that key for its `minHold`, until one release by force frees both spellings', async () => {
    const { locks, call, book, heldKeys } = setUp();
    await call([TEMPLATE, 'seat:hall'], { minHold: '1h' }, ran, 'a-b', 7);
    expect(await locks.isLocked(key)).toBe(true);
    expect(await locks.forceRelease(key)).toBe(true);
    expect([await heldKeys(), await book()]).toEqual([['seat:hall'], 'ran']);
  });

  it('keeps that key for a ticket, and with the resumed lock', async () => {
    const { locks, book, heldKeys } = setUp();
    const ticket = (await book(ONCE, (lock) => lock.transfer({ within: '1m' }))) as string;
    expect(await locks.tryAcquire(key)).toBeNull();
    const lock = await locks.resume(ticket);
    await expect(locks.resume(ticket)).rejects.toMatchObject({ reason: 'used' });
    expect([lock.keys, await locks.tryAcquire(key)]).toEqual([[ENCODED, PLAIN], null]);
    await lock.complete();
    await lock.release();
    expect([await heldKeys(), await book(ONCE)]).toEqual([[], undefined]);
  });

  it('is kept by a transaction, which lends that key', async () => {
    const { locks, call, book, heldKeys } = setUp();
    const tx = new FakeTransaction();
    await book({}, ran, tx);
    expect([await locks.tryAcquire(key), await call(() => key, {}, ran, tx)]).toEqual([null, 'ran']);
    await tx.commit();
    await eventually(async () => expect(await heldKeys()).toEqual([]));
  });

  it.each<WithLockDecoratorOptions>([{}, ONCE])(
    'borrows that key from a transaction with the options %j',
    async (options) => {
      const { call, book, heldKeys } = setUp();
      const tx = new FakeTransaction();
      await call(() => key, { ...options, once: undefined as never }, ran, tx);
      expect(await book(options, () => tx.query('UPDATE seats SET booked = true').then(() => 'ran'), tx)).toBe('ran');
      expect(await book(options, ran, tx)).toBe(options.once ? undefined : 'ran');
      expect(await heldKeys()).toHaveLength(2);
      await tx.commit();
      await eventually(async () => expect(await heldKeys()).toEqual([]));
      expect(await book(options)).toBe(options.once ? undefined : 'ran');
    },
  );

  it('can write after it has read in a transaction that keeps that key', async () => {
    const { call, book } = setUp();
    const tx = new FakeTransaction();
    await call(() => key, {}, ran, tx);
    expect([await book({ mode: 'shared' }, ran, tx), await book({}, ran, tx)]).toEqual(['ran', 'ran']);
    await tx.commit();
  });

  it('keeps other readers from both spellings if it reads in a transaction that keeps that key', async () => {
    const { book, call, locks } = setUp();
    const tx = new FakeTransaction();
    await call(() => key, {}, ran, tx);
    await book({ mode: 'shared' }, ran, tx);
    for (const spelling of [PLAIN, ENCODED])
      await expect(locks.withLock(spelling, { mode: 'shared' }, ran)).rejects.toMatchObject(BUSY);
    await tx.commit();
  });

  it.each(KINDS)('borrows that key from a route with the options %j', async (options) => {
    const { locks, book, heldKeys } = setUp();
    const route = new Keeper();
    await locks.withLock(key, withSettings(options, { keptBy: route }), ran);
    const inside = { isOpen: false, findLender: () => route };
    expect(await runInUnit(inside, () => book(options, heldKeys))).toEqual([ENCODED, PLAIN]);
    expect(await locks.withLock(ENCODED, { mode: 'shared' }, ran).catch(() => 'busy')).toBe(
      options.mode ? 'ran' : 'busy',
    );
    await route.end(true);
    expect(await heldKeys()).toEqual([]);
  });

  it('makes a leader that waits for that key', async () => {
    @LeaderElection('seat:{this.row}-{this.number}')
    class Usher {
      readonly row = 'a-b';
      readonly number = 7;
      onLeadershipAcquired = jest.fn();
    }
    const imports = [LockingTestingModule.forRoot()];
    const app = await Test.createTestingModule({ imports, providers: [Usher] }).compile();
    onTestFinished(() => app.close());
    const other = await app.get(LockManager).acquire(key);
    await app.init();
    await new Promise(setImmediate);
    expect(app.get(Usher).onLeadershipAcquired).not.toHaveBeenCalled();
    await other.release();
    await eventually(() => expect(app.get(Usher).onLeadershipAcquired).toHaveBeenCalled());
    expect(await app.get(LockManager).isLocked(key)).toBe(true);
  });
});

describe('A template that encodes a value', () => {
  it('names the plain key in a refusal', async () => {
    const { book, hold } = setUp();
    await hold();
    await expect(book()).rejects.toMatchObject({ ...BUSY, key: PLAIN });
  });

  it('keeps the encoded key as `lock.key`, and claims both spellings', async () => {
    const { lock } = await setUp().hold();
    expect([lock.key, toClaim(lock).resources]).toEqual([ENCODED, [ENCODED, PLAIN]]);
  });

  it('lets one of two simultaneous calls run, and leaves the encoded key alone while the plain one is busy', async () => {
    const { memory, book } = setUp();
    const acquire = jest.spyOn(memory, 'acquire');
    const outcomes = await Promise.allSettled([book(), book()]);
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected']);
    expect(acquire.mock.calls.map(([key]) => key)).toEqual([PLAIN, PLAIN, ENCODED]);
  });

  it('has the marker that a call for the encoded key has', async () => {
    const { locks, call, book } = setUp();
    await locks.withLock(ENCODED, ONCE, ran);
    await locks.withLock(['hall', ENCODED], { ...ONCE, once: 'pay' }, ran);
    expect(await book(ONCE)).toBeUndefined();
    expect(await call(['hall', TEMPLATE], { ...ONCE, once: 'pay' }, ran, 'a-b', 7)).toBeUndefined();
    await book({ ...ONCE, once: 'print' });
    expect(await locks.isDone([ENCODED], 'print')).toBe(true);
  });

  it.each([{}, { wait: '1m' }])('is skipped at once with %j if its work is done, and the key is busy', async (wait) => {
    const { locks, book } = setUp();
    await book(ONCE);
    await locks.acquire(PLAIN);
    expect(await book({ ...ONCE, ...wait })).toBeUndefined();
  });

  it.each([
    [
      ['a-b', 'c'],
      ['a', 'b-c'],
    ],
    [
      ['a', 'b-c'],
      ['a-b', 'c'],
    ],
  ])('does not let the values %j skip %j, although their plain key is the same', async (first, second) => {
    const { call } = setUp();
    const results = [];
    for (const values of [first, second, first, second]) results.push(await call(TEMPLATE, ONCE, ran, ...values));
    expect(results).toEqual(['ran', 'ran', undefined, undefined]);
  });
});

describe('A template that encodes nothing', () => {
  it('asks for one key, and its release by force searches nothing', async () => {
    const { locks, memory, call } = setUp();
    const [acquire, list] = [jest.spyOn(memory, 'acquire'), jest.spyOn(memory, 'list')];
    await call(TEMPLATE, { minHold: '1h' }, ran, 'a', 'b-7');
    expect(await locks.forceRelease(PLAIN)).toBe(true);
    expect([acquire.mock.calls.length, list.mock.calls.length]).toEqual([1, 0]);
  });
});

describe.each(KINDS)('Nested calls with %j', (options) => {
  const reentrant = { ...options, reentrant: true };

  it('are refused in both directions without `reentrant`', async () => {
    const { locks, book } = setUp();
    const refusal = { code: 'LOCK_REENTRY', key: PLAIN };
    await expect(book(options, () => locks.withLock(PLAIN, options, ran))).rejects.toMatchObject(refusal);
    await expect(locks.withLock(PLAIN, options, () => book(options))).rejects.toMatchObject(refusal);
  });

  it('share the lock of a template', async () => {
    const { locks, book } = setUp();
    expect(await book(options, () => locks.withLock(PLAIN, reentrant, () => book(reentrant)))).toBe('ran');
  });

  it('share a lock on the plain key, and hold the encoded one while a template runs', async () => {
    const { locks, book, heldKeys, warnings } = setUp();
    const bookTwice = () => book(reentrant, async () => (await book(reentrant), heldKeys()));
    const seen = await locks.withLock(PLAIN, options, async () => [
      ...(await Promise.all([bookTwice(), bookTwice()])),
      await heldKeys(),
    ]);
    expect([seen, warnings]).toEqual([[[ENCODED, PLAIN], [ENCODED, PLAIN], [PLAIN]], []]);
  });

  it('share a lock on the encoded key, and hold the plain one while a template runs', async () => {
    const { locks, book, heldKeys } = setUp();
    const seen = await locks.withLock(ENCODED, options, async () => [
      await book(reentrant, heldKeys),
      await heldKeys(),
    ]);
    expect(seen).toEqual([[ENCODED, PLAIN], [ENCODED]]);
  });

  it('refuse a template whose encoded key is busy', async () => {
    const { locks, book } = setUp();
    await locks.acquire(ENCODED);
    const nested = locks.withLock(PLAIN, options, () => book(reentrant));
    await expect(nested).rejects.toMatchObject({ ...BUSY, key: ENCODED });
    expect(await locks.isLocked(PLAIN)).toBe(false);
  });
});

describe('A re-entered call', () => {
  it('loses its lock with the encoded key', async () => {
    const { locks, memory, runtime, book } = setUp();
    const work = async () => (await steal(memory, ENCODED), runtime.advance(10_000));
    const nested = locks.withLock(PLAIN, () => book({ reentrant: true }, work));
    await expect(nested).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });
});

describe('A scheduled job whose template encodes a value', () => {
  const world = setUpApplications();

  it('holds both spellings, and runs once on two instances', async () => {
    const send = jest.fn(() => LockManager.current()!.keys);
    const Seats = jobClass('Seats.send', [Cron('* * * * *', UTC), WithLock('seat:{this.row}-{this.number}')], send);
    Object.assign(Seats.prototype, { row: 'a-b', number: 7 });
    await world.start(Seats);
    await world.start(Seats);
    await passUntil(DUE, 70_000);
    expect(send.mock.results.map(({ value }) => value)).toEqual(Array(2).fill([ENCODED, PLAIN]));
  });
});
