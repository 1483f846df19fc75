import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import {
  claimFence,
  fencedTransaction,
  LockBusyError,
  LockLostError,
  LockManager,
  LockOptionsError,
  WithLock,
  type Lock,
  type WithLockDecoratorOptions,
  type WithLockOptions,
} from 'nestjs-fenced-lock';
import { mockFences, withLocks } from 'nestjs-fenced-lock/testing';
import { readTransaction } from '../../../../lib/fencing/observed-transactions.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { DUE, jobClass, MONTHLY, passUntil, setUpApplications, UTC } from '../../../support/locks/job-application.js';
import { manualLocks, steal, watch } from '../../../support/locks/manual-locks.js';

const idle = (): void => undefined;
const once = (name: string): WithLockOptions => ({ once: name, rememberFor: '1d' });

function start() {
  const world = manualLocks();
  /** Calls a locked method that gets `tx` as its argument. */
  function call(
    tx: unknown,
    keys: string | string[],
    options: WithLockDecoratorOptions,
    work: (lock: Lock) => unknown = idle,
  ) {
    class Wallets {
      @WithLock(() => keys, options)
      async add(_tx: unknown): Promise<unknown> {
        return work(LockManager.current()!);
      }
    }
    return withLocks(new Wallets(), world.locks).add(tx);
  }
  /** Returns whether work with these options still runs. */
  const runs = async (keys: string | string[], options: WithLockOptions) =>
    (await call(undefined, keys, options, () => true)) === true;
  return { ...world, call, runs, tx: new FakeTransaction() };
}

describe('A key that a transaction keeps', () => {
  it.each(['commit', 'rollBack'] as const)('is renewed until %s, without a warning', async (end) => {
    const { call, locks, runtime, tx, warnings } = start();
    expect(await call(tx, 'a', {}, () => 7)).toBe(7);
    await runtime.advance(120_000);
    await expect(call(new FakeTransaction(), 'a', {})).rejects.toThrow(LockBusyError);
    await tx[end]();
    expect(await locks.isLocked('a')).toBe(false);
    expect(warnings).toEqual([]);
  });

  it('stays taken after an error of the method, which the caller may catch', async () => {
    const { call, locks, tx } = start();
    await expect(call(tx, 'a', {}, () => Promise.reject(new Error('empty')))).rejects.toThrow('empty');
    expect(await locks.isLocked('a')).toBe(true);
  });

  it('is free for a call that begins while the commit is reported', async () => {
    const { call, tx } = start();
    await call(tx, 'a', once('pay'));
    const transaction = (await readTransaction(tx)!.watch!())!;
    const next = new Promise((resolve) => transaction.onEnd(() => resolve(call(undefined, 'a', {}, () => 1))));
    await tx.commit();
    expect(await next).toBe(1);
  });

  it('lets the calls of its transaction take turns, also those that have waited before', async () => {
    const { call, tx } = start();
    let balance = 0;
    const add = async (): Promise<void> => {
      const read = balance;
      await new Promise(setImmediate);
      balance = read + 1;
    };
    await Promise.all([1, 2, 3].map(() => call(tx, 'a', { wait: '1m' }, add)));
    await Promise.all([1, 2, 3].map(() => call(tx, 'a', {}, add)));
    await call(tx, 'a', { mode: 'shared' }, add);
    expect(balance).toBe(7);
  });

  it.each<[WithLockDecoratorOptions, unknown]>([
    [{ onBusy: 'skip' }, { value: undefined }],
    [{ onBusy: 'throw' }, { error: expect.any(LockBusyError) }],
    [{ wait: 0 }, { error: expect.any(LockBusyError) }],
    [{ wait: '1s' }, { error: expect.any(LockBusyError) }],
    [{ wait: '5s' }, { value: 'ran' }],
    [{}, { value: 'ran' }],
  ])('lets a call with %j decide how long it waits for its turn', async (options, expected) => {
    const { call, runtime, tx } = start();
    await call(tx, 'a', options);
    const first = watch(call(tx, 'a', options, () => new Promise<void>((end) => runtime.timers.start(end, 2000))));
    const second = watch(call(tx, 'a', options, () => 'ran'));
    await runtime.advance(3000);
    expect([first.outcome, second.outcome]).toEqual([{ value: undefined }, expected]);
  });

  it('lets a call take further keys, and keeps these too', async () => {
    const { call, locks, runs, tx } = start();
    await call(tx, 'b', {});
    expect(await call(tx, ['a', 'b', 'c'], once('move'), (lock) => lock.keys)).toEqual(['a', 'b', 'c']);
    const taken = () => Promise.all(['a', 'b', 'c'].map((key) => locks.isLocked(key)));
    expect(await taken()).toEqual([true, true, true]);
    await tx.commit();
    expect(await taken()).toEqual([false, false, false]);
    expect([await runs(['a', 'b', 'c'], once('move')), await runs('a', once('move'))]).toEqual([false, true]);
  });

  it.each([
    ['commit', false],
    ['rollBack', true],
  ] as const)('saves the marker of each call only with a commit (%s)', async (end, runsAgain) => {
    const { call, runs, tx } = start();
    const work = jest.fn();
    for (const name of ['pay', 'ship', 'pay', 'ship']) await call(tx, 'a', once(name), work);
    expect(work).toHaveBeenCalledTimes(2);
    await tx[end]();
    expect([await runs('a', once('pay')), await runs('a', once('ship'))]).toEqual([runsAgain, runsAgain]);
  });

  it.each<[number, unknown]>([
    [4000, { value: 'ran' }],
    [6000, { error: expect.any(LockBusyError) }],
  ])('leaves a call the rest of its `wait` for a key that is busy for %i ms', async (busyMs, expected) => {
    const { call, memory, runtime, tx } = start();
    await memory.acquire('a', 'another instance', busyMs);
    const both = watch(call(tx, ['a', 'b'], { wait: '5s' }, () => 'ran'));
    await runtime.advance(2000);
    await call(tx, 'b', {});
    await runtime.advance(5000);
    expect(both.outcome).toEqual(expected);
  });

  it('saves the marker at once after `complete()` and after a guarded transaction of the method', async () => {
    const { call, runs, tx } = start();
    const db = { transaction: idle };
    mockFences(db, {});
    await call(tx, 'a', once('mail'), (lock) => lock.complete());
    await call(tx, 'a', once('call'), (lock) => lock.complete());
    await call(tx, 'b', once('save'), (lock) => fencedTransaction(db, lock, idle));
    await tx.rollBack();
    for (const [key, name] of [
      ['a', 'mail'],
      ['a', 'call'],
      ['b', 'save'],
    ] as const)
      expect(await runs(key, once(name))).toBe(false);
  });

  it('saves no marker if a guarded transaction that is no argument rolls back', async () => {
    const { call, locks, runs } = start();
    const [db, tx] = [{ transaction: idle }, {}];
    mockFences(db, tx);
    const checkout = async (): Promise<never> => {
      for (const name of ['pay', 'ship']) await call(undefined, 'a', once(name), (lock) => claimFence(tx as any, lock));
      throw new Error('declined');
    };
    await expect(locks.withLock('order', (lock) => fencedTransaction(db, lock, checkout))).rejects.toThrow('declined');
    expect(await runs('a', once('pay'))).toBe(true);
  });

  it.each([
    ['commit', false],
    ['rollBack', true],
  ] as const)(
    'saves the marker of work that outlasts the transaction only after a commit (%s)',
    async (end, runsAgain) => {
      const { call, runs, tx } = start();
      await call(tx, 'a', once('mail'), () => tx[end]());
      expect(await runs('a', once('mail'))).toBe(runsAgain);
    },
  );

  it.each([0, 1])('fails a call before the commit if its key was taken (earlier calls: %i)', async (earlierCalls) => {
    const { call, memory, tx } = start();
    if (earlierCalls > 0) await call(tx, 'a', {});
    await expect(call(tx, 'a', {}, () => steal(memory, 'a'))).rejects.toThrow(LockLostError);
  });

  it('aborts the signal of work that has thrown at once', async () => {
    const { call, tx } = start();
    let signal: AbortSignal | undefined;
    const fail = (lock: Lock): never => {
      ({ signal } = lock);
      throw new Error('empty');
    };
    await expect(call(tx, 'a', {}, fail)).rejects.toThrow('empty');
    expect(signal?.aborted).toBe(true);
  });

  it('never gives a key a lower token than an earlier call had', async () => {
    const { call, tx } = start();
    const tokenOf = (caller: unknown, keys: string[]) => call(caller, keys, {}, (lock) => lock.fencingToken);
    await call(tx, 'a', {});
    for (let calls = 0; calls < 3; calls++) await call(undefined, 'b', {});
    const ofBoth = (await tokenOf(tx, ['a', 'b'])) as number;
    expect(await tokenOf(tx, ['a'])).toBe(ofBoth);
    await tx.commit();
    expect(await tokenOf(undefined, ['a'])).toBeGreaterThan(ofBoth);
  });

  it('applies `minHold` to the calls of its transaction, and after its end', async () => {
    const { call, locks, runtime, tx } = start();
    await call(tx, 'a', { minHold: '1m' });
    await expect(call(tx, 'a', {})).rejects.toMatchObject({ released: true, retryAfterMs: 60_000 });
    const second = watch(call(tx, 'a', { minHold: '1m', wait: '2m' }, () => 'sent'));
    await runtime.advance(59_000);
    expect(second.outcome).toBe('pending');
    await runtime.advance(2000);
    expect(second.outcome).toEqual({ value: 'sent' });
    await tx.commit();
    await runtime.advance(58_000);
    expect(await locks.isLocked('a')).toBe(true);
    await runtime.advance(2000);
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('ends the wait of two transactions that have their keys in opposite order', async () => {
    const { call, runtime, tx } = start();
    const other = new FakeTransaction();
    await Promise.all([call(tx, 'a', {}), call(other, 'b', {})]);
    const first = watch(call(tx, 'b', { wait: '1s' }).finally(() => tx.rollBack()));
    const second = watch(call(other, 'a', { wait: '5s' }, () => 'saved'));
    await runtime.advance(2000);
    expect([first.outcome, second.outcome]).toEqual([{ error: expect.any(LockBusyError) }, { value: 'saved' }]);
  });

  describe.each<WithLockOptions>([{ maxHold: '1m' }, { autoRenew: false }])('with %j', (limit) => {
    it.each([
      ['commit', false],
      ['rollBack', true],
    ] as const)('ends in time, and is taken again only for the markers of a commit (%s)', async (end, runsAgain) => {
      const { call, locks, runs, runtime, tx } = start();
      for (const name of ['pay', 'ship']) await call(tx, ['a', 'b'], { ...once(name), ...limit });
      await runtime.advance(120_000);
      expect(await locks.isLocked('a')).toBe(false);
      await tx[end]();
      for (const name of ['pay', 'ship']) expect(await runs(['a', 'b'], once(name))).toBe(runsAgain);
    });

    it('has no marker if it is busy at the commit, which the log says', async () => {
      const { call, locks, runtime, tx, warnings } = start();
      await call(tx, 'a', { ...once('pay'), ...limit });
      await runtime.advance(120_000);
      const other = await locks.acquire('a');
      await tx.commit();
      expect([other.held, await locks.isDone('a', 'pay')]).toEqual([true, false]);
      expect(warnings.at(-1)).toMatch(/"a" ended before the commit.*was busy.*can run again/);
    });
  });

  it('is taken again for its marker if a shutdown has ended it, and the store is still open', async () => {
    const { call, locks, runtime, tx } = start();
    await call(tx, 'a', once('pay'));
    void locks.context.shutdown.begin(1000);
    await runtime.advance(2000);
    expect(await locks.isLocked('a')).toBe(false);
    await tx.commit();
    expect([await locks.isDone('a', 'pay'), await locks.isLocked('a')]).toEqual([true, false]);
  });

  it('delays a shutdown while it is taken again for its marker', async () => {
    const { call, locks, memory, runtime, store, tx } = start();
    await call(tx, 'a', { ...once('pay'), maxHold: '1m' });
    await runtime.advance(120_000);
    store.fail('markDone', 'hang');
    void tx.commit();
    await runtime.advance(100);
    const closed = watch(locks.shutdown());
    await runtime.advance(100);
    expect(closed.outcome).toBe('pending');
    store.heal();
    await runtime.advance(100);
    expect([closed.outcome, await memory.isDone('a', 'pay')]).toEqual([{ value: undefined }, true]);
  });

  it('ends with the shutdown if the transaction never does', async () => {
    const { call, locks, memory, runtime, tx } = start();
    await call(tx, 'a', {});
    await call(tx, ['a', 'b'], {});
    const closed = watch(locks.shutdown());
    await runtime.advance(5000);
    expect(closed.outcome).toBe('pending');
    await runtime.advance(6000);
    expect(closed.outcome).not.toBe('pending');
    for (const key of ['a', 'b']) expect((await memory.inspect(key)).owner).toBeFalsy();
  });

  it('lets a shutdown end the wait of a call for a `minHold`', async () => {
    const { call, locks, runtime, tx } = start();
    await call(tx, 'a', { minHold: '1h' });
    const second = watch(call(tx, 'a', { wait: '2h' }));
    await runtime.advance(100);
    void locks.shutdown();
    await runtime.advance(60_000);
    expect(second.outcome).toEqual({ error: expect.objectContaining({ code: 'LOCK_SHUTDOWN' }) });
  });

  it('passes its loss to a call that uses it', async () => {
    const { call, memory, runtime, tx } = start();
    await call(tx, 'a', {});
    const aborted = ({ signal }: Lock) => new Promise((resolve) => signal.addEventListener('abort', resolve));
    const second = watch(call(tx, 'a', {}, aborted));
    await steal(memory, 'a');
    await runtime.advance(30_000);
    expect(second.outcome).toEqual({ error: expect.objectContaining({ name: 'LockLostError', reason: 'taken' }) });
  });

  it.each<WithLockOptions>([{ slots: 2 }, { mode: 'shared' }])('is not kept with %j', async (options) => {
    const { call, locks, tx } = start();
    await call(tx, 'a', options);
    expect(await locks.isLocked('a')).toBe(false);
  });
});

describe('A transaction that does not show its end', () => {
  const unseen = { $with: idle, rollback: idle, session: {} };

  it('is refused before the method runs, unless an outer call has the lock', async () => {
    const { call, locks } = start();
    const work = jest.fn();
    await expect(call(unseen, 'a', {}, work)).rejects.toThrow(LockOptionsError);
    expect(work).not.toHaveBeenCalled();
    await locks.withLock('a', () => call(unseen, 'a', { reentrant: true }, work));
    expect(work).toHaveBeenCalledTimes(1);
  });

  it('is accepted by a reader, whose lock need not outlast it', async () => {
    expect(await start().call(unseen, 'a', { mode: 'shared' }, () => 'ran')).toBe('ran');
  });
});

describe('A `oncePerTick` method in a transaction', () => {
  const world = setUpApplications();

  it.each([
    ['commit', [1, 2, 2]],
    ['rollBack', [1, 2, 1, 2]],
  ] as const)('counts as done only after a commit (%s)', async (end, expected) => {
    const billed: number[] = [];
    const bill = (id: number): void => {
      billed.push(id);
      if (billed.length === 2) throw new Error('The second tenant fails once, so the run is repeated.');
    };
    const options = { oncePerTick: true, catchUp: { within: '1h', retryErrors: true } } as const;
    const Tenants = jobClass('Tenants.bill', [WithLock('tenant:{0}', options)], bill);
    const Billing = jobClass('Billing.run', [Cron(MONTHLY, UTC)], async (): Promise<void> => {
      const tx = new FakeTransaction();
      await app.get(Tenants).bill(1, tx);
      await tx[end]();
      await app.get(Tenants).bill(2);
    });
    const { app } = await world.start([Tenants, Billing]);
    await passUntil(DUE, 60_000);
    expect(billed).toEqual(expected);
  });
});
