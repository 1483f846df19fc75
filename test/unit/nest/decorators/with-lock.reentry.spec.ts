import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { concat, firstValueFrom, forkJoin, interval, lastValueFrom, Observable, take } from 'rxjs';
import { WithLock, type Lock, type LockManager, type LockOptions } from '../../../../lib/index.js';
import { managerProperty } from '../../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

const SHARE = { reentrant: true } as const;
const READER = { mode: 'shared' } as const;

class Wallets {
  balance = 0;

  @WithLock('wallet:{0}', SHARE)
  async add(_id: number): Promise<void> {
    const { balance } = this;
    await nextTurn();
    this.balance = balance + 1;
  }

  @WithLock('wallet:{0}', SHARE)
  async around(_id: number, work: () => Promise<unknown>): Promise<void> {
    await work();
  }

  @WithLock('wallet:{0}', { wait: '1m' })
  async close(_id: number): Promise<void> {}

  @WithLock('wallet:{0}', SHARE)
  watch(_id: number): Observable<number> {
    return interval(1);
  }
}

function setUp() {
  const { locks, runtime, warnings } = manualLocks();
  return { locks, runtime, warnings, wallets: Object.assign(new Wallets(), { [managerProperty(undefined)]: locks }) };
}

describe('A method that waits for the key of its caller', () => {
  it('fails at once if the caller awaits it, also through another lock', async () => {
    const { wallets } = setUp();
    const closing = wallets.around(1, () => wallets.around(2, () => wallets.close(1)));
    await expect(closing).rejects.toMatchObject({ code: 'LOCK_REENTRY' });
  });

  it('runs after a caller that does not await it', async () => {
    const { wallets } = setUp();
    let closing: Promise<void> | undefined;
    await wallets.around(1, async () => {
      closing = wallets.close(1);
      await nextTurn();
    });
    await expect(closing).resolves.toBeUndefined();
  });
});

describe('Re-entered calls', () => {
  it('take turns, also on two levels', async () => {
    const { wallets, warnings } = setUp();
    const addTwice = () => wallets.around(1, () => Promise.all([wallets.add(1), wallets.add(1)]));
    await wallets.around(1, () => Promise.all(Array.from({ length: 200 }, () => wallets.add(1))));
    await wallets.around(1, () => Promise.all([addTwice(), wallets.add(1), addTwice()]));
    expect([wallets.balance, warnings]).toEqual([205, []]);
  });

  it('lose no update and log nothing if they are sequential or nested, also after an error', async () => {
    const { locks, wallets, warnings } = setUp();
    await wallets.around(1, async () => {
      await expect(wallets.around(1, () => Promise.reject(new RangeError()))).rejects.toThrow(RangeError);
      await wallets.add(1);
      await wallets.around(1, () => locks.withLock('other', () => wallets.around(1, () => wallets.add(1))));
      await using _outer = await locks.acquire('wallet:1', SHARE);
      await using _inner = await locks.acquire('wallet:1', SHARE);
      await wallets.add(1);
    });
    expect([wallets.balance, warnings]).toEqual([3, []]);
  });

  describe('beside a handle that a helper acquires after a lookup', () => {
    const acquireLater = async (locks: LockManager): Promise<Lock> => {
      await nextTurn();
      return locks.acquire('wallet:1', SHARE);
    };

    it('run if the caller of that helper makes them, and still take turns', async () => {
      const { locks, wallets } = setUp();
      await wallets.around(1, async () => {
        await using _outer = await acquireLater(locks);
        await using _inner = await acquireLater(locks);
        await wallets.around(1, () => wallets.add(1));
        await Promise.all([wallets.add(1), wallets.add(1)]);
      });
      expect(wallets.balance).toBe(3);
    });

    it.each<[string, (first: Promise<void>, second: Promise<void>) => Promise<unknown>]>([
      ['together', (first, second) => Promise.all([first, second])],
      ['with `allSettled`', (first, second) => Promise.allSettled([first, second])],
      ['in order', async (first, second) => [await first, await second]],
      ['in reverse order', async (first, second) => [await second, await first]],
    ])('wait if they belong to a parallel task, and both tasks are awaited %s', async (_, awaitBoth) => {
      const { locks, wallets } = setUp();
      const add = async (lateTurns: number): Promise<void> => {
        for (let turns = 0; turns < lateTurns; turns++) await nextTurn();
        await using _lock = await acquireLater(locks);
        const { balance } = wallets;
        for (let turns = 0; turns < 5; turns++) await nextTurn();
        wallets.balance = balance + 1;
      };
      await wallets.around(1, () => awaitBoth(add(0), add(2)));
      expect(wallets.balance).toBe(2);
    });
  });

  it('run in parallel for different keys of one lock', async () => {
    const { locks, wallets } = setUp();
    await locks.withLock(['wallet:1', 'wallet:2'], () => Promise.all([wallets.add(1), wallets.add(2)]));
    // Both have read the same balance.
    expect(wallets.balance).toBe(1);
  });

  it('end when their Observable is unsubscribed', async () => {
    const { wallets } = setUp();
    const first = wallets.watch(1).pipe(take(1));
    await wallets.around(1, async () => {
      await firstValueFrom(wallets.watch(1));
      await lastValueFrom(concat(first, first));
      expect(await lastValueFrom(forkJoin([first, first]))).toEqual([0, 0]);
    });
  });

  it.each([0, 1])('take turns with `acquire`, if they start %d turns of the event loop apart', async (gap) => {
    const { locks } = setUp();
    let balance = 0;
    const add = async (position: number) => {
      for (let turns = gap * (position + 1); turns > 0; turns--) await nextTurn();
      await using _lock = await locks.acquire('a', SHARE);
      const before = balance;
      for (let turns = 0; turns < 3; turns++) await nextTurn();
      balance = before + 1;
    };
    await locks.withLock('a', () => Promise.all([0, 1, 2].map(add)));
    expect(balance).toBe(3);
  });

  it.each<[outer: LockOptions, inner: LockOptions[], atOnce: number]>([
    [READER, [READER, READER], 2],
    [{}, [{}, READER, READER], 2],
    [{}, [READER, {}], 1],
    [{}, [{}, READER], 1],
    [{ slots: 4 }, [{ slots: 4 }, { slots: 4 }, { slots: 4 }], 1],
  ])('in a lock with %j, and with the options %j, run %d at once', async (outer, inner, atOnce) => {
    const { locks } = setUp();
    let [running, most] = [0, 0];
    const count = async () => {
      most = Math.max(most, ++running);
      await nextTurn();
      running--;
    };
    const call = (options: LockOptions) => locks.withLock('a', { ...options, ...SHARE }, count);
    await locks.withLock('a', outer, () => Promise.all(inner.map(call)));
    expect(most).toBe(atOnce);
  });

  it('fail one call at once if two need the key of each other', async () => {
    const { locks, wallets } = setUp();
    const move = (from: number, to: number) => wallets.around(from, () => wallets.add(to));
    const results = await locks.withLock(['wallet:1', 'wallet:2'], () => Promise.allSettled([move(1, 2), move(2, 1)]));
    expect(results).toMatchObject([{ status: 'fulfilled' }, { reason: { code: 'LOCK_REENTRY', key: 'wallet:1' } }]);
    expect(await locks.isLocked('wallet:1')).toBe(false);
  });

  it('fail after a ttl if the running call awaits the waiting one', async () => {
    const { locks, runtime, wallets } = setUp();
    const call = watch(
      wallets.around(1, () => {
        const first = wallets.around(1, () => second);
        const second: Promise<void> = wallets.add(1);
        return first;
      }),
    );
    await runtime.advance(29_000);
    expect(call.outcome).toBe('pending');
    await runtime.advance(2000);
    expect(call.outcome).toMatchObject({ error: { code: 'LOCK_REENTRY', message: expect.stringContaining('`wait`') } });
    expect(await locks.isLocked('wallet:1')).toBe(false);
  });

  it('wait for longer than a ttl while turns end', async () => {
    const { runtime, wallets } = setUp();
    const slow = () => wallets.around(1, () => new Promise<void>((end) => runtime.timers.start(end, 20_000)));
    const call = watch(wallets.around(1, () => Promise.all([slow(), slow(), slow(), slow()])));
    await runtime.advance(81_000);
    expect(call.outcome).toEqual({ value: undefined });
  });

  it('stop waiting when their signal aborts', async () => {
    const { locks } = setUp();
    const controller = new AbortController();
    await locks.withLock('a', async () => {
      const first = locks.withLock('a', SHARE, async () => {
        controller.abort(new RangeError());
        await expect(second).rejects.toThrow(RangeError);
      });
      const second: Promise<void> = locks.withLock('a', { ...SHARE, signal: controller.signal }, () => undefined);
      await first;
    });
    expect(await locks.isLocked('a')).toBe(false);
  });

  it('do not begin if the lock was lost while they waited', async () => {
    const { locks, runtime, wallets } = setUp();
    const slow = () => wallets.around(1, () => new Promise<void>((end) => runtime.timers.start(end, 2000)));
    const call = watch(locks.withLock('wallet:1', { maxHold: '1s' }, () => Promise.all([slow(), wallets.add(1)])));
    await runtime.advance(3000);
    expect([call.outcome, wallets.balance]).toMatchObject([{ error: { code: 'LOCK_LOST' } }, 0]);
  });
});
