import { describe, expect, it } from '@jest/globals';
import { manualLocks, watch } from '../../support/locks/manual-locks.js';

describe('An answer that comes too late', () => {
  it('frees the key that a reader has got after it gave up', async () => {
    let answer!: () => void;
    const answered = new Promise<void>((resolve) => (answer = resolve));
    const { locks, memory, runtime } = manualLocks((store) => {
      const acquire = store.shared.acquire.bind(store.shared);
      let attempts = 0;
      store.shared.acquire = async (...args) => {
        const isLate = ++attempts === 3;
        const result = await acquire(...args);
        if (isLate) await answered;
        return result;
      };
      return store;
    });
    const controller = new AbortController();
    const options = { mode: 'shared', wait: '1m' } as const;
    const readers = [locks.acquire('a', options), locks.acquire('a', options)];
    const last = watch(locks.acquire('a', { ...options, signal: controller.signal }));
    await runtime.advance(0);
    controller.abort();
    await runtime.advance(0);
    expect(last.outcome).toEqual({ error: controller.signal.reason });

    answer();
    for (const reader of await Promise.all(readers)) await reader.release();
    await runtime.advance(0);
    expect(await memory.inspect('a')).toMatchObject({ locked: false });
  });

  it('frees the keys that a waiting call would have kept', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    await memory.acquire('b', 'other', 600_000);
    store.fail('acquire', 'hang');
    const call = watch(locks.acquire(['a', 'b'], { ttl: '10s', wait: '1s' }));
    await runtime.advance(11_000);
    expect(call.outcome).toMatchObject({ error: { name: 'LockUnavailableError' } });

    store.heal();
    await runtime.advance(0);
    expect(await memory.inspect('a')).toMatchObject({ locked: false });
  });

  it('leaves a ticket valid whose exchange has outlasted the ttl', async () => {
    const { locks, store, runtime } = manualLocks();
    const ticket = await (await locks.acquire('a')).transfer({ within: '10m' });
    store.fail('transfer', 'hang', 1);
    const call = watch(locks.resume(ticket, { ttl: '10s' }));
    await runtime.advance(11_000);
    expect(call.outcome).toMatchObject({ error: { name: 'LockUnavailableError' } });

    store.heal();
    await runtime.advance(0);
    expect((await locks.resume(ticket)).held).toBe(true);
  });

  it('frees the key of a ticket that has expired during its exchange', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    const ticket = await (await locks.acquire('a')).transfer({ within: '5s' });
    store.fail('transfer', 'late', 1);
    const call = watch(locks.resume(ticket, { ttl: '100s' }));
    await runtime.advance(99_500);
    expect(call.outcome).toMatchObject({ error: { name: 'LockUnavailableError' } });
    expect(await memory.inspect('a')).toMatchObject({ locked: true });

    // A real store refuses a transfer with a negative ttl.
    store.heal();
    store.fail('transfer', 'reject');
    await runtime.advance(0);
    expect(await memory.inspect('a')).toMatchObject({ locked: false });
  });

  it('frees each key with its own owner, if several attempts have acquired them', async () => {
    const { locks, store, memory, runtime } = manualLocks();
    const states = () => Promise.all([memory.inspect('a'), memory.inspect('b')]);
    await memory.acquire('b', 'other', 600_000);
    const call = watch(locks.acquire(['a', 'b'], { ttl: '100s', wait: '10s' }));
    await runtime.advance(0);
    await memory.acquire('a', 'other', 600_000);
    await memory.release('b', 'other');
    await runtime.advance(0);
    // The call gets `a`, and keeps it while it waits for `b`.
    await memory.acquire('b', 'other', 600_000);
    await memory.release('a', 'other');
    await runtime.advance(0);
    store.fail('renew', 'late');
    await memory.release('b', 'other');
    await runtime.advance(99_500);
    expect(call.outcome).toMatchObject({ error: { name: 'LockUnavailableError' } });
    const [first, second] = await states();
    expect([first.locked, second.locked, first.owner === second.owner]).toEqual([true, true, false]);

    store.heal();
    await runtime.advance(0);
    expect(await states()).toMatchObject([{ locked: false }, { locked: false }]);
  });
});
