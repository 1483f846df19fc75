import { describe, expect, it, jest } from '@jest/globals';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { LockReentryError } from '../../../lib/common/errors.js';
import { currentUnits } from '../../../lib/locks/units/unit.js';
import { manualLocks, watch } from '../../support/locks/manual-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const SHARE = { reentrant: true } as const;

describe('Re-entry', () => {
  it('is refused at once, also with `wait`, and without a request to the store', async () => {
    const { store, locks } = manualLocks();
    await locks.withLock('a', async () => {
      await expect(locks.acquire('a', { wait: '1m' })).rejects.toBeInstanceOf(LockReentryError);
      await expect(locks.withLock('a', () => undefined)).rejects.toMatchObject({ code: 'LOCK_REENTRY', key: 'a' });
      expect(store.calls.acquire).toBe(1);
    });
  });

  it('is refused at once if the application formats its stack traces, and leaves that format', async () => {
    const { store, locks } = manualLocks();
    const original = Reflect.get(Error, 'prepareStackTrace');
    onTestFinished(() => void (Error.prepareStackTrace = original));
    Error.prepareStackTrace = () => 'without names';
    await locks.withLock('a', async () => {
      await expect(locks.acquire('a', { wait: '1m' })).rejects.toBeInstanceOf(LockReentryError);
    });
    expect([store.calls.acquire, new Error().stack]).toEqual([1, 'without names']);
  });

  it('does not take a helper of the application for a holder that awaits the call', async () => {
    const { locks } = manualLocks();
    async function runUnderLock() {
      const result = await locks.withLock('a', { wait: '1m' }, () => 'done');
      return { result };
    }
    let detached!: Promise<unknown>;
    await locks.withLock('a', async () => {
      detached = runUnderLock();
      await new Promise((resolve) => setImmediate(resolve));
    });
    expect(await detached).toEqual({ result: 'done' });
  });

  it('keeps the shared signal of a call that throws until the last holder has ended', async () => {
    const { locks } = manualLocks();
    const fail = () => Promise.reject(new RangeError());
    let inner!: Awaited<ReturnType<typeof locks.acquire>>;
    const outer = locks.withLock('a', async () => {
      await expect(locks.withLock('a', SHARE, fail)).rejects.toThrow(RangeError);
      inner = await locks.acquire('a', SHARE);
      return fail();
    });
    await expect(outer).rejects.toThrow(RangeError);
    expect(inner.signal.aborted).toBe(false);
    await inner.release();
    expect(inner.signal.aborted).toBe(true);
  });

  it('is never reported as "busy"', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', () => expect(locks.tryAcquire('a')).rejects.toBeInstanceOf(LockReentryError));
  });

  it('is detected with any number of other locks in between', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', () =>
      locks.withLock('b', () =>
        locks.withLock('c', () => expect(locks.acquire('a')).rejects.toBeInstanceOf(LockReentryError)),
      ),
    );
  });

  it('returns another handle of the lock with `reentrant`: one token, one lease, one release', async () => {
    const { memory, store, locks } = manualLocks();
    await locks.withLock('a', async (outer) => {
      const inner = await locks.acquire('a', SHARE);
      expect(inner).toMatchObject({ key: 'a', keys: ['a'], fencingToken: outer.fencingToken, held: true });
      expect(inner.signal).toBe(outer.signal);
      expect(inner.remaining).toBe(outer.remaining);
      await inner.renew();
      expect(store.calls.renew).toBe(1);
      expect(await inner.release()).toBe(true);
      expect(inner.held).toBe(false);
      expect(inner.remaining).toBe(0);
      expect(() => inner.assertHeld()).toThrow(/after the lock was released/);
      await expect(inner.renew()).rejects.toMatchObject({ reason: 'released' });
      expect(await inner.release()).toBe(false);
      outer.assertHeld();
      expect((await memory.inspect('a')).locked).toBe(true);
    });
    expect(store.calls).toMatchObject({ acquire: 1, release: 1 });
  });

  it('works at any depth', async () => {
    const { memory, locks } = manualLocks();
    const depth = (left: number): Promise<number> =>
      locks.withLock('a', SHARE, (lock) => (left === 0 ? lock.fencingToken : depth(left - 1)));
    await locks.withLock('a', async (outer) => {
      expect(await depth(5)).toBe(outer.fencingToken);
      outer.assertHeld();
    });
    expect((await memory.inspect('a')).locked).toBe(false);
  });

  it('acquires the lock if the running code does not hold it', async () => {
    const { memory, locks } = manualLocks();
    await locks.withLock('a', SHARE, async () => expect((await memory.inspect('a')).locked).toBe(true));
    expect((await memory.inspect('a')).locked).toBe(false);
  });

  it('ends all handles when the lock is lost', async () => {
    const { runtime, locks } = manualLocks();
    const working = locks.withLock('a', { autoRenew: false }, async () => {
      const inner = await locks.acquire('a', SHARE);
      await runtime.advance(30_000);
      expect(inner.held).toBe(false);
      expect(inner.loss).toMatchObject({ reason: 'expired' });
      expect(inner.signal.aborted).toBe(true);
    });
    await expect(working).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('does not begin a call whose turn comes after the lock is lost', async () => {
    const { runtime, locks } = manualLocks();
    const work = jest.fn();
    const slow = () => new Promise<void>((end) => runtime.timers.start(end, 5000));
    const outer = locks.withLock('a', { ttl: '3s', autoRenew: false }, () =>
      Promise.allSettled([locks.withLock('a', SHARE, slow), locks.withLock('a', SHARE, work)]),
    );
    await Promise.all([expect(outer).rejects.toMatchObject({ code: 'LOCK_LOST' }), runtime.advance(6000)]);
    expect(work).not.toHaveBeenCalled();
  });

  it('is possible for a part of the held keys, but not for more keys', async () => {
    const { store, locks } = manualLocks();
    await locks.withLock(['a', 'b'], async (outer) => {
      const inner = await locks.acquire('b', SHARE);
      expect(inner.fencingToken).toBe(outer.fencingToken);
      await expect(locks.acquire(['b', 'c'], SHARE)).rejects.toMatchObject({ code: 'LOCK_REENTRY', key: 'b' });
      await expect(locks.acquire(['b', 'c'])).rejects.toBeInstanceOf(LockReentryError);
      expect(store.calls.acquire).toBe(2);
    });
  });

  it('lets calls take turns that have only some keys in common', async () => {
    const { locks, runtime } = manualLocks();
    const steps: string[] = [];
    const work = async (): Promise<void> => {
      steps.push('begin');
      await new Promise<void>((end) => runtime.timers.start(end, 100));
      steps.push('end');
    };
    const reenter = (keys: string[]) => locks.withLock(keys, { reentrant: true }, work);
    const outer = locks.withLock(['a', 'b', 'c'], () => Promise.all([reenter(['a', 'b']), reenter(['b', 'c'])]));
    await Promise.all([outer, runtime.advance(1000)]);
    expect(steps).toEqual(['begin', 'end', 'begin', 'end']);
  });

  it('does not keep the released handles of a loop in memory', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', async () => {
      for (let round = 0; round < 5; round++) await (await locks.acquire('a', { reentrant: true })).release();
      expect(currentUnits().length).toBeLessThan(3);
    });
  });

  it('does not affect other keys', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', async (outer) => {
      await using inner = await locks.acquire('A', SHARE);
      expect(inner.fencingToken).not.toBe(outer.fencingToken);
    });
  });

  it('is not detected after the outer lock was released', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', async (outer) => {
      await outer.release();
      await using again = await locks.acquire('a', SHARE);
      expect(again.fencingToken).toBeGreaterThan(outer.fencingToken);
    });
  });

  it('is not detected after the outer lock was transferred', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', async (outer) => {
      await outer.transfer({ within: '1m' });
      await expect(locks.acquire('a', SHARE)).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    });
  });

  it('is not detected after the outer lock and its re-entered handle were released', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', (outer) =>
      locks.withLock('a', SHARE, async (inner) => {
        await inner.release();
        await outer.release();
        expect((await locks.acquire('a', SHARE)).fencingToken).toBeGreaterThan(outer.fencingToken);
      }),
    );
  });

  it('is not detected while the release of the outer lock is in progress', async () => {
    const { runtime, store, locks } = manualLocks();
    await locks.withLock('a', async (outer) => {
      store.fail('release', 'late', 1);
      const released = watch(outer.release());
      await using again = await locks.acquire('a');
      expect(again.fencingToken).toBeGreaterThan(outer.fencingToken);
      expect(released.outcome).toBe('pending');
      store.heal();
      await runtime.advance(0);
    });
  });

  it('is not detected after the outer lock was lost', async () => {
    const { runtime, locks } = manualLocks();
    await locks.withLock('a', { autoRenew: false, onLost: 'ignore' }, async (outer) => {
      await runtime.advance(30_000);
      await using again = await locks.acquire('a');
      expect(again.fencingToken).toBeGreaterThan(outer.fencingToken);
    });
  });

  it('is not detected for work that continues after the call that started it', async () => {
    const { runtime, locks } = manualLocks();
    let detached: Promise<number> | undefined;
    const outer = await locks.withLock('a', async (lock) => {
      detached = runtime.advance(1000).then(() => locks.withLock('a', (late) => late.fencingToken));
      return lock.fencingToken;
    });
    expect(await detached).toBeGreaterThan(outer);
  });

  it('is not detected between concurrent calls', async () => {
    const { runtime, locks } = manualLocks();
    const order: string[] = [];
    const first = locks.withLock('a', async () => {
      await runtime.advance(1000);
      order.push('first');
    });
    const second = watch(locks.withLock('a', { wait: '1m', reentrant: true }, () => order.push('second')));
    await first;
    await runtime.advance(0);
    expect(second.outcome).toEqual({ value: 2 });
    expect(order).toEqual(['first', 'second']);
  });

  it('is not detected between different managers', async () => {
    const { locks } = manualLocks();
    const other = manualLocks();
    await locks.withLock('a', async (lock) => {
      await using elsewhere = await other.locks.acquire('a', SHARE);
      expect(await elsewhere.release()).toBe(true);
      lock.assertHeld();
    });
    expect(other.store.calls.acquire).toBe(1);
  });
});

describe('A call for the same key that the holder does not await', () => {
  it('waits for its turn, also inside of another lock', async () => {
    const { runtime, locks } = manualLocks();
    let handler: Promise<number> | undefined;
    const token = await locks.withLock('a', async (lock) => {
      handler = locks.withLock('b', () => locks.withLock('a', { wait: '5s' }, (next) => next.fencingToken));
      await runtime.advance(1000);
      return lock.fencingToken;
    });
    expect(await handler).toBeGreaterThan(token);
  });

  it('ends in `LockReentryError` if the holder waits for it through a callback', async () => {
    const { runtime, locks } = manualLocks();
    const viaCallback = () =>
      new Promise((resolve) => void locks.acquire('a', { wait: '5s' }).catch((error) => resolve(error)));
    const call = watch(locks.withLock('a', viaCallback));
    await runtime.advance(5000);
    expect(call.outcome).toEqual({ value: expect.any(LockReentryError) });
  });

  it('keeps a re-entered lock until it ends, and warns once if that takes long', async () => {
    const { runtime, locks, warnings } = manualLocks();
    const inner = await locks.withLock('a', async (outer) => {
      const handle = await locks.acquire('a', SHARE);
      await expect(outer.transfer({ within: 5 })).rejects.toThrow('Await that call first');
      return handle;
    });
    await runtime.advance(300_000);
    expect([inner.held, await locks.isLocked('a')]).toEqual([true, true]);
    expect(warnings).toEqual([expect.stringContaining('is still held by a call with `reentrant: true`')]);
    expect([await inner.release(), await locks.isLocked('a')]).toEqual([true, false]);
  });

  it('keeps the key until the last of several re-entered calls has ended', async () => {
    const { locks } = manualLocks();
    const inner = await locks.withLock('a', async () => [
      await locks.acquire('a', SHARE),
      await locks.acquire('a', SHARE),
    ]);
    const [first, second] = [inner![0]!, inner![1]!];
    await second.release();
    expect([first.held, await locks.isLocked('a')]).toEqual([true, true]);
    await first.release();
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('does not keep the earlier rounds of a poller in memory', async () => {
    const { locks } = manualLocks();
    setFlagsFromString('--expose-gc');
    const rounds: WeakRef<object>[] = [];
    const kept = await new Promise((resolve) => {
      const count = () => {
        runInNewContext('gc()');
        resolve(rounds.filter((round) => round.deref()).length);
      };
      const poll = (): void =>
        void locks.withLock('outbox', (lock) => void setImmediate(rounds.push(new WeakRef(lock)) < 100 ? poll : count));
      poll();
    });
    expect(kept).toBeLessThan(10);
  });
});
