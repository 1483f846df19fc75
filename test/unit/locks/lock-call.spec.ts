import { describe, expect, it } from '@jest/globals';
import { LockBusyError, LockOptionsError, LockReentryError, LockUnavailableError } from '../../../lib/common/errors.js';
import { pause } from '../../../lib/common/promises.js';
import { runWithLock, type Preparation } from '../../../lib/locks/lock-call.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { manualLocks, steal, watch, withMethods } from '../../support/locks/manual-locks.js';

it('A call fails as unavailable if a custom store resolves with no result', async () => {
  const { locks } = manualLocks((memory) => Object.assign(memory, { acquire: async () => undefined as never }));
  await expect(locks.acquire('a')).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
});

describe('A call inside of a lock', () => {
  it('does not re-enter the same key of another manager', async () => {
    const { locks, runtime } = manualLocks();
    const otherStore = new MemoryStore(runtime);
    const other = new LockManager(otherStore, {}, runtime);
    await otherStore.acquire('k', 'another instance', 60_000);
    const inner = () => other.withLock('outer', {}, () => other.acquire('k', { reentrant: true }));
    await expect(locks.withLock('k', {}, inner)).rejects.toThrow(LockBusyError);
  });

  it('does not re-enter with a key of its own beside the held one', async () => {
    const { locks } = manualLocks();
    const inner = () => locks.acquire(['a', 'b'], { reentrant: true });
    await expect(locks.withLock('a', {}, inner)).rejects.toThrow(LockReentryError);
  });

  it('fails at once if it would wait for the holder that awaits it', async () => {
    const { locks, runtime } = manualLocks();
    const call = watch(
      locks.withLock('k', {}, async () => {
        await locks.withLock('k', { wait: '1m' }, () => undefined);
      }),
    );
    await runtime.advance(0);
    expect(call.outcome).toEqual({ error: expect.any(LockReentryError) });
  });

  it('fails at once if it would wait for the key of its leader', async () => {
    const { locks, runtime } = manualLocks();
    const calls: { readonly outcome: unknown }[] = [];
    await locks.elect('k', { onLeadershipAcquired: () => void calls.push(watch(locks.acquire('k', { wait: '1m' }))) });
    await runtime.advance(0);
    expect(calls).toEqual([{ outcome: { error: expect.any(LockReentryError) } }]);
  });

  it('learns through its own handle that the re-entered lock is lost', async () => {
    const { locks, memory, runtime } = manualLocks();
    await locks.withLock('k', { onLost: 'ignore' }, async () => {
      const inner = await locks.acquire('k', { reentrant: true });
      await steal(memory, 'k');
      await runtime.advance(30_000);
      expect(() => inner.assertHeld()).toThrow(expect.objectContaining({ reason: 'taken' }));
      await inner.release();
    });
  });

  it('does not abort the signal if it outlives an outer call that has succeeded', async () => {
    const { locks } = manualLocks();
    const inner = await locks.withLock('k', {}, () => locks.acquire('k', { reentrant: true }));
    await inner!.release();
    expect(inner!.signal.aborted).toBe(false);
  });

  it('does not re-enter through a handle that it has released', async () => {
    const { locks, memory } = manualLocks();
    let proceed!: () => void;
    let later!: Promise<unknown>;
    await locks.withLock('k', {}, () =>
      locks.withLock('k', { reentrant: true }, () => {
        const afterRelease = new Promise<void>((resolve) => (proceed = resolve));
        later = afterRelease.then(() => locks.acquire('k', { reentrant: true }));
      }),
    );
    await memory.acquire('k', 'another instance', 60_000);
    proceed();
    await expect(later).rejects.toThrow(LockBusyError);
  });

  it('does not join another holder of a re-entered lock after it has released its own handle', async () => {
    const { locks, runtime } = manualLocks();
    let detached!: { readonly outcome: unknown };
    await locks.withLock('k', async () => {
      await locks.acquire('k', { reentrant: true });
      detached = watch(
        locks.withLock('k', { reentrant: true }, async (inner) => {
          await pause(runtime, 1000);
          await inner.release();
          return locks.acquire('k', { reentrant: true });
        }),
      );
    });
    await runtime.advance(1000);
    expect(detached.outcome).toEqual({ error: expect.any(LockBusyError) });
  });
});

describe('The mark of `once`', () => {
  it('is refused, and ends the lock, if the key has another owner', async () => {
    const { locks, memory } = manualLocks();
    const lock = await locks.acquire('k', { once: 'work', rememberFor: '1d' });
    await steal(memory, 'k');
    await expect(lock.complete()).rejects.toMatchObject({ name: 'LockLostError', reason: 'taken' });
    expect([lock.held, lock.signal.aborted, await locks.isDone('k', 'work')]).toEqual([false, true, false]);
  });

  it('for several keys is refused after a loss, also if the same work is done for the first key', async () => {
    const { locks, memory } = manualLocks();
    await locks.withLock('a', { once: 'work', rememberFor: '1d' }, () => undefined);
    const lock = await locks.acquire(['a', 'b'], { once: 'work', rememberFor: '1d' });
    await steal(memory, 'a');
    await expect(lock.complete()).rejects.toMatchObject({ name: 'LockLostError', reason: 'taken' });
  });

  it('is not tried again after an error that will not pass', async () => {
    const error = new LockUnavailableError('k', [{ node: 'store', reason: 'no permission', permanent: true }]);
    const { locks, runtime } = manualLocks((memory) => withMethods(memory, { markDone: () => Promise.reject(error) }));
    const marked = watch((await locks.acquire('k', { once: 'work', rememberFor: '1d' })).complete());
    await runtime.advance(0);
    expect(marked.outcome).toEqual({ error });
  });

  it('is not tried again after the release', async () => {
    const { locks, store, runtime } = manualLocks();
    const lock = await locks.acquire('k', { once: 'work', rememberFor: '1d' });
    store.fail('markDone', 'reject');
    const marked = watch(lock.complete());
    await lock.release();
    await runtime.advance(1000);
    expect(marked.outcome).toMatchObject({ error: { name: 'LockLostError' } });
  });

  it('counts as done if the store has written it, but has never confirmed it', async () => {
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, {
        markDone: async (...args) => {
          await memory.markDone(...args);
          throw new Error('no replica has answered');
        },
      }),
    );
    const call = watch(locks.withLock('k', { once: 'work', rememberFor: '1d' }, () => 'result'));
    await runtime.advance(60_000);
    expect([call.outcome, await locks.isDone('k', 'work')]).toEqual([{ value: 'result' }, true]);
  });

  it('for several keys does not count for other keys if the store has never confirmed it', async () => {
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, {
        markDone: async (...args) => {
          await memory.markDone(...args);
          throw new Error('no replica has answered');
        },
      }),
    );
    watch(locks.withLock(['a', 'b'], { once: 'work', rememberFor: '1d' }, () => undefined));
    await runtime.advance(60_000);
    expect([await locks.isDone(['a', 'b'], 'work'), await locks.isDone(['a', 'c'], 'work')]).toEqual([true, false]);
  });

  it('for one key does not count for several keys on a node that has missed its first part', async () => {
    const onOtherNode = new Set<string>();
    let isOtherNodeUp = false;
    let isFirstNodeUp = true;
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, {
        markDone: async (key, owner, mark, rememberForMs) => {
          if (isOtherNodeUp) onOtherNode.add(mark);
          isOtherNodeUp = true;
          await memory.markDone(key, owner, mark, rememberForMs);
          throw new LockUnavailableError(key, [{ node: 'third', reason: 'no permission', permanent: true }]);
        },
        isDone: async (key, mark) => onOtherNode.has(mark) || (isFirstNodeUp && memory.isDone(key, mark)),
      }),
    );
    watch(locks.withLock('a', { once: 'work', rememberFor: '1d' }, () => undefined));
    await runtime.advance(0);
    isFirstNodeUp = false;
    expect([await locks.isDone(['a'], 'work'), await locks.isDone(['a', 'b'], 'work')]).toEqual([true, false]);
  });

  it('for one key does not count for several keys just before it is forgotten', async () => {
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, { markDone: (...args) => pause(runtime, 10).then(() => memory.markDone(...args)) }),
    );
    watch(locks.withLock('a', { once: 'work', rememberFor: '1m' }, () => undefined));
    await runtime.advance(60_015);
    expect([await locks.isDone(['a'], 'work'), await locks.isDone(['a', 'b'], 'work')]).toEqual([true, false]);
  });

  it('for one key is forgotten after `rememberFor`, also by `inspect` and `list`', async () => {
    const { locks, runtime } = manualLocks();
    await locks.withLock('a', { once: 'work #1', rememberFor: '1m' }, () => undefined);
    expect(await locks.inspect('a')).toEqual({ locked: false, lastDone: 'work #1' });
    await runtime.advance(60_000);
    expect([await locks.inspect('a'), await locks.isDone(['a'], 'work #1')]).toEqual([{ locked: false }, false]);
    await locks.acquire('a');
    expect((await locks.list()).locks[0]).not.toHaveProperty('lastDone');
  });

  it('for one key does not come back with a later mark for several keys', async () => {
    const { locks, runtime } = manualLocks();
    const options = { once: 'work', rememberFor: '55s' } as const;
    await locks.withLock('a', options, () => undefined);
    await runtime.advance(56_000);
    await locks.withLock(['a', 'b'], options, () => undefined);
    expect(await locks.withLock('a', options, () => 'ran')).toBe('ran');
  });

  it('for one key keeps its time when the same work is done for several keys', async () => {
    const { locks, runtime } = manualLocks();
    await locks.withLock('a', { once: 'work', rememberFor: '1h' }, () => undefined);
    await locks.withLock(['a', 'b'], { once: 'work', rememberFor: '1m' }, () => undefined);
    await runtime.advance(120_000);
    expect(await locks.isDone('a', 'work')).toBe(true);
  });
});

describe('A call', () => {
  it('with an aborted signal does not re-enter a lock', async () => {
    const { locks } = manualLocks();
    const signal = AbortSignal.abort();
    const inner = () => locks.acquire('k', { reentrant: true, signal });
    await expect(locks.withLock('k', {}, inner)).rejects.toBe(signal.reason);
  });

  it('sends no attempt if it is aborted while it looks for its mark', async () => {
    const { locks, store } = manualLocks();
    const controller = new AbortController();
    const call = locks.acquire('k', { once: 'work', rememberFor: '1d', signal: controller.signal });
    controller.abort();
    await expect(call).rejects.toBe(controller.signal.reason);
    expect(store.calls.acquire).toBe(0);
  });

  it('gets an exclusive lock from a store without shared locks, and an error for a shared one', async () => {
    const { locks } = manualLocks((memory) => withMethods(memory, { shared: undefined }));
    expect((await locks.acquire('a')).held).toBe(true);
    await expect(locks.acquire('b', { mode: 'shared' })).rejects.toThrow(LockOptionsError);
  });

  it('for a shared lock frees its key despite a default `minHold`', async () => {
    const { store, runtime } = manualLocks();
    const locks = new LockManager(store, { defaults: { minHold: '1m' } }, runtime);
    await locks.withLock('k', { mode: 'shared' }, () => undefined);
    await locks.withLock('k', {}, () => undefined);
    await expect(locks.acquire('k')).rejects.toThrow(LockBusyError);
  });
});

describe('A call that stores its start before its work begins', () => {
  /** Storing takes a second. Other instances skip a run whose start is stored. */
  function startRun({ locks, runtime }: ReturnType<typeof manualLocks>) {
    const steps: string[] = [];
    const preparation: Preparation = {
      prepare: () => {
        steps.push('stores');
        return pause(runtime, 1000);
      },
      undo: () => undefined,
      mayRepeat: () => false,
    };
    const { context } = locks;
    const call = watch(runWithLock(context, ['k'], context.defaults, () => void steps.push('works'), preparation));
    return { steps, call };
  }

  it('does its work if a shutdown begins meanwhile', async () => {
    const manual = manualLocks();
    const { steps, call } = startRun(manual);
    await manual.runtime.advance(0);
    void manual.locks.shutdown(10_000);
    await manual.runtime.advance(1000);
    expect([steps, call.outcome]).toEqual([['stores', 'works'], { value: undefined }]);
  });

  it('stores nothing if a shutdown has refused it before the grant', async () => {
    const manual = manualLocks();
    const { steps, call } = startRun(manual);
    void manual.locks.shutdown(10_000);
    await manual.runtime.advance(1000);
    expect([steps, call.outcome]).toMatchObject([[], { error: { code: 'LOCK_SHUTDOWN' } }]);
  });

  it('stores nothing under a lock that is lost already', async () => {
    const manual = manualLocks((memory) => withMethods(memory, { sessionRemainingMs: () => 0 }));
    const { steps, call } = startRun(manual);
    await manual.runtime.advance(1000);
    expect([steps, call.outcome]).toMatchObject([[], { error: { code: 'LOCK_UNAVAILABLE' } }]);
  });
});

describe('A call that waits for several keys', () => {
  /** The call has got `a` after a wait, and reserves it while it waits for `b` again. */
  async function reserving() {
    const manual = manualLocks();
    const { locks, memory, runtime } = manual;
    const controller = new AbortController();
    await memory.acquire('b', 'other', 600_000);
    const call = watch(locks.acquire(['a', 'b'], { wait: '1m', signal: controller.signal }));
    await runtime.advance(0);
    await memory.acquire('a', 'other', 600_000);
    await memory.release('b', 'other');
    await runtime.advance(0);
    await memory.acquire('b', 'other', 600_000);
    await memory.release('a', 'other');
    await runtime.advance(0);
    const isReserved = async (): Promise<boolean> => (await memory.inspect('a')).locked;
    expect(await isReserved()).toBe(true);
    return { ...manual, controller, call, isReserved };
  }

  it('frees a reserved key at once when it gives up', async () => {
    const { runtime, controller, isReserved } = await reserving();
    controller.abort();
    await runtime.advance(0);
    expect(await isReserved()).toBe(false);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('frees a reserved key within two seconds, and takes it again when it gets the other one', async () => {
    const { runtime, memory, call, isReserved } = await reserving();
    await runtime.advance(2000);
    expect(await isReserved()).toBe(false);
    await memory.release('b', 'other');
    await runtime.advance(0);
    expect([call.outcome, await isReserved()]).toMatchObject([{ value: { held: true } }, true]);
  });
});

describe('A writer that gives up while its attempt is under way', () => {
  it('no longer keeps readers away when the refusal arrives', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    await memory.shared.acquire('k', 'first reader', 600_000);
    const controller = new AbortController();
    store.fail('acquire', 'late');
    watch(locks.acquire('k', { wait: '1m', signal: controller.signal }));
    await runtime.advance(0);
    controller.abort();
    store.heal();
    await runtime.advance(0);
    expect(await memory.shared.acquire('k', 'second reader', 1000)).toMatchObject({ acquired: true });
  });
});

describe('A reader that waits behind other readers', () => {
  it('joins them together with the others, and keeps waiting if its attempt fails', async () => {
    const { locks, memory, runtime } = manualLocks((store) => {
      const acquire = store.shared.acquire.bind(store.shared);
      let grants = 0;
      store.shared.acquire = async (key, owner, ttlMs) => {
        const isFree = (await store.inspect(key)).owner !== 'writer';
        if (isFree && ++grants === 3) throw new Error('the connection was lost');
        return acquire(key, owner, ttlMs);
      };
      return store;
    });
    await memory.acquire('k', 'writer', 600_000);
    const readers = [1, 2, 3, 4].map(() => watch(locks.acquire('k', { mode: 'shared', wait: '1m' })));
    await runtime.advance(0);
    await memory.release('k', 'writer');
    await runtime.advance(1000);
    expect(readers).toMatchObject(readers.map(() => ({ outcome: { value: { held: true } } })));
  });
});
