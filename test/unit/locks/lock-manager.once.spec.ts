import { describe, expect, it, jest } from '@jest/globals';
import { LockDoneError, LockLostError, LockOptionsError, LockUnavailableError } from '../../../lib/common/errors.js';
import { withSettings } from '../../../lib/locks/lock.options.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { manualLocks, watch, withMethods } from '../../support/locks/manual-locks.js';
import { eventually } from '../../support/eventually.js';

const ONCE = { once: 'users', rememberFor: '1d' };

describe('LockManager with the option once', () => {
  it('runs the work once, and resolves with undefined for later callers', async () => {
    const { locks, memory } = manualLocks();
    const work = jest.fn(() => 'result');
    expect(await locks.withLock('migrate', ONCE, work)).toBe('result');
    expect(await locks.withLock('migrate', ONCE, work)).toBeUndefined();
    expect(work).toHaveBeenCalledTimes(1);
    expect(await memory.inspect('migrate')).toEqual({ locked: false, lastDone: 'users' });
    expect([await locks.isDone('migrate', 'users'), await locks.isDone('migrate', 'orders')]).toEqual([true, false]);
  });

  it('runs other work, and the same work under another key', async () => {
    const { locks } = manualLocks();
    const work = jest.fn();
    await locks.withLock('migrate', ONCE, work);
    await locks.withLock('migrate', { once: 'orders', rememberFor: '1d' }, work);
    await locks.withLock('copy', ONCE, work);
    await locks.withLock('migrate', work);
    expect(work).toHaveBeenCalledTimes(4);
  });

  it('rejects acquire with LockDoneError, and resolves tryAcquire with null', async () => {
    const { locks } = manualLocks();
    const lock = await locks.acquire('migrate', ONCE);
    await lock.complete();
    await lock.release();
    const error = await locks.acquire('migrate', ONCE).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockDoneError);
    expect(error).toMatchObject({ key: 'migrate', work: 'users' });
    expect(await locks.tryAcquire('migrate', ONCE)).toBeNull();
    expect(await locks.isLocked('migrate')).toBe(false);
  });

  it('runs work again that threw', async () => {
    const { locks } = manualLocks();
    const work = jest
      .fn<() => Promise<string>>()
      .mockRejectedValueOnce(new Error('broken'))
      .mockResolvedValueOnce('result');
    await expect(locks.withLock('migrate', ONCE, work)).rejects.toThrow('broken');
    expect(await locks.withLock('migrate', ONCE, work)).toBe('result');
  });

  it('does not take work for done that fails with the LockDoneError of another call', async () => {
    const { locks } = manualLocks();
    await locks.withLock('copy', ONCE, () => undefined);
    const call = locks.withLock('migrate', ONCE, () => locks.acquire('copy', ONCE));
    await expect(call).rejects.toMatchObject({ constructor: LockDoneError, key: 'copy' });
  });

  it('runs work again whose lock was acquired and released without complete()', async () => {
    const { locks } = manualLocks();
    await (await locks.acquire('migrate', ONCE)).release();
    expect(await locks.withLock('migrate', ONCE, () => 'result')).toBe('result');
  });

  it('runs work again whose lock was lost', async () => {
    const { locks, memory } = manualLocks();
    const lost = locks.withLock('migrate', ONCE, () => memory.forceRelease('migrate'));
    await expect(lost).rejects.toMatchObject({ constructor: LockLostError, reason: 'taken', result: true });
    expect(await locks.withLock('migrate', ONCE, () => 'result')).toBe('result');
  });

  it.each([0, 1, 2])('rejects complete() if the key is taken after %i of its marks', async (written) => {
    const { locks, memory } = manualLocks();
    const markDone = memory.markDone.bind(memory);
    let requests = 0;
    memory.markDone = async (...args) => requests++ < written && markDone(...args);
    // A key with an escape has three marks.
    const lock = await locks.acquire('a%3Ab', ONCE);
    await expect(lock.complete()).rejects.toThrow(LockLostError);
  });

  it('does not run the work for callers that waited for it', async () => {
    const { locks } = manualLocks();
    let finish!: () => void;
    const first = locks.withLock('migrate', ONCE, () => new Promise<void>((resolve) => (finish = resolve)));
    await eventually(() => expect(finish).toBeDefined());
    const work = jest.fn();
    const waiting = [1, 2, 3].map(() => locks.withLock('migrate', { ...ONCE, wait: 10 }, work));
    finish();
    await first;
    expect(await Promise.all(waiting)).toEqual([undefined, undefined, undefined]);
    expect(work).not.toHaveBeenCalled();
  });

  it('answers that work is done while other work holds the key', async () => {
    const { locks } = manualLocks();
    await locks.withLock('migrate', ONCE, () => undefined);
    const other = await locks.acquire('migrate', { once: 'orders', rememberFor: '1d' });
    expect(await locks.withLock('migrate', ONCE, () => 'result')).toBeUndefined();
    await other.release();
  });

  it('can run the work again after rememberFor', async () => {
    const { locks, runtime } = manualLocks();
    const work = jest.fn();
    await locks.withLock('migrate', { ...ONCE, rememberFor: '1h' }, work);
    await runtime.advance(3_599_000);
    await locks.withLock('migrate', ONCE, work);
    expect(work).toHaveBeenCalledTimes(1);
    await runtime.advance(1001);
    await locks.withLock('migrate', ONCE, work);
    expect(work).toHaveBeenCalledTimes(2);
  });

  it('keeps the key until the store has confirmed that the work is done', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    store.fail('markDone', 'reject', 2);
    const call = locks.withLock('migrate', ONCE, () => 'result');
    await eventually(() => expect(store.calls.markDone).toBe(1));
    expect((await memory.inspect('migrate')).locked).toBe(true);
    await runtime.advance(5000);
    expect(await call).toBe('result');
    expect(await memory.isDone('migrate', 'users')).toBe(true);
  });

  it('returns the result and logs a warning if the store never confirms it', async () => {
    const { locks, store, runtime, warnings } = manualLocks();
    store.fail('markDone', 'reject');
    const call = locks.withLock('migrate', ONCE, () => 'result');
    await eventually(() => expect(store.calls.markDone).toBe(1));
    await runtime.advance(40_000);
    expect(await call).toBe('result');
    expect(warnings).toEqual([expect.stringContaining('so it can run again')]);
  });

  it.each(['isDone', 'markDone'] as const)('ends after the ttl if the store never answers %s', async (method) => {
    const { locks, store, runtime } = manualLocks();
    store.fail(method, 'hang');
    const call = watch(locks.withLock('migrate', { ...ONCE, ttl: 10 }, () => 'result'));
    await eventually(() => expect(store.calls[method]).toBe(1));
    await runtime.advance(10_000);
    await eventually(() => expect(call.outcome).not.toBe('pending'));
    if (method === 'isDone') expect(call.outcome).toMatchObject({ error: { code: 'LOCK_UNAVAILABLE' } });
    else expect(call.outcome).toEqual({ value: 'result' });
  });

  it('does not run the work if it is unknown whether it is done', async () => {
    const { locks, store, memory } = manualLocks();
    store.fail('isDone', 'reject', 1);
    const work = jest.fn();
    await expect(locks.withLock('migrate', ONCE, work)).rejects.toBeInstanceOf(LockUnavailableError);
    expect(work).not.toHaveBeenCalled();
    expect((await memory.inspect('migrate')).locked).toBe(false);
  });

  it('asks for the key again if the lease expires before the store has answered', async () => {
    const { locks, store, runtime, memory } = manualLocks();
    const attempt = locks.acquire('migrate', { ...ONCE, autoRenew: false });
    store.fail('isDone', 'late');
    await eventually(() => expect(store.calls.isDone).toBe(2));
    expect((await memory.inspect('migrate')).locked).toBe(true);
    await runtime.advance(29_900);
    store.heal();
    expect((await attempt).remaining).toBeGreaterThan(29_000);
    expect(store.calls).toMatchObject({ acquire: 2, isDone: 4 });
  });

  it('refuses a store without marks, invalid names, and complete() without a name', async () => {
    const { locks } = manualLocks((inner) => withMethods(inner, { markDone: undefined }));
    await expect(locks.acquire('migrate', ONCE)).rejects.toThrow('does not support `once`');
    await expect(locks.acquire('migrate', { once: '', rememberFor: '1d' })).rejects.toBeInstanceOf(LockOptionsError);
    await expect(locks.acquire('migrate', { ...ONCE, reentrant: true })).rejects.toThrow('reentrant');
    await expect((await locks.acquire('migrate')).complete()).rejects.toThrow('pass the name of the work');
  });

  it('warns once for each label of a release before the work of `once` has ended', async () => {
    const { locks, warnings } = manualLocks();
    for (const [index, label] of ['import', 'import', 'export'].entries()) {
      await locks.withLock(`key-${index}`, { once: 'work', rememberFor: '1d', label }, (lock) => lock.release());
    }
    expect(warnings).toEqual([expect.stringContaining('key-0'), expect.stringContaining('key-2')]);
  });
});

describe('The option once, together with', () => {
  it.each([
    ['ab ac ba a ca a', 'ab ac a'],
    ['a ab a ba', 'a ab'],
  ])('several keys tells the sets of keys apart: %s', async (calls, expected) => {
    const { locks, memory } = manualLocks();
    const ran: string[] = [];
    for (const keys of calls.split(' ')) await locks.withLock([...keys], ONCE, () => ran.push(keys));
    expect(ran.join(' ')).toBe(expected);
    expect([await locks.isDone(['b', 'a'], 'users'), await locks.isDone(['a', 'd'], 'users')]).toEqual([true, false]);
    expect(await memory.inspect('a')).toHaveProperty('lastDone', expect.stringMatching(/^users/));
  });

  it('several keys is found by `isDone` under its first key, unless that is in an array', async () => {
    const { locks } = manualLocks();
    await locks.withLock(['b', 'a'], ONCE, () => undefined);
    expect([await locks.isDone('a', 'users'), await locks.isDone(['a'], 'users')]).toEqual([true, false]);
  });

  it('several keys ignores a plain mark whose node fails before the other marks are read', async () => {
    const { locks, memory } = manualLocks();
    const isDone = memory.isDone.bind(memory);
    let plainReads = 0;
    memory.isDone = async (key, work) => (work === ONCE.once && plainReads++ === 0) || isDone(key, work);
    expect(await locks.withLock(['a', 'b'], ONCE, () => 'ran')).toBe('ran');
  });

  it('several keys does not shorten the mark of other keys if an answer is lost', async () => {
    const { locks, runtime, store } = manualLocks();
    await locks.withLock('a', ONCE, () => undefined);
    store.fail('markDone', 'lost', 1);
    const call = locks.withLock(['a', 'b'], { ...ONCE, rememberFor: '1m' }, () => undefined);
    await Promise.all([call, runtime.advance(120_000)]);
    expect(await locks.isDone(['a'], 'users')).toBe(true);
  });

  it.each([{ usesFirstKeyOnly: true }, { once: 'renamed', aliases: ['users'] }])(
    'several keys counts for a scheduled run that has only the first one: %j',
    async (settings) => {
      const { locks } = manualLocks();
      await locks.withLock(['a', 'b'], ONCE, () => undefined);
      expect(await locks.withLock('a', withSettings(ONCE, settings), () => 'ran')).toBeUndefined();
    },
  );

  it('several keys reads and writes the mark of earlier releases', async () => {
    const { locks, memory } = manualLocks();
    await memory.acquire('a', 'old', 1000);
    await memory.markDone('a', 'old', 'users', 60_000);
    await expect(locks.acquire(['a', 'b'], ONCE)).rejects.toThrow(LockDoneError);
    await locks.withLock(['c', 'd'], ONCE, () => undefined);
    expect(await memory.isDone('c', 'users')).toBe(true);
  });

  it.each([['isDone'], ['isDone', 'acquire']] as const)('`wait` waits for the store: %s %s', async (...methods) => {
    const { locks, store, runtime } = manualLocks();
    for (const method of methods) store.fail(method, 'reject');
    const short = watch(locks.withLock('a', { ...ONCE, wait: '1s' }, () => 'ran'));
    const long = watch(locks.withLock('b', { ...ONCE, wait: '1m' }, () => 'ran'));
    await runtime.advance(5000);
    store.heal();
    await runtime.advance(1000);
    expect([short.outcome, long.outcome]).toEqual([{ error: expect.any(LockUnavailableError) }, { value: 'ran' }]);
  });

  it.each([false, true])('an early release keeps the key unless the work is completed: %s', async (completes) => {
    const { locks, warnings } = manualLocks();
    await locks.withLock('a', ONCE, async (lock) => {
      if (completes) await lock.complete();
      await lock.release();
      expect(await locks.isLocked('a')).toBe(!completes);
    });
    expect([await locks.isDone('a', 'users'), await locks.isLocked('a')]).toEqual([true, false]);
    expect(warnings).toEqual(completes ? [] : [expect.stringContaining('call `await lock.complete()` first')]);
  });

  it('`reentrant` lets an inner call complete the work until its release, also if the outer call fails', async () => {
    const { locks } = manualLocks();
    const work = locks.withLock('a', ONCE, async () => {
      const released = await locks.acquire('a', { reentrant: true });
      await released.release();
      await expect(released.complete()).rejects.toMatchObject({ reason: 'released' });
      expect(await locks.isDone('a', ONCE.once)).toBe(false);
      await locks.withLock('a', { reentrant: true }, (inner) => inner.complete());
      expect(await locks.isDone('a', ONCE.once)).toBe(true);
      throw new Error('a later step has failed');
    });
    await expect(work).rejects.toThrow('a later step');
    await expect(locks.acquire('a', ONCE)).rejects.toThrow(LockDoneError);
  });

  it('`minHold` tells a call whose wait ends that the holder has done the work meanwhile', async () => {
    const { locks, store, runtime } = manualLocks();
    const holder = await new LockManager(store, {}, runtime).acquire('a', {
      once: 'import',
      rememberFor: '1d',
      minHold: '1m',
    });
    const call = watch(locks.acquire('a', { once: 'import', rememberFor: '1d', wait: '5s' }));
    await runtime.advance(1000);
    await holder.complete();
    await holder.release();
    await runtime.advance(4000);
    expect(call.outcome).toEqual({ error: expect.any(LockDoneError) });
  });
});
