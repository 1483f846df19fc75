import 'reflect-metadata';
import { describe, expect, it } from '@jest/globals';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { concat, firstValueFrom, forkJoin, interval, lastValueFrom, Observable, take } from 'rxjs';
import { WithLock, type LockOptions } from '../../../lib/index.js';
import { managerProperty } from '../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { manualLocks } from '../../support/locks/manual-locks.js';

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
  const { locks, warnings } = manualLocks();
  return { locks, warnings, wallets: Object.assign(new Wallets(), { [managerProperty(undefined)]: locks }) };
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
  it('still run in parallel, and cause one warning for each method', async () => {
    const { wallets, warnings } = setUp();
    for (const id of [1, 2]) {
      await wallets.around(id, () => Promise.all(Array.from({ length: 200 }, () => wallets.add(id))));
      await wallets.around(id, () => Promise.all([wallets.add(id), wallets.around(id, nextTurn)]));
    }
    expect(wallets.balance).toBe(4);
    expect(warnings).toEqual([
      expect.stringMatching(
        /^Wallets\.add.* shares lock "wallet:1".*one after the other, or call a method without a lock/,
      ),
      expect.stringMatching(/^Wallets\.around/),
    ]);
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

  it('may run in parallel for different keys of one lock', async () => {
    const { locks, wallets, warnings } = setUp();
    await locks.withLock(['wallet:1', 'wallet:2'], () => Promise.all([wallets.add(1), wallets.add(2)]));
    expect(warnings).toEqual([]);
  });

  it('end when their Observable is unsubscribed', async () => {
    const { wallets, warnings } = setUp();
    const first = wallets.watch(1).pipe(take(1));
    await wallets.around(1, async () => {
      await firstValueFrom(wallets.watch(1));
      await lastValueFrom(concat(first, first));
      expect(warnings).toEqual([]);
      await lastValueFrom(forkJoin([first, first]));
    });
    expect(warnings).toHaveLength(1);
  });

  it('cause a warning if `acquire` starts them at the same moment', async () => {
    const { locks, warnings } = setUp();
    const add = async () => (await locks.acquire('a', SHARE)).release();
    await locks.withLock('a', () => Promise.all([add(), add(), add()]));
    expect(warnings).toHaveLength(1);
  });

  it.each<[outer: LockOptions, inner: LockOptions[], harms: string[]]>([
    [READER, [READER, READER], []],
    [{}, [READER, READER], []],
    [{}, [READER, {}], ['lose updates']],
    [{}, [{}, READER], ['lose updates']],
    [{ slots: 4 }, [{ slots: 4 }, { slots: 4 }, { slots: 4 }], ['exceed `slots`']],
  ])('in a lock with %j, and with the options %j, warn of %j', async (outer, inner, harms) => {
    const { locks, warnings } = setUp();
    const call = (options: LockOptions) => locks.withLock('a', { ...options, ...SHARE }, () => nextTurn());
    await locks.withLock('a', outer, () => Promise.all(inner.map(call)));
    expect(warnings).toEqual(harms.map((harm) => expect.stringContaining(harm)));
  });
});
