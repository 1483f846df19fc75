import { describe, expect, it, jest } from '@jest/globals';
import { LockBusyError, LockError } from '../../../../lib/common/errors.js';
import { LockLoan } from '../../../../lib/locks/holding/lock-loan.js';
import { findScope } from '../../../../lib/locks/holding/lock-scope.js';
import { runWithLock } from '../../../../lib/locks/lock-call.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

/** Holds the keys `a` and `b`, and offers them to the calls in `loan.run`. */
async function lend(world = manualLocks()) {
  const loan = new LockLoan();
  const recall = jest.fn(async () => undefined);
  await new Promise<void>((opened) => {
    void world.locks.withLock(['a', 'b'], () => {
      loan.open({ scope: findScope(() => true)!, hasFailed: false, recall });
      opened();
      return new Promise(() => undefined);
    });
  });
  return { ...world, loan, recall };
}

describe('A lent lock', () => {
  it('has one borrower at a time', async () => {
    const { loan, locks } = await lend();
    const first = await loan.run(() => locks.acquire('a'));
    await expect(loan.run(() => locks.acquire('a'))).rejects.toThrow(LockBusyError);
    await first.release();
    expect(await loan.run(() => locks.acquire('a'))).toMatchObject({ fencingToken: first.fencingToken });
  });

  it('has no further borrower after the loan has ended, not even one that has waited', async () => {
    const { loan, locks, runtime } = await lend();
    const first = await loan.run(() => locks.acquire('a'));
    const waiting = watch(loan.run(() => locks.acquire('a', { wait: '1s' })));
    await runtime.advance(100);
    loan.close(loan.offer);
    await first.release();
    await runtime.advance(3000);
    expect(waiting.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('is neither used nor recalled for another key, or for its key in another store', async () => {
    const { loan, locks, recall } = await lend();
    const other = manualLocks().locks;
    await loan.run(() => Promise.all([locks.acquire('c'), other.acquire('a')]));
    expect([await locks.isLocked('c'), await other.isLocked('a')]).toEqual([true, true]);
    expect(recall).not.toHaveBeenCalled();
  });

  it('lets a borrower re-enter it without waiting for itself', async () => {
    const { loan, locks, runtime } = await lend();
    const inner = () => locks.withLock('a', { reentrant: true, wait: '1m' }, () => 'ran');
    const call = watch(loan.run(() => locks.withLock('a', inner)));
    await runtime.advance(0);
    expect(call.outcome).toEqual({ value: 'ran' });
  });

  it('makes no leader', async () => {
    const { loan, locks, runtime } = await lend();
    const onLeadershipAcquired = jest.fn<() => void>();
    await loan.run(() => locks.elect('a', { onLeadershipAcquired }));
    await runtime.advance(1000);
    expect(onLeadershipAcquired).not.toHaveBeenCalled();
  });

  it('does not make a used ticket valid again', async () => {
    const world = manualLocks();
    const ticket = await (await world.locks.acquire('a')).transfer({ within: '1m' });
    await (await world.locks.resume(ticket)).release();
    const { loan, locks } = await lend(world);
    await expect(loan.run(() => locks.resume(ticket))).rejects.toThrow(LockError);
  });

  it('is recalled for a scheduled run, which must store its start under its own lock', async () => {
    const { loan, locks, recall } = await lend();
    const preparation = { prepare: async () => undefined, undo: () => undefined, mayRepeat: () => true };
    const { context } = locks;
    const run = loan.run(() => runWithLock(context, ['a'], context.defaults, () => 'ran', preparation));
    await expect(run).rejects.toThrow(LockBusyError);
    expect(recall).toHaveBeenCalledTimes(1);
  });

  it('is recalled for work with `once` on a part of its keys, whose mark would name all of them', async () => {
    const { loan, locks, recall } = await lend();
    const call = loan.run(() => locks.acquire('a', { once: 'pay', rememberFor: '1d' }));
    await expect(call).rejects.toThrow(LockBusyError);
    expect(recall).toHaveBeenCalledTimes(1);
  });
});
