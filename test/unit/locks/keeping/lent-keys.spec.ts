import { describe, expect, it, jest } from '@jest/globals';
import { LockBusyError, LockError } from '../../../../lib/common/errors.js';
import { withSettings, type WithLockOptions } from '../../../../lib/locks/lock.options.js';
import { Keeper } from '../../../../lib/locks/keeping/keeper.js';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

/** Leaves a lock to a keeper, as a route does. The calls in `inside` can borrow it. */
async function lend(keys = ['a', 'b'], options: WithLockOptions = {}, world = manualLocks()) {
  const lender = new Keeper();
  await world.locks.withLock(keys, withSettings(options, { keptBy: lender }), () => undefined);
  const inside = <T>(call: () => T): T => runInUnit({ isOpen: false, findLender: () => lender }, call);
  return { ...world, lender, inside };
}

describe('A unit that lends the keys of one call', () => {
  it('has one borrower at a time', async () => {
    const { inside, locks } = await lend();
    const first = await inside(() => locks.acquire('a'));
    expect(await inside(() => locks.tryAcquire('a'))).toBeNull();
    await first.release();
    expect(await inside(() => locks.acquire('a'))).toMatchObject({ fencingToken: first.fencingToken });
  });

  it('frees its keys when it has ended, and its last borrower has too', async () => {
    const { inside, lender, locks } = await lend();
    const borrowed = await inside(() => locks.acquire('a'));
    await lender.end(true);
    expect([borrowed.held, await locks.isLocked('a')]).toEqual([true, true]);
    await borrowed.release();
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('lends its key to a call that has begun just before its end', async () => {
    const { inside, lender, locks, memory } = await lend(['a']);
    using attempts = jest.spyOn(memory, 'acquire');
    const borrowing = inside(() => locks.acquire('a'));
    await lender.end(true);
    const borrowed = await borrowing;
    expect([attempts.mock.calls, await locks.isLocked('a')]).toEqual([[], true]);
    await borrowed.release();
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('frees its key if such a call gives up before it has borrowed it', async () => {
    const { inside, lender, locks, runtime } = await lend(['a']);
    const caller = new AbortController();
    const borrowing = inside(() => locks.acquire('a', { signal: caller.signal }));
    caller.abort(new Error('left'));
    await expect(borrowing).rejects.toThrow('left');
    await lender.end(true);
    await runtime.advance(0);
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('lends nothing to other code', async () => {
    const { locks } = await lend();
    await expect(locks.acquire('a')).rejects.toThrow(LockBusyError);
  });

  it('keeps no other key, and lends none to another manager', async () => {
    const { inside, locks } = await lend();
    const other = manualLocks().locks;
    await inside(() => Promise.all([locks.withLock('c', () => undefined), other.acquire('a')]));
    expect([await locks.isLocked('c'), await other.isLocked('a')]).toEqual([false, true]);
  });

  it('stays locked while a borrower needs a further key', async () => {
    const { inside, lender, locks } = await lend(['a']);
    await inside(() => locks.withLock(['a', 'c'], () => undefined));
    expect(await locks.isLocked('a')).toBe(true);
    await lender.end(true);
    expect([await locks.isLocked('a'), await locks.isLocked('c')]).toEqual([false, false]);
  });

  it('lets a signal end the wait of a borrower for its turn', async () => {
    const { inside, locks, runtime } = await lend();
    const [giveUp, reason] = [new AbortController(), new Error('The user has left.')];
    void inside(() => locks.withLock('a', () => new Promise<void>((end) => runtime.timers.start(end, 2000))));
    const second = watch(inside(() => locks.withLock('a', { signal: giveUp.signal }, () => 'ran')));
    await runtime.advance(100);
    giveUp.abort(reason);
    await runtime.advance(100);
    expect(second.outcome).toEqual({ error: reason });
  });

  it('lets a borrower re-enter its lock without waiting for itself', async () => {
    const { inside, locks, runtime } = await lend();
    const inner = () => locks.withLock('a', { reentrant: true, wait: '1m' }, () => 'ran');
    const call = watch(inside(() => locks.withLock('a', inner)));
    await runtime.advance(0);
    expect(call.outcome).toEqual({ value: 'ran' });
  });

  it('lends its key despite the `minHold` of its own call', async () => {
    const { inside, locks } = await lend(['a'], { minHold: '1m' });
    expect(await inside(() => locks.withLock('a', () => 'ran'))).toBe('ran');
  });

  it.each<WithLockOptions>([{ mode: 'shared' }, { slots: 1 }, { slots: 3 }])(
    'keeps and lends a lock with %j, but ends for a call that needs the key alone',
    async (options) => {
      const { inside, lender, locks, memory } = await lend(['a'], options);
      const [held] = (await locks.list()).locks;
      using attempts = jest.spyOn(memory, 'acquire');
      expect(await inside(() => locks.withLock('a', options, () => 'ran'))).toBe('ran');
      expect([attempts.mock.calls, lender.isOpen, await locks.isLocked(held!.key)]).toEqual([[], true, true]);
      expect(await inside(() => locks.withLock('a', () => 'ran'))).toBe('ran');
      expect([lender.isOpen, await locks.isLocked(held!.key)]).toEqual([false, false]);
    },
  );

  it('makes no leader', async () => {
    const { inside, locks, runtime } = await lend();
    const onLeadershipAcquired = jest.fn<() => void>();
    await inside(() => locks.elect('a', { onLeadershipAcquired }));
    await runtime.advance(1000);
    expect(onLeadershipAcquired).not.toHaveBeenCalled();
  });

  it('does not make a used ticket valid again', async () => {
    const world = manualLocks();
    const ticket = await (await world.locks.acquire('a')).transfer({ within: '1m' });
    await (await world.locks.resume(ticket)).release();
    const { inside, locks } = await lend(['a'], {}, world);
    await expect(inside(() => locks.resume(ticket))).rejects.toThrow(LockError);
  });

  it('marks work with `once` on a part of its keys under that part', async () => {
    const { inside, locks } = await lend();
    await inside(() => locks.withLock('a', { once: 'pay', rememberFor: '1d' }, () => undefined));
    expect([await locks.isDone(['a'], 'pay'), await locks.isDone(['a', 'b'], 'pay')]).toEqual([true, false]);
  });
});
