import { describe, expect, it, jest } from '@jest/globals';
import { LockBusyError } from '../../../../lib/common/errors.js';
import { pause } from '../../../../lib/common/promises.js';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import type { TurnTakingStore } from '../../../../lib/stores/support/turn-taking.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const LONG_MS = 600_000;

describe('A waiting call', () => {
  it.each<[string, () => unknown]>([
    ['throws', () => JSON.parse('no answer')],
    ['returns no promise', () => undefined],
  ])('fails, and lets the next one continue, if a custom store %s', async (_, fail) => {
    const { memory, runtime } = manualLocks();
    let attempts = 0;
    const acquire: LockStore['acquire'] = (...args) => (++attempts === 2 ? (fail() as never) : memory.acquire(...args));
    const locks = new LockManager(withMethods(memory, { acquire }), {}, runtime);
    await memory.acquire('a', 'other', 5000);
    const [first, second] = [1, 2].map(() => watch(locks.acquire('a', { wait: '1m' })));
    await runtime.advance(6000);
    expect(first!.outcome).toHaveProperty('error');
    expect(second!.outcome).toMatchObject({ value: { held: true } });
  });

  it('ends in time behind a call with a longer wait for its second key', async () => {
    const { locks, memory, runtime } = manualLocks();
    await memory.acquire('b', 'other', LONG_MS);
    watch(locks.acquire('b', { wait: '5m' }));
    const call = watch(locks.acquire(['a', 'b'], { wait: '2s' }));
    await runtime.advance(2000);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('ends in time if the store has answered before, although the latest attempt hangs', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    await memory.acquire('a', 'other', LONG_MS);
    watch(locks.acquire('a', { wait: '1m' }));
    const call = watch(locks.acquire('a', { wait: '2s' }));
    await runtime.advance(0);
    store.fail('acquire', 'hang');
    await runtime.advance(2000);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('makes a last attempt if a refusal arrives after the end of its wait', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    await memory.acquire('a', 'other', 1500);
    store.fail('acquire', 'late', 1);
    const call = watch(locks.acquire('a', { wait: '1s' }));
    await runtime.advance(2000);
    store.heal();
    await runtime.advance(10);
    expect(call.outcome).toMatchObject({ value: { held: true } });
  });

  it('reports "busy" instead of a past outage once the call before it has got the key', async () => {
    const { locks, store, runtime } = manualLocks();
    store.fail('acquire', 'reject', 1);
    watch(locks.acquire('a', { wait: '1m' }));
    watch(locks.acquire('a', { wait: '1m' }));
    const call = watch(locks.acquire('a', { wait: '200ms' }));
    await runtime.advance(200);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('is stopped by a signal that other calls have used before', async () => {
    const { locks, memory, runtime } = manualLocks();
    const controller = new AbortController();
    const options = { wait: '1m', signal: controller.signal } as const;
    await memory.acquire('busy', 'other', LONG_MS);
    await locks.acquire('before', options);
    const call = watch(locks.acquire('busy', options));
    await locks.acquire('meanwhile', options);
    controller.abort();
    await runtime.advance(0);
    expect(call.outcome).toEqual({ error: controller.signal.reason });
  });
});

describe('Calls whose wait has ended before the first answer of the store', () => {
  /** Two calls wait behind two others, which give up while the only request hangs. */
  async function outlastEarlierCalls({ locks, store, runtime }: ReturnType<typeof manualLocks>) {
    const controller = new AbortController();
    store.fail('acquire', 'hang', 1);
    for (let count = 0; count < 2; count++) watch(locks.acquire('a', { wait: '1m', signal: controller.signal }));
    const calls = [1, 2].map(() => watch(locks.acquire('a', { wait: '100ms' })));
    await runtime.advance(200);
    controller.abort();
    return calls;
  }

  it('get a free key if the calls before them give up', async () => {
    const world = manualLocks();
    const calls = await outlastEarlierCalls(world);
    await world.runtime.advance(0);
    expect(calls.map(({ outcome }) => outcome)).toMatchObject([
      { value: { held: true } },
      { error: { code: 'LOCK_BUSY' } },
    ]);
  });

  it('report an outage after one more request, instead of "busy"', async () => {
    const world = manualLocks();
    const calls = await outlastEarlierCalls(world);
    world.store.fail('acquire', 'reject');
    await world.runtime.advance(0);
    expect(calls).toMatchObject(Array(2).fill({ outcome: { error: { code: 'LOCK_UNAVAILABLE' } } }));
    expect(world.store.calls.acquire).toBe(2);
  });
});

describe('A call for two keys that has given one back while it waited for the other', () => {
  /** That call now has b, and lacks a again. Meanwhile, a call with this wait has begun to wait for a. */
  async function lackFirstKey(wait: number) {
    const { locks, memory, runtime } = manualLocks();
    await memory.acquire('b', 'other', LONG_MS);
    const both = watch(locks.acquire(['a', 'b'], { wait: '5m' }));
    await runtime.advance(0);
    await memory.acquire('a', 'other', LONG_MS);
    const later = watch(locks.acquire('a', { wait }));
    await runtime.advance(0);
    await memory.release('b', 'other');
    await runtime.advance(0);
    return { memory, runtime, both, later };
  }

  it('gets it ahead of a later call', async () => {
    const { memory, runtime, both, later } = await lackFirstKey(60);
    await memory.release('a', 'other');
    await runtime.advance(0);
    expect([both.outcome, later.outcome]).toMatchObject([{ value: { held: true } }, 'pending']);
  });

  it('does not keep a later call waiting beyond its time', async () => {
    const { runtime, later } = await lackFirstKey(1);
    await runtime.advance(1000);
    expect(later.outcome).toEqual({ error: expect.any(LockBusyError) });
  });
});

describe('Readers that wait', () => {
  it('need two round trips together, and each gets one lock', async () => {
    const { locks, memory, runtime } = manualLocks((store) => {
      const acquire = store.shared.acquire.bind(store.shared);
      store.shared.acquire = (...args) => pause(runtime, 100).then(() => acquire(...args));
      return store;
    });
    const readers = Array.from({ length: 5 }, () => watch(locks.acquire('a', { mode: 'shared', wait: '1m' })));
    await runtime.advance(200);
    expect(readers).toMatchObject(Array(5).fill({ outcome: { value: { held: true } } }));
    await runtime.advance(1000);
    expect(await memory.inspect('a')).toMatchObject({ readers: 5 });
  });
});

describe('Calls that give up one after the other, faster than the store answers', () => {
  /** Resolves while the answers to their attempts are outstanding. */
  async function giveUp({ locks, store, runtime }: ReturnType<typeof manualLocks>, count: number) {
    store.fail('acquire', 'late');
    const controllers = Array.from({ length: count }, () => new AbortController());
    const calls = controllers.map(({ signal }) => watch(locks.acquire('a', { wait: '1m', signal })));
    for (const controller of controllers) {
      controller.abort('gone');
      await runtime.advance(0);
    }
    return calls;
  }

  it('end at once, and send two attempts together', async () => {
    const world = manualLocks();
    expect(await giveUp(world, 50)).toEqual(Array(50).fill({ outcome: { error: 'gone' } }));
    expect(world.store.calls.acquire).toBe(2);
  });

  it('send no more attempts if each has ended before the next one begins', async () => {
    const world = manualLocks();
    for (let call = 0; call < 50; call++) await giveUp(world, 1);
    expect(world.store.calls.acquire).toBe(2);
  });

  it.each([2, 3])('leave a free key to the next call, and do not count as waiting (%d calls)', async (count) => {
    const world = manualLocks();
    for (let round = 0; round < 2; round++) {
      await giveUp(world, count);
      const call = watch(world.locks.withLock('a', { wait: '1m', maxWaiting: 1 }, () => 'done'));
      world.store.heal();
      await world.runtime.advance(0);
      expect(call.outcome).toEqual({ value: 'done' });
    }
  });

  it('release a key that only the second attempt has got', async () => {
    const world = manualLocks();
    await world.memory.acquire('a', 'other', 100);
    await giveUp(world, 1);
    await world.runtime.advance(200);
    await giveUp(world, 1);
    expect(await world.memory.inspect('a')).toMatchObject({ locked: true });
    world.store.heal();
    await world.runtime.advance(0);
    expect(await world.memory.inspect('a')).toMatchObject({ locked: false });
  });

  it('do not hold up the next call if the last one gives up between its attempts', async () => {
    const { locks, memory, runtime, store } = manualLocks();
    await memory.acquire('a', 'other', 1000);
    store.fail('acquire', 'hang', 1);
    for (let calls = 0; calls < 2; calls++) {
      const controller = new AbortController();
      watch(locks.acquire('a', { wait: '1m', signal: controller.signal }));
      await runtime.advance(0);
      controller.abort();
    }
    const call = watch(locks.acquire('a', { wait: '1m' }));
    await runtime.advance(2000);
    expect(call.outcome).toMatchObject({ value: { held: true } });
  });

  it('let a later call report the outage, instead of "busy"', async () => {
    const world = manualLocks();
    await giveUp(world, 2);
    const call = watch(world.locks.acquire('a', { wait: '100ms' }));
    await world.runtime.advance(30_000);
    expect(call.outcome).toMatchObject({ error: { code: 'LOCK_UNAVAILABLE' } });
  });
});

describe('A call whose lock has expired before it could take it', () => {
  /** Resolves while the release of that lock is unanswered. Another call waits behind this one. */
  async function getExpiredLock({ locks, runtime, store }: ReturnType<typeof manualLocks>) {
    const { acquirer } = locks.context;
    const attempt = acquirer.attempt.bind(acquirer);
    jest
      .spyOn(acquirer, 'attempt')
      .mockImplementationOnce((...args) => attempt(...args).finally(() => runtime.pause(40_000)));
    store.fail('release', 'late', 1);
    const controller = new AbortController();
    const call = watch(locks.acquire('a', { wait: '5m', signal: controller.signal }));
    const next = watch(locks.withLock('a', { wait: '5m' }, () => 'done'));
    await runtime.advance(0);
    return { call, controller, next };
  }

  it('asks again, and stays ahead of later calls', async () => {
    const world = manualLocks();
    const { call, next } = await getExpiredLock(world);
    world.store.heal();
    await world.runtime.advance(0);
    expect([call.outcome, next.outcome]).toMatchObject([{ value: { held: true } }, 'pending']);
  });

  it.each([false, true])('leaves the key free if it gives up (an earlier attempt hangs: %s)', async (hangs) => {
    // With a queue in the store, a call makes its attempt also if it is not the next one.
    const world = manualLocks((memory) =>
      withMethods(memory, { onRelease: () => () => undefined, leaveQueue: () => undefined }),
    );
    const { locks, runtime, store } = world;
    if (hangs) {
      const earlier = new AbortController();
      store.fail('acquire', 'hang', 1);
      watch(locks.acquire('a', { wait: '5m', ttl: '1h', signal: earlier.signal }));
      earlier.abort();
    }
    const { call, controller, next } = await getExpiredLock(world);
    controller.abort('gone');
    await runtime.advance(0);
    store.heal('release');
    await runtime.advance(1000);
    expect([call.outcome, next.outcome]).toEqual([{ error: 'gone' }, { value: 'done' }]);
    expect(await locks.isLocked('a')).toBe(false);
  });
});

describe('A release in a store that lets processes take turns', () => {
  /** Returns whether the attempt of the waiting call goes with the release. Other processes don't hear of that one. */
  async function passesOn(keys: string[], options: LockOptions, isUnanswered = false): Promise<boolean> {
    const { memory, runtime } = manualLocks();
    const release = jest.fn<TurnTakingStore['release']>((key, owner) => memory.release(key, owner));
    let attempts = 0;
    const acquire: LockStore['acquire'] = async (...args) => {
      // A turn begins only if another call waits at the time of the grant.
      if (++attempts === 1) await pause(runtime, 1);
      else if (isUnanswered) await pause(runtime, LONG_MS);
      return memory.acquire(...args);
    };
    const store = withMethods(memory, { takesTurns: true, combinesMarks: true, acquire, release });
    const locks = new LockManager(store, {}, runtime);
    const first = locks.acquire('a', { wait: '1m' });
    watch(locks.acquire(keys, { ...options, wait: '1m' }));
    await runtime.advance(1);
    locks.context.waiters.wakeAll();
    await runtime.advance(0);
    release.mockClear();
    await (await first).release();
    return release.mock.calls[0]![3]?.acquireNext !== undefined;
  }

  it('passes the key to a call that waits only for it', async () => {
    expect(await passesOn(['a'], {})).toBe(true);
  });

  it.each<[string, ...Parameters<typeof passesOn>]>([
    ['has an unanswered attempt', ['a'], {}, true],
    ['needs a further key', ['a', 'b'], {}, false],
    ['may find its work done', ['a'], { once: 'import', rememberFor: '1d' }, false],
  ])('frees it for all processes if the next call %s', async (_, ...call) => {
    expect(await passesOn(...call)).toBe(false);
  });
});
