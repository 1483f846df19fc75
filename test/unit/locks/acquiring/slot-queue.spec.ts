import { describe, expect, it, jest } from '@jest/globals';
import { getEventListeners } from 'node:events';
import { LockBusyError, LockUnavailableError } from '../../../../lib/common/errors.js';
import type { Timers } from '../../../../lib/common/runtime.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const WAITING = { slots: 1, wait: '10s' } as const;

describe('A call for a slot', () => {
  it('waits for its whole time, also if timers fire early', async () => {
    const { memory, runtime } = manualLocks();
    const timers: Timers = { start: (callback, delayMs) => runtime.timers.start(callback, delayMs * 0.9) };
    const locks = new LockManager(memory, {}, { clock: runtime.clock, random: runtime.random, timers });
    await memory.acquire('a', 'other', 60_000);
    const call = watch(locks.acquire('a', WAITING));
    await runtime.advance(9990);
    expect(call.outcome).toBe('pending');
    await runtime.advance(20);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('fails at once if the store throws instead of rejecting', async () => {
    const { memory, runtime } = manualLocks();
    const error = new Error('The client is closed.');
    const acquire = (): never => {
      throw error;
    };
    const locks = new LockManager(withMethods(memory, { acquire }), {}, runtime);
    const call = watch(locks.acquire('a', WAITING));
    await runtime.advance(0);
    expect(call.outcome).toEqual({ error });
  });

  it('fails after one request if the store has a problem that waiting does not solve', async () => {
    const error = new LockUnavailableError('a', [{ node: 'store', reason: 'wrong password', permanent: true }]);
    const { locks, store, runtime } = manualLocks((memory) =>
      withMethods(memory, { acquire: () => Promise.reject(error) }),
    );
    const call = watch(locks.acquire('a', { ...WAITING, slots: 3 }));
    await runtime.advance(0);
    expect(call.outcome).toEqual({ error: expect.any(LockUnavailableError) });
    expect(store.calls.acquire).toBe(1);
  });

  it('takes a last look when its time is over, because a notification can be lost', async () => {
    const { locks, memory, runtime } = manualLocks((store) => withMethods(store, { onRelease: undefined }));
    await memory.acquire('a', 'other', 60_000);
    const call = watch(locks.acquire('a', WAITING));
    await runtime.advance(9999);
    await memory.release('a', 'other');
    await runtime.advance(1);
    expect(call.outcome).toMatchObject({ value: { held: true } });
  });

  it('does not report "busy" while its own request may still bring a slot', async () => {
    const { locks, store, runtime } = manualLocks();
    store.fail('acquire', 'late', 1);
    const calls = [1, 2].map(() => watch(locks.acquire('a', { slots: 2, wait: '1s' })));
    await runtime.advance(2000);
    store.heal();
    await runtime.advance(0);
    expect(calls).toMatchObject(Array(2).fill({ outcome: { value: { held: true } } }));
  });

  it('reports an outage, and not the "busy" that an earlier call has got', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    await memory.acquire('a', 'other', 20_000);
    watch(locks.acquire('a', WAITING));
    await runtime.advance(20_000);
    store.fail('acquire', 'hang');
    const calls = [1, 2].map(() => watch(locks.acquire('a', WAITING)));
    await runtime.advance(60_000);
    expect(calls).toEqual(Array(2).fill({ outcome: { error: expect.any(LockUnavailableError) } }));
  });

  it.each([
    ['keeps it for a call that has come before it was taken', 0, 0],
    ['gives it up, so that a later call overtakes no other instance', 1000, 1],
  ])('that leaves a place in the queue of the store %s', async (_, delayMs, leaves) => {
    const leaveQueue = jest.fn();
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, { acquire: async () => ({ acquired: false, queued: true }), leaveQueue }),
    );
    const controller = new AbortController();
    watch(locks.acquire('a', { ...WAITING, signal: controller.signal }));
    if (delayMs > 0) await runtime.advance(delayMs);
    watch(locks.acquire('a', WAITING));
    await runtime.advance(1000);
    controller.abort();
    await runtime.advance(0);
    expect(leaveQueue).toHaveBeenCalledTimes(leaves);
  });

  it('leaves no listener on its signal', async () => {
    const { signal } = new AbortController();
    await manualLocks().locks.acquire('a', { ...WAITING, signal });
    expect(getEventListeners(signal, 'abort')).toEqual([]);
  });

  it.each(['search', 'wait'])('delays a shutdown until the late grant of its %s is released', async (phase) => {
    const { locks, store, memory, runtime } = manualLocks();
    if (phase === 'wait') await memory.acquire('a', 'other', 60_000);
    else store.fail('acquire', 'late');
    watch(locks.acquire('a', WAITING));
    await runtime.advance(0);
    store.fail('acquire', 'late');
    await memory.release('a', 'other');
    await runtime.advance(0);
    const shutdown = watch(locks.shutdown(10_000));
    await runtime.advance(2000);
    expect(shutdown.outcome).toBe('pending');
    store.heal();
    await runtime.advance(0);
    expect([shutdown.outcome, await memory.inspect('a')]).toEqual([{ value: undefined }, { locked: false }]);
  });

  it('asks again after a split vote, because nobody has got the slot', async () => {
    let attempts = 0;
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, {
        acquire: async (...args) => (++attempts === 1 ? { acquired: false, splitVote: true } : memory.acquire(...args)),
      }),
    );
    const call = watch(locks.acquire('a', { slots: 1 }));
    await runtime.advance(1000);
    expect(call.outcome).toMatchObject({ value: { held: true } });
  });
});

describe('A slot that was requested for a call that has given up', () => {
  /** The answer to the first call arrives after two seconds. Returns the lock of the second call. */
  async function inheritSlot({ locks, store, runtime }: ReturnType<typeof manualLocks>, autoRenew: boolean) {
    const controller = new AbortController();
    store.fail('acquire', 'late', 1);
    watch(locks.acquire('a', { ...WAITING, autoRenew, signal: controller.signal }));
    const second = locks.acquire('a', { ...WAITING, autoRenew, minHold: '5s' });
    await runtime.advance(2000);
    controller.abort();
    store.heal();
    await runtime.advance(0);
    return second;
  }

  it.each([
    [true, 3000],
    [false, 5000],
  ])(
    'gets the `minHold` of the next call, after a new request unless it is renewed (%s)',
    async (autoRenew, remainingMs) => {
      const world = manualLocks();
      const lock = await inheritSlot(world, autoRenew);
      expect(await lock.release()).toBe(true);
      expect(await world.memory.inspect('a')).toMatchObject({ locked: true, remainingMs });
    },
  );

  it('is not renewed or reported as lost after the next call has released it', async () => {
    const world = manualLocks();
    await (await inheritSlot(world, true)).release();
    await world.runtime.advance(60_000);
    expect([world.store.calls.renew, world.warnings]).toEqual([0, []]);
  });

  it('is not given to the next call, if the store has reported its loss', async () => {
    let grants = 0;
    const world = manualLocks((memory) =>
      withMethods(memory, {
        onLoss: (_key, _owner, onLost) => {
          if (++grants === 1) onLost();
          return () => undefined;
        },
      }),
    );
    expect([(await inheritSlot(world, true)).held, grants]).toEqual([true, 2]);
  });
});
