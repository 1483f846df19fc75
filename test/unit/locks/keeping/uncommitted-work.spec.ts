import { describe, expect, it, jest } from '@jest/globals';
import {
  LockBusyError,
  LockManager,
  LockOptionsError,
  LockUnavailableError,
  WithLock,
  type Lock,
  type WithLockDecoratorOptions,
  type WithLockOptions,
} from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import type { HeldLock } from '../../../../lib/locks/holding/held-lock.js';
import { findScope } from '../../../../lib/locks/units/lock-scope.js';
import { withSettings, type LockSettings } from '../../../../lib/locks/lock.options.js';
import { TaskGroup } from '../../../../lib/locks/shutdown/task-group.js';
import { Keeper } from '../../../../lib/locks/keeping/keeper.js';
import { PendingMarker } from '../../../../lib/locks/keeping/pending-marker.js';
import { TransactionWatch } from '../../../../lib/fencing/transactions/transaction-watch.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { manualLocks, steal, watch } from '../../../support/locks/manual-locks.js';

const ran = (): string => 'ran';
const once = (name: string): WithLockOptions => ({ once: name, rememberFor: '1d' });

function start() {
  const world = manualLocks();
  /** Calls a locked method that gets these transactions as its arguments. */
  function call(
    transactions: FakeTransaction[],
    keys: string | string[],
    options: WithLockDecoratorOptions = {},
    work: (lock: Lock) => unknown = ran,
  ): Promise<unknown> {
    class Wallets {
      @WithLock(() => keys, options)
      async add(..._transactions: unknown[]): Promise<unknown> {
        return work(LockManager.current()!);
      }
    }
    return withLocks(new Wallets(), world.locks).add(...transactions);
  }
  const sleep = (ms: number) => new Promise<void>((end) => world.runtime.timers.start(end, ms));
  return { ...world, call, sleep, tx: new FakeTransaction(), other: new FakeTransaction() };
}

describe('Work with `once` in a transaction', () => {
  // A single letter is a piece of work.
  it.each([
    ['a; SAVEPOINT s; b; ROLLBACK TO SAVEPOINT s; c', 'ac'],
    ['a; SAVEPOINT s; b; ROLLBACK TO SAVEPOINT s; c; ROLLBACK TO SAVEPOINT s', 'a'],
    ['a; SAVEPOINT s; b; SAVEPOINT t; c; RELEASE SAVEPOINT t; ROLLBACK TO SAVEPOINT s', 'a'],
    ['a; SAVEPOINT s; b; SAVEPOINT s; c; ROLLBACK TO SAVEPOINT s', 'ab'],
    ['a; SAVEPOINT s; b; SAVEPOINT s; c; RELEASE SAVEPOINT s; ROLLBACK TO SAVEPOINT s', 'a'],
    ['SAVEPOINT s; a; b; ROLLBACK TO SAVEPOINT s; c', 'c'],
  ])('counts as done unless a savepoint has undone it: %s', async (steps, expected) => {
    const { call, locks, tx } = start();
    for (const step of steps.split('; ')) await (step.length === 1 ? call([tx], 'key', once(step)) : tx.query(step));
    await tx.commit();
    let done = '';
    for (const name of 'abc') if (await locks.isDone('key', name)) done += name;
    expect(done).toBe(expected);
  });

  it('runs once more after a savepoint has undone it', async () => {
    const { call, tx } = start();
    await tx.query('SAVEPOINT s');
    await call([tx], 'a', once('pay'));
    await tx.query('ROLLBACK TO SAVEPOINT s');
    expect([await call([tx], 'a', once('pay')), await call([tx], 'a', once('pay'))]).toEqual(['ran', undefined]);
  });

  it('runs once for each set of keys', async () => {
    const { call, tx } = start();
    const results: unknown[] = [];
    for (const keys of ['ab', 'ac', 'ab']) results.push(await call([tx], keys.split(''), once('move')));
    expect(results).toEqual(['ran', 'ran', undefined]);
  });

  it('is found under any of its names, and by its first key if the others do not count', async () => {
    const { locks } = start();
    const kept = locks.context.keepers.keptBy(new TransactionWatch());
    const named = (settings: Partial<LockSettings>): LockSettings => ({ ...locks.context.defaults, ...settings });
    const lock = (await locks.acquire(['a', 'b'])) as HeldLock;
    kept.addMarker(new PendingMarker(lock, named({ once: 'pay' }), undefined, [kept.keeper]));
    expect(kept.hasDone(['a', 'b'], named({ once: 'renamed', aliases: ['pay'] }))).toBe(true);
    expect(kept.hasDone(['a'], named({ once: 'pay', usesFirstKeyOnly: true }))).toBe(true);
  });

  it('counts as done under each of several keys', async () => {
    const { call, locks, tx } = start();
    for (const key of ['a', 'b']) await call([tx], key, once('pay'));
    await tx.commit();
    expect([await locks.isDone('a', 'pay'), await locks.isDone('b', 'pay')]).toEqual([true, true]);
  });

  it('follows a transaction that it has used, although it has left another one alone', async () => {
    const { call, locks, other, tx } = start();
    await call([tx, other], 'a', once('pay'), async () => {
      await tx.query('UPDATE wallets SET balance = 0');
      findScope()!.committed('other work');
    });
    await Promise.all([tx.rollBack(), other.commit()]);
    expect(await locks.isDone('a', 'pay')).toBe(false);
  });

  it.each([
    ['the one in which it has written', 'UPDATE wallets SET balance = 0'],
    ['the first one, if it shows no write', 'SELECT withdraw(5)'],
  ])('with two transactions follows only %s', async (_which, sql) => {
    const { call, locks, other, tx } = start();
    await call([tx, other], 'a', once('pay'), () => tx.query(sql));
    await Promise.all([tx.commit(), other.rollBack()]);
    expect(await locks.isDone('a', 'pay')).toBe(true);
  });

  it('survives a rollback after a committed claim, also if it commits further work', async () => {
    const { call, locks, tx } = start();
    await call([tx], 'a', once('pay'), async () => {
      findScope()!.committed('a claim');
      findScope()!.committed('other work');
      await tx.query('SELECT balance FROM wallets');
    });
    await tx.rollBack();
    expect(await locks.isDone('a', 'pay')).toBe(true);
  });

  it('is reported if its key is found to be taken at the commit', async () => {
    const { call, locks, memory, tx, warnings } = start();
    for (const name of ['pay', 'ship']) await call([tx], 'a', once(name));
    await steal(memory, 'a');
    await tx.commit();
    expect(await locks.isDone('a', 'pay')).toBe(false);
    expect(warnings).toEqual([expect.stringContaining('not held any more')]);
  });

  it('is reported if the store never takes its marker', async () => {
    const { call, runtime, store, tx, warnings } = start();
    for (const name of ['pay', 'ship']) await call([tx], 'a', once(name));
    store.fail('markDone', 'reject');
    await Promise.all([tx.commit(), runtime.advance(600_000)]);
    expect(warnings).toContainEqual(expect.stringContaining('can run again'));
  });

  it.each([
    ['work; transaction succeeds; route succeeds', true],
    ['work; route succeeds; transaction succeeds', true],
    ['work; transaction succeeds; route fails', false],
    ['work; route succeeds; transaction fails', false],
    ['work; transaction fails; route succeeds', false],
    ['work; route fails; transaction succeeds', false],
    ['transaction fails; work; route succeeds', false],
  ])('on a route counts as done only if both succeed: %s', async (text, isDone) => {
    const { locks } = start();
    const keepers: Record<string, Keeper> = { route: new Keeper(), transaction: new Keeper() };
    const [during, after] = text.split('work; ').map((part) => part.split('; ').filter(Boolean));
    const takeSteps = async (steps: string[]) => {
      for (const [name, outcome] of steps.map((step) => step.split(' ')))
        await keepers[name!]!.end(outcome === 'succeeds');
    };
    const passedKeepers = [{ isOpen: () => true, watch: () => keepers['transaction'] }];
    const options = withSettings(once('pay'), { keptBy: keepers['route']!, passedKeepers });
    await locks.withLock('a', options, () => takeSteps(during!));
    await takeSteps(after!);
    expect(await locks.isDone('a', 'pay')).toBe(isDone);
  });

  it('is not repeated by a call that also has another transaction', async () => {
    const { call, other, tx } = start();
    await call([tx], 'a', once('pay'));
    expect(await call([other, tx], 'a', once('pay'))).toBeUndefined();
    expect(await call([other, tx], 'a', once('ship'))).toBe('ran');
  });

  it.each([
    ['UPDATE wallets SET balance = 0', false],
    ['SELECT withdraw(5)', false],
    [undefined, true],
  ])('survives a rollback only if it has committed elsewhere, and sent nothing here: %s', async (sql, isDone) => {
    const { call, locks, tx, warnings } = start();
    await call([tx], 'a', once('pay'), async () => {
      if (sql) await tx.query(sql);
      // The hooks of a database library report a commit in this way.
      findScope()!.committed('other work');
    });
    await tx.rollBack();
    expect(await locks.isDone('a', 'pay')).toBe(isDone);
    expect(warnings).toEqual(isDone ? [] : [expect.stringContaining('`await lock.complete()`')]);
  });

  it.each([
    ['INSERT INTO payments VALUES (1)', false],
    ['SELECT balance FROM wallets', true],
  ])('survives a rollback after a committed claim, unless it has written here: %s', async (sql, isDone) => {
    const { call, locks, tx } = start();
    await call([tx], 'a', once('pay'), async () => {
      findScope()!.committed('a claim');
      await tx.query(sql);
    });
    await tx.rollBack();
    expect(await locks.isDone('a', 'pay')).toBe(isDone);
  });

  it.each(['commit', 'rollBack'] as const)('logs nothing at a %s, if it has committed nothing else', async (end) => {
    const { call, tx, warnings } = start();
    await call([tx], 'a', once('pay'), () => tx.query('UPDATE wallets SET balance = 0'));
    await tx[end]();
    expect(warnings).toEqual([]);
  });

  it('delays the commit for one failed request, and keeps its key until it is marked', async () => {
    const { call, locks, memory, runtime, store, tx } = start();
    await call([tx], 'a', once('pay'));
    store.fail('markDone', 'reject');
    const commit = watch(tx.commit());
    await runtime.advance(0);
    expect(commit.outcome).not.toBe('pending');
    await runtime.advance(10_000);
    expect(await memory.inspect('a')).toMatchObject({ locked: true });
    store.heal();
    await runtime.advance(2000);
    expect([await locks.isDone('a', 'pay'), await locks.isLocked('a')]).toEqual([true, false]);
  });

  it('does not delay the commit for the read that follows a failed marker', async () => {
    const { call, runtime, store, tx } = start();
    await call([tx], 'a', once('pay'));
    store.fail('markDone', 'reject');
    store.fail('isDone', 'hang');
    const commit = watch(tx.commit());
    await runtime.advance(0);
    expect(commit.outcome).not.toBe('pending');
  });

  it.each([true, false])('follows a transaction that only its claim shows (commit: %s)', async (commits) => {
    const { call, locks, tx } = start();
    for (const [key, around] of Object.entries({ a: [], b: [tx] })) {
      const claimed = new TransactionWatch();
      await call(around, key, once('pay'), () => findScope()!.claimed(claimed));
      await claimed.end(commits);
      expect(await locks.isDone(key, 'pay')).toBe(commits);
    }
  });

  it('survives the rollback of its caller if the transaction of its claim has committed', async () => {
    const { call, locks, tx } = start();
    await call([tx], 'a', once('pay'), async () => {
      const claimed = new TransactionWatch();
      findScope()!.claimed(claimed);
      await claimed.end(true);
    });
    await tx.rollBack();
    expect(await locks.isDone('a', 'pay')).toBe(true);
  });

  it('follows its caller if it has also written there, although the transaction of its claim has committed', async () => {
    const { call, locks, tx } = start();
    await call([tx], 'a', once('pay'), async () => {
      const claimed = new TransactionWatch();
      findScope()!.claimed(claimed);
      await claimed.end(true);
      await tx.query('INSERT INTO payments VALUES (1)');
    });
    await tx.rollBack();
    expect(await locks.isDone('a', 'pay')).toBe(false);
  });

  it('counts as done if that transaction was rolled back before the work began', async () => {
    const { call, locks, runtime, tx } = start();
    const holder = await locks.acquire('a');
    const waiting = watch(call([tx], 'a', { ...once('pay'), wait: '1m' }));
    await runtime.advance(1000);
    await tx.rollBack();
    await holder.release();
    await runtime.advance(1000);
    expect([waiting.outcome, await locks.isDone('a', 'pay')]).toEqual([{ value: 'ran' }, true]);
  });

  it('counts as done if the store fails once after the commit', async () => {
    const { call, locks, runtime, store, tx } = start();
    await call([tx], 'a');
    await call([tx], 'a', once('pay'));
    store.fail('markDone', 'reject', 1);
    await Promise.all([tx.commit(), runtime.advance(5000)]);
    expect(await locks.isDone('a', 'pay')).toBe(true);
  });
});

describe('A call that uses the keys of its transaction', () => {
  it('can run for longer than its ttl, and keeps them if the transaction ends first', async () => {
    const { call, locks, runtime, sleep, tx } = start();
    await call([tx], 'a');
    const second = watch(call([tx], 'a', {}, () => sleep(120_000).then(ran)));
    await runtime.advance(60_000);
    await tx.commit();
    expect(await locks.isLocked('a')).toBe(true);
    await runtime.advance(61_000);
    expect([second.outcome, await locks.isLocked('a')]).toEqual([{ value: 'ran' }, false]);
  });

  it('leaves no further key taken if the transaction ends while it waits for that', async () => {
    const { call, locks, runtime, tx } = start();
    const holder = await locks.acquire('b');
    await call([tx], 'a');
    const both = watch(call([tx], ['a', 'b'], { wait: '1m' }));
    await runtime.advance(1000);
    await tx.commit();
    await holder.release();
    await runtime.advance(1000);
    expect([both.outcome, (await locks.list()).locks]).toEqual([{ value: 'ran' }, []]);
  });

  it('gets a higher token than the earlier holders of all of them', async () => {
    const { call, locks, tx } = start();
    await call([tx], 'a');
    let earlier = 0;
    for (let calls = 0; calls < 3; calls++) await locks.withLock('b', (lock) => (earlier = lock.fencingToken));
    expect(await call([tx], ['a', 'b'], {}, (lock) => lock.fencingToken)).toBeGreaterThan(earlier);
  });

  it('does not begin under a key that is found to be taken when its token is raised', async () => {
    const { call, memory, tx } = start();
    await call([tx], 'a');
    for (let calls = 0; calls < 3; calls++) await call([], 'b');
    await steal(memory, 'a');
    await memory.acquire('a', 'another instance', 60_000);
    const work = jest.fn();
    await expect(call([tx], ['a', 'b'], {}, work)).rejects.toThrow(LockBusyError);
    expect(work).not.toHaveBeenCalled();
  });

  it('does not begin with a token that the store has not confirmed for all of them', async () => {
    const { call, store, tx } = start();
    for (let calls = 0; calls < 3; calls++) await call([], 'b');
    for (const key of ['a', 'b']) await call([tx], key);
    store.fail('raiseFence', 'reject');
    await expect(call([tx], ['a', 'b'])).rejects.toThrow(LockUnavailableError);
  });

  it('asks the store again for a key that was lost', async () => {
    const { call, memory, runtime, tx } = start();
    await call([tx], 'a');
    await steal(memory, 'a');
    await runtime.advance(30_000);
    expect(await call([tx], 'a')).toBe('ran');
    expect(await memory.inspect('a')).toMatchObject({ locked: true });
  });

  it('respects the `minHold` of each of them', async () => {
    const { call, tx } = start();
    await call([tx], 'a');
    await call([tx], 'b', { minHold: '1m' });
    await expect(call([tx], ['a', 'b'])).rejects.toMatchObject({ key: 'b', retryAfterMs: 60_000 });
  });

  it('does not begin if its signal ends the wait for a `minHold`', async () => {
    const { locks, runtime } = start();
    const [transaction, giveUp, work] = [new Keeper(), new AbortController(), jest.fn()];
    locks.context.keepers.searchWith(() => [{ isOpen: () => true, watch: () => transaction }]);
    await locks.withLock('a', { minHold: '1m' }, ran);
    const second = watch(locks.withLock('a', { wait: '2m', signal: giveUp.signal }, work));
    await runtime.advance(1000);
    giveUp.abort();
    await runtime.advance(1000);
    expect([second.outcome, work.mock.calls]).toEqual([{ error: giveUp.signal.reason }, []]);
  });

  it('cannot transfer them', async () => {
    const { call, tx } = start();
    await call([tx], 'a');
    await expect(call([tx], 'a', {}, (lock) => lock.transfer({ within: '1m' }))).rejects.toThrow(LockOptionsError);
  });
});

describe('The end of a transaction', () => {
  it('leaves a key to another transaction of the same call', async () => {
    const { call, locks, other, tx } = start();
    await call([tx, other], 'a', {}, () => tx.commit());
    expect(await locks.isLocked('a')).toBe(true);
    await other.commit();
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('does not spare the check of the lock for another transaction of the same call', async () => {
    const { call, memory, other, tx } = start();
    const work = () => tx.commit().then(() => steal(memory, 'a'));
    await expect(call([tx, other], 'a', {}, work)).rejects.toMatchObject({ name: 'LockLostError' });
  });

  it('counts only once, and is also told to a late listener', async () => {
    const [transaction, listener] = [new Keeper(), jest.fn()];
    const work = transaction.workEnded();
    await transaction.end(true);
    await transaction.end(false);
    transaction.onEnd(listener);
    expect([transaction.hasSucceeded, work.isUndone, listener.mock.calls.length]).toEqual([true, false, 1]);
  });

  it('is awaited by a call that needs one of its keys and a further one', async () => {
    const { locks, runtime, store } = start();
    const transaction = new TransactionWatch();
    await locks.withLock('a', withSettings({}, { keptBy: transaction }), ran);
    store.fail('release', 'hang');
    void transaction.end(true);
    const next = watch(locks.withLock(['a', 'b'], ran));
    await runtime.advance(100);
    store.heal();
    await runtime.advance(100);
    expect(next.outcome).toEqual({ value: 'ran' });
  });

  it('is settled only when its keys are free', async () => {
    const { locks, runtime, store } = start();
    const transaction = new TransactionWatch();
    await locks.withLock('a', (lock) =>
      locks.context.keepers.keptBy(transaction).keep(lock as HeldLock, new TaskGroup()),
    );
    store.fail('release', 'hang');
    void transaction.end(true);
    const settled = watch(Promise.resolve(transaction.settled));
    await runtime.advance(100);
    expect(settled.outcome).toBe('pending');
    store.heal();
    await runtime.advance(0);
    expect([settled.outcome, await locks.isLocked('a')]).toEqual([{ value: expect.anything() }, false]);
  });

  it('is not awaited if its library throws when it is asked for the state', async () => {
    const { locks } = start();
    const broken = { isOpen: () => JSON.parse('no state'), watch: () => new TransactionWatch() };
    locks.context.keepers.searchWith(() => [broken]);
    expect([await locks.withLock('a', ran), await locks.isLocked('a')]).toEqual(['ran', false]);
  });

  it('gets further locks in a shutdown once it keeps a key, unlike one that has none', async () => {
    const { call, locks, other, tx } = start();
    await call([tx], 'a');
    const closed = locks.shutdown();
    expect(await call([tx], 'b')).toBe('ran');
    await expect(call([other], 'c')).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
    await tx.commit();
    await closed;
  });

  it('leaves nothing that a shutdown waits for', async () => {
    const { call, locks, runtime, tx } = start();
    await call([tx], 'a');
    await call([tx], ['a', 'b']);
    await tx.commit();
    const closed = watch(locks.shutdown());
    await runtime.advance(100);
    expect(closed.outcome).not.toBe('pending');
  });

  it('leaves none of its keys in memory', async () => {
    const { locks } = start();
    const { releasing } = locks.context.keepers.context;
    const transaction = new TransactionWatch();
    const kept = locks.context.keepers.keptBy(transaction);
    await locks.withLock('a', (lock) => kept.keep(lock as HeldLock, new TaskGroup()));
    const ended = transaction.end(true);
    expect([...releasing.keys()]).toEqual(['a']);
    await ended;
    expect(releasing.size).toBe(0);
  });
});
