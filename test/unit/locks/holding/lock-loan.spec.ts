import { describe, expect, it, jest } from '@jest/globals';
import { LockBusyError } from '../../../../lib/common/errors.js';
import { LockLoan } from '../../../../lib/locks/holding/lock-loan.js';
import { findScope } from '../../../../lib/locks/holding/lock-scope.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

/** Holds the keys `a` and `b`, and offers them to the calls in `loan.run`. */
async function lend() {
  const world = manualLocks();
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

  it('is recalled for work with `once` on a part of its keys, whose mark would name all of them', async () => {
    const { loan, locks, recall } = await lend();
    const call = loan.run(() => locks.acquire('a', { once: 'pay', rememberFor: '1d' }));
    await expect(call).rejects.toThrow(LockBusyError);
    expect(recall).toHaveBeenCalledTimes(1);
  });
});
