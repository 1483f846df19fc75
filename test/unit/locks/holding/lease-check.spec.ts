import { describe, expect, it } from '@jest/globals';
import { LockShutdownError } from '../../../../lib/common/errors.js';
import { pause } from '../../../../lib/common/promises.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import type { WithLockOptions } from '../../../../lib/locks/lock.options.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import type { MemoryStore } from '../../../../lib/stores/memory.store.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const TTL_MS = 30_000;
/** Two thirds of the ttl, less the allowance for clock drift. */
const FRESH_MS = 19_690;

function setUp(wrap?: (memory: MemoryStore) => LockStore) {
  const world = manualLocks(wrap);
  const { locks, runtime } = world;
  const events: string[] = [];
  for (const name of ['granted', 'waiting', 'renewed', 'lost', 'overrun', 'released', 'busy', 'unavailable'] as const)
    locks.on(name, ({ key }) => key.startsWith('b') && events.push(name));
  /** The time that was left of each lock when its work began. */
  const leases: number[] = [];
  const work = (lock: Lock) => void leases.push(lock.remaining);

  /** One answer grants the keys `a` and `b`. The work under `a` begins first, and computes. */
  function callBehindBlock(blockMs: number, options: WithLockOptions = {}, block = () => runtime.pause(blockMs)) {
    void locks.withLock('a', { ...options, ttl: '1h', maxHold: '1h' }, block).catch(() => undefined);
    return watch(locks.withLock('b', options, work));
  }
  return { ...world, events, leases, work, callBehindBlock };
}

describe('Work whose lease is fresh', () => {
  it('begins without a renewal', async () => {
    const { runtime, store, leases, callBehindBlock } = setUp();
    callBehindBlock(TTL_MS / 3 - 1);
    await runtime.advance(0);
    expect([leases, store.calls.renew]).toEqual([[19_699], 0]);
  });
});

describe('Work whose lease is stale', () => {
  it.each<[string, WithLockOptions]>([
    ['a plain lock', {}],
    ['`wait`', { wait: '1m' }],
    ['`once`', { once: 'work', rememberFor: '1d' }],
    ['`slots`', { slots: 2 }],
    ['a reader', { mode: 'shared' }],
  ])('begins after a renewal, also if 100 calls with %s compute one after the other', async (_, options) => {
    const { locks, runtime, warnings, leases, work } = setUp();
    const compute = (lock: Lock) => {
      work(lock);
      runtime.pause(TTL_MS / 3);
    };
    const calls = Array.from({ length: 100 }, (_each, index) => locks.withLock(`key ${index}`, options, compute));
    await Promise.all(calls);
    expect([leases.length, warnings]).toEqual([100, []]);
    expect(Math.min(...leases)).toBeGreaterThan(FRESH_MS);
  });

  it('keeps its lock after it has begun, while the next calls compute one after the other', async () => {
    const { locks, runtime, warnings } = setUp();
    const computeAndSave = () => {
      runtime.pause(TTL_MS / 3);
      return pause(runtime, 10);
    };
    const calls = watch(Promise.all([...'abcdefgh'].map((key) => locks.withLock(key, computeAndSave))));
    await runtime.advance(0);
    await runtime.advance(10);
    expect([calls.outcome, warnings]).toEqual([{ value: Array(8).fill(undefined) }, []]);
  });

  it('lets the overdue renewal of running work reach the store before it computes', async () => {
    // Like a real client, this store sends nothing while the code that has made the request still runs.
    const { locks, runtime } = setUp((memory) =>
      withMethods(memory, { renew: (...args) => Promise.resolve().then(() => memory.renew(...args)) }),
    );
    const running = await locks.acquire('running');
    void locks.withLock('a', { ttl: '1h' }, () => runtime.pause(20_000));
    watch(locks.withLock('b', { ttl: '1m' }, () => runtime.pause(15_000)));
    await runtime.advance(0);
    expect([running.held, await locks.isLocked('running')]).toEqual([true, true]);
  });

  it('renews running work before it computes, also if that has become due during its own renewal', async () => {
    const { locks, runtime } = setUp((memory) =>
      withMethods(memory, {
        renew: async (key, ...args) => {
          const isHeld = await memory.renew(key, ...args);
          if (key === 'b' && runtime.clock.monotonic() === 20_000) runtime.pause(10_000);
          return isHeld;
        },
      }),
    );
    const running = await locks.acquire('running', { ttl: '75s' });
    void locks.withLock('a', { ttl: '1h' }, () => runtime.pause(20_000));
    watch(locks.withLock('b', { ttl: '1m' }, () => runtime.pause(46_000)));
    await runtime.advance(0);
    expect([running.held, await locks.isLocked('running')]).toEqual([true, true]);
  });

  it('has the events of an ordinary call', async () => {
    const { runtime, events, leases, callBehindBlock } = setUp();
    callBehindBlock(25_000);
    await runtime.advance(0);
    expect([leases, events]).toEqual([[29_698], ['granted', 'released']]);
  });

  it('is judged by the wall clock too', async () => {
    const { runtime, leases, callBehindBlock } = setUp();
    callBehindBlock(0, {}, () => runtime.skewWall(25_000));
    await runtime.advance(0);
    expect(leases).toEqual([29_698]);
  });

  it('is also judged by a session of the store that is shorter than the ttl', async () => {
    let sessionEndsAt = 6000;
    const { runtime, leases, callBehindBlock } = setUp((memory) =>
      withMethods(memory, {
        sessionRemainingMs: () => sessionEndsAt - runtime.clock.monotonic(),
        renew: (...args) => {
          sessionEndsAt = runtime.clock.monotonic() + 6000;
          return memory.renew(...args);
        },
      }),
    );
    callBehindBlock(2000);
    await runtime.advance(0);
    expect(leases).toEqual([6000]);
  });

  it('begins without a renewal with `autoRenew: false`', async () => {
    const { runtime, store, leases, callBehindBlock } = setUp();
    callBehindBlock(25_000, { autoRenew: false });
    await runtime.advance(0);
    expect([leases, store.calls.renew]).toEqual([[4698], 0]);
  });

  it('keeps the end that `maxHold` has set', async () => {
    const { runtime, leases, callBehindBlock } = setUp();
    callBehindBlock(15_000, { maxHold: '20s' });
    await runtime.advance(0);
    expect(leases).toEqual([5000]);
  });

  it('does not wait for a renewal if `maxHold` ends the lock first', async () => {
    const { locks, runtime, leases, callBehindBlock } = setUp();
    callBehindBlock(12_000, { maxHold: '30s' });
    void locks.withLock('c', { ttl: '1h' }, () => runtime.pause(12_000));
    await runtime.advance(0);
    expect(leases).toEqual([17_698]);
  });

  it('begins at once if the renewal fails', async () => {
    const { runtime, store, leases, callBehindBlock } = setUp();
    store.fail('renew', 'reject');
    callBehindBlock(15_000);
    await runtime.advance(0);
    expect(leases).toEqual([14_698]);
  });

  it('begins after a second if the store is silent', async () => {
    const { runtime, store, leases, callBehindBlock } = setUp();
    store.fail('renew', 'hang');
    callBehindBlock(15_000);
    await runtime.advance(0);
    await runtime.advance(1000);
    await runtime.advance(0);
    expect([leases, store.calls.renew]).toEqual([[13_698], 1]);
  });

  it.each([
    [2, 29_698],
    [Infinity, 17_698],
  ])('begins after three renewals if other code blocks the process during %d of them', async (blocks, leaseMs) => {
    let renewals = 0;
    const { runtime, leases, callBehindBlock } = setUp((memory) =>
      withMethods(memory, {
        renew: async (...args) => {
          const isHeld = await memory.renew(...args);
          if (++renewals <= blocks) runtime.pause(12_000);
          return isHeld;
        },
      }),
    );
    callBehindBlock(15_000);
    await runtime.advance(0);
    // The watchdog may have sent the next one already.
    expect([leases, renewals]).toEqual([[leaseMs], blocks === 2 ? 3 : 4]);
  });

  it.each(['its signal', 'a shutdown'])('does not begin if %s stops it during the renewal', async (cause) => {
    const { locks, runtime, store, memory, leases, callBehindBlock } = setUp();
    const controller = new AbortController();
    store.fail('renew', 'late');
    const call = callBehindBlock(15_000, { signal: controller.signal, minHold: '1m' });
    await runtime.advance(0);
    if (cause === 'its signal') controller.abort('enough');
    else void locks.shutdown();
    store.heal();
    await runtime.advance(0);
    expect(call.outcome).toEqual({ error: cause === 'its signal' ? 'enough' : expect.any(LockShutdownError) });
    expect([leases, (await memory.inspect('b')).locked]).toEqual([[], false]);
  });

  it('begins without a renewal in a re-entered call', async () => {
    const { locks, runtime, store, leases, work } = setUp();
    await locks.withLock('b', () => {
      runtime.pause(15_000);
      return locks.withLock('b', { reentrant: true }, work);
    });
    expect([leases, store.calls.renew]).toEqual([[14_698], 0]);
  });
});

describe('Work whose lock has ended before it began', () => {
  it.each<[string, WithLockOptions, number]>([
    ['a plain lock', {}, 29_698],
    ['`wait`', { wait: '1s' }, 29_698],
    ['`minHold`', { minHold: '1h' }, 29_698],
    ['`autoRenew: false`', { autoRenew: false }, 29_698],
    ['`maxHold`', { maxHold: '20s' }, 20_000],
    ['`slots`', { slots: 2 }, 29_698],
    ['a reader', { mode: 'shared' }, 29_698],
  ])('gets a new lock for %s, and nothing reports the first', async (_, options, leaseMs) => {
    const { runtime, events, warnings, leases, callBehindBlock } = setUp();
    const call = callBehindBlock(29_800, options);
    await runtime.advance(0);
    expect([call.outcome, leases]).toEqual([{ value: undefined }, [leaseMs]]);
    expect([events, warnings]).toEqual([['granted', 'released'], []]);
  });

  it('gets a new lock if the session of the store has ended', async () => {
    let sessionEndsAt = 5000;
    const { runtime, store, leases, callBehindBlock } = setUp((memory) =>
      withMethods(memory, {
        sessionRemainingMs: () => sessionEndsAt - runtime.clock.monotonic(),
        release: (...args) => {
          if (args[0] === 'b') sessionEndsAt = runtime.clock.monotonic() + 5000;
          return memory.release(...args);
        },
      }),
    );
    callBehindBlock(6000);
    await runtime.advance(0);
    expect([leases, store.calls.acquire]).toEqual([[5000], 3]);
  });

  it('waits only for the rest of its `wait` if another instance has taken the key', async () => {
    const { runtime, memory, events, callBehindBlock } = setUp();
    const call = callBehindBlock(0, { wait: '1m' }, () => {
      runtime.pause(40_000);
      void memory.acquire('b', 'another instance', 3_600_000);
    });
    await runtime.advance(0);
    await runtime.advance(19_999);
    expect(call.outcome).toBe('pending');
    await runtime.advance(1);
    expect([call.outcome, events]).toMatchObject([{ error: { code: 'LOCK_BUSY' } }, ['waiting', 'busy']]);
  });

  it('does not repeat what another instance has completed meanwhile', async () => {
    const { runtime, memory, leases, callBehindBlock } = setUp();
    const call = callBehindBlock(0, { once: 'work', rememberFor: '1d' }, () => {
      runtime.pause(40_000);
      void memory.acquire('b', 'another instance', TTL_MS);
      void memory.markDone('b', 'another instance', 'work', 3_600_000);
      void memory.release('b', 'another instance');
    });
    await runtime.advance(0);
    expect([call.outcome, leases]).toEqual([{ value: undefined }, []]);
  });

  /** Each lock is lost as soon as it is granted. */
  const losingLocks = (memory: MemoryStore) => withMethods(memory, { sessionRemainingMs: () => 0 });

  it('is refused after the second grant without `wait`', async () => {
    const { locks, store, events, leases, work } = setUp(losingLocks);
    await expect(locks.withLock('b', work)).rejects.toThrow('the lock was lost before the work could begin');
    expect([leases, store.calls.acquire, events]).toEqual([[], 2, ['unavailable']]);
  });

  it('pauses between further grants until its `wait` ends', async () => {
    const { locks, runtime, store, work } = setUp(losingLocks);
    const call = watch(locks.withLock('b', { wait: '2s' }, work));
    await runtime.advance(1999);
    expect(call.outcome).toBe('pending');
    await runtime.advance(2);
    expect(call.outcome).toMatchObject({ error: { code: 'LOCK_UNAVAILABLE' } });
    expect(store.calls.acquire).toBeLessThan(30);
  });

  it('names `maxHold` if each grant takes longer', async () => {
    const { locks, runtime, work } = setUp((memory) =>
      withMethods(memory, { acquire: (...args) => pause(runtime, 50).then(() => memory.acquire(...args)) }),
    );
    const call = watch(locks.withLock('b', { maxHold: '20ms' }, work));
    await runtime.advance(100);
    expect(call.outcome).toMatchObject({ error: { fullMessage: expect.stringContaining('`maxHold`') } });
  });

  it('is not requested again if it was transferred, and its ticket stays valid', async () => {
    let sessionMs = Infinity;
    const { locks, store } = setUp((memory) => withMethods(memory, { sessionRemainingMs: () => sessionMs }));
    const ticket = await (await locks.acquire('b')).transfer({ within: '1m' });
    sessionMs = 0;
    await expect(locks.resume(ticket)).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    sessionMs = Infinity;
    expect([(await locks.resume(ticket)).held, store.calls.acquire]).toEqual([true, 1]);
  });
});

it('A re-entered callback does not run on the stack of its caller', async () => {
  const { locks } = setUp();
  const descend = (depth: number): Promise<number> =>
    locks.withLock('b', { reentrant: true }, () => (depth === 2000 ? depth : descend(depth + 1)));
  expect(await descend(0)).toBe(2000);
});

it.each([15_000, 40_000])('Leaders begin with a fresh lease behind one that computes for %d ms', async (blockMs) => {
  const { locks, runtime, leases, work } = setUp();
  const onLeadershipAcquired = (lock: Lock) => {
    work(lock);
    if (leases.length === 1) runtime.pause(blockMs);
  };
  await Promise.all([
    locks.elect('a', { ttl: '1h' }, { onLeadershipAcquired }),
    locks.elect('b', { onLeadershipAcquired }),
  ]);
  await runtime.advance(0);
  expect(leases.slice(1)).toEqual([29_698]);
});
