import { describe, expect, it } from '@jest/globals';
import type { HeldLock } from '../../../lib/locks/holding/held-lock.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { manualLocks, steal, watch, withMethods } from '../../support/locks/manual-locks.js';

/** A store that knows by itself when a lock is gone. `lose` plays that moment. */
function selfAware() {
  const listeners = new Map<string, (reason?: 'taken') => void>();
  const locks = manualLocks((memory) =>
    withMethods(memory, {
      onLoss: (key, _owner, lost) => {
        listeners.set(key, lost);
        return () => void listeners.delete(key);
      },
    }),
  );
  return { ...locks, listeners, lose: (key: string, reason?: 'taken') => listeners.get(key)?.(reason) };
}

describe('A store that notices a loss itself', () => {
  it('ends the lock at once, without waiting for a renewal, and is not listened to any more', async () => {
    const { locks, runtime, listeners, lose, warnings } = selfAware();
    const lock = await locks.acquire('a');
    const { signal } = lock;
    lose('a');
    expect(signal.aborted).toBe(true);
    expect(lock.held).toBe(false);
    expect(lock.loss).toMatchObject({ reason: 'disconnected' });
    await runtime.advance(0);
    expect(warnings).toEqual([expect.stringContaining('connection')]);
    expect(listeners.size).toBe(0);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('ends a lock over several keys when one of them is lost', async () => {
    const { locks, listeners, lose } = selfAware();
    const lock = await locks.acquire(['a', 'b']);
    expect(listeners.size).toBe(2);
    lose('b');
    expect(lock.held).toBe(false);
    expect(listeners.size).toBe(0);
  });

  it('is asked about the owner of each key, if several attempts have got the keys', async () => {
    const watched = new Map<string, string>();
    const onLoss = (key: string, owner: string) => {
      watched.set(key, owner);
      return () => undefined;
    };
    const { locks, memory, runtime } = manualLocks((store) => withMethods(store, { onLoss }));
    await memory.acquire('b', 'other', 60_000);
    const call = locks.acquire(['a', 'b'], { wait: '1m' });
    await runtime.advance(0);
    await memory.acquire('a', 'other', 60_000);
    for (const key of ['b', 'a']) {
      await memory.release(key, 'other');
      await runtime.advance(0);
    }
    await call;
    for (const key of ['a', 'b']) expect(await memory.inspect(key)).toMatchObject({ owner: watched.get(key) });
  });

  it('has no listener after the release', async () => {
    const { locks, listeners } = selfAware();
    const lock = await locks.acquire('a');
    await lock.release();
    expect(listeners.size).toBe(0);
    expect(lock.loss).toBeUndefined();
  });

  it('can give the reason', async () => {
    const { locks, lose } = selfAware();
    const lock = await locks.acquire('a');
    lose('a', 'taken');
    expect(lock.loss?.reason).toBe('taken');
  });

  it('ends the lock as soon as its session may have ended, long before the ttl', async () => {
    let remainingMs = 1;
    const { locks } = manualLocks((memory) => withMethods(memory, { sessionRemainingMs: () => remainingMs }));
    const lock = await locks.acquire('a');
    expect([lock.held, lock.remaining]).toEqual([true, 1]);
    remainingMs = 0;
    expect([lock.held, lock.loss?.reason]).toEqual([false, 'disconnected']);
  });
});

/** Reports the loss of the first lock before any caller has received it. */
function losingFirstLock(store: LockStore): LockStore {
  let grants = 0;
  return withMethods(store, {
    onLoss: (key, owner, onLost) => {
      if (++grants === 1) {
        void store.release(key, owner);
        onLost();
      }
      return () => undefined;
    },
  });
}

describe('A lock that is lost before its caller has it', () => {
  it('is replaced by a new one, and does not delay a shutdown', async () => {
    const { locks, runtime } = manualLocks(losingFirstLock);
    expect(await (await locks.acquire('a')).release()).toBe(true);
    const shutdown = watch(locks.shutdown());
    await runtime.advance(0);
    expect(shutdown.outcome).toEqual({ value: undefined });
  });

  it('begins no term of a leader, which takes part again', async () => {
    const { locks, runtime } = manualLocks(losingFirstLock);
    const calls: string[] = [];
    const election = await locks.elect('a', {
      onLeadershipAcquired: ({ signal }) => calls.push(signal.aborted ? 'aborted' : 'leads'),
      onLeadershipLost: () => calls.push('stops'),
    });
    await runtime.advance(0);
    expect(calls).toEqual(['leads']);
    expect(election.isLeader).toBe(true);
  });
});

it('The code around work that hangs learns of the loss of its lock, so that a job can be repeated', async () => {
  const { locks, memory, runtime } = manualLocks();
  const losses: unknown[] = [];
  void locks.withLock('a', (lock) => {
    (lock as HeldLock).watchLoss(() => losses.push(lock.loss?.reason));
    return new Promise(() => undefined);
  });
  await runtime.advance(0);
  await steal(memory, 'a');
  await runtime.advance(60_000);
  expect(losses).toEqual(['taken']);
});
