import { describe, expect, it } from '@jest/globals';
import { LockDoneError } from 'nestjs-fenced-lock';
import { manualLocks, withMethods } from '../../../support/manual-locks.js';

describe('A lock', () => {
  it('is lost as soon as the session of its store may have ended, long before its ttl', async () => {
    let remainingMs = 1;
    const { locks } = manualLocks((memory) => withMethods(memory, { sessionRemainingMs: () => remainingMs }));
    const lock = await locks.acquire('a');
    expect([lock.held, lock.remaining]).toEqual([true, 1]);
    remainingMs = 0;
    expect([lock.held, lock.loss?.reason]).toEqual([false, 'disconnected']);
  });

  it('is lost for the reason that its store gives', async () => {
    let lose!: (reason: 'taken') => void;
    const onLoss = (_key: string, _owner: string, lost: typeof lose) => {
      lose = lost;
      return () => undefined;
    };
    const lock = await manualLocks((memory) => withMethods(memory, { onLoss })).locks.acquire('a');
    lose('taken');
    expect(lock.loss?.reason).toBe('taken');
  });

  it('does not count a renewal as successful that the store rejects without a reason', async () => {
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors
    const { locks } = manualLocks((memory) => withMethods(memory, { renew: () => Promise.reject() }));
    const lock = await locks.acquire('a');
    await expect(lock.renew()).rejects.toMatchObject({ name: 'LockUnavailableError' });
  });

  it('marks its work as done when a re-entered call completes it', async () => {
    const { locks } = manualLocks();
    const work = locks.withLock('a', { once: 'bill' }, async () => {
      await locks.withLock('a', { reentrant: true }, (inner) => inner.complete());
      throw new Error('a later step has failed');
    });
    await expect(work).rejects.toThrow('a later step');
    await expect(locks.acquire('a', { once: 'bill' })).rejects.toThrow(LockDoneError);
  });
});
