import { describe, expect, it, jest } from '@jest/globals';
import { errorObservers } from '../../../../lib/common/error-observers.js';
import { LockDoneError, LockLostError } from '../../../../lib/common/errors.js';
import { toSpellings } from '../../../../lib/locks/key-spellings.js';
import { withSettings } from '../../../../lib/locks/lock.options.js';
import { Keeper } from '../../../../lib/locks/keeping/keeper.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { AcquireResult, LockStore, QueueEntry } from '../../../../lib/stores/lock-store.js';
import type { MarkedGrant } from '../../../../lib/stores/support/marked-grant.js';
import { manualLocks, steal, watch, withMethods } from '../../../support/locks/manual-locks.js';

const ONCE = { once: 'import', rememberFor: '1d' } as const;
const ran = (): string => 'ran';

/** Returns a manager whose store reads marks with the attempt, and writes them with the release. */
function start(changes: Partial<LockStore> = {}) {
  const { memory, runtime } = manualLocks();
  const outage = { isActive: false };
  const grantOf = (key: string, owner: string): MarkedGrant => ({
    hasNoMarks: true,
    async releaseWith(marks, release) {
      if (outage.isActive) throw new Error('no answer');
      // As in the real stores, the marks and the release are one step.
      const written = marks.map(({ name, rememberForMs }) => memory.markDone(key, owner, name, rememberForMs));
      return (await Promise.all([...written, release()])).every(Boolean);
    },
  });
  async function acquire(
    key: string,
    owner: string,
    ttlMs: number,
    entry?: QueueEntry,
    names: readonly string[] = [],
  ): Promise<AcquireResult> {
    const marks: string[] = [];
    for (const name of names) if (await memory.isDone(key, name)) marks.push(name);
    if (marks.length > 0) return { acquired: false, marks };
    const result = await memory.acquire(key, owner, ttlMs, entry);
    return result.acquired ? { ...result, marks: grantOf(key, owner) } : result;
  }
  const store = withMethods(memory, { combinesMarks: true, acquire, ...changes });
  const locks = new LockManager(store, { log: { warn: () => undefined } }, runtime);
  const sleep = (ms: number) => new Promise<void>((end) => runtime.timers.start(end, ms));
  return { locks, memory, outage, runtime, sleep };
}

describe('An attempt that reads the marks of its work', () => {
  it('starts no search, neither for new work nor for a repeat, and builds one error for the repeat', async () => {
    const { locks } = start();
    const search = jest.spyOn(locks.context.completedWork, 'isDone');
    const observe = jest.fn();
    errorObservers.add(observe);
    const results = [await locks.withLock('a', ONCE, ran), await locks.withLock('a', ONCE, ran)];
    errorObservers.delete(observe);
    expect(results).toEqual(['ran', undefined]);
    expect(search).not.toHaveBeenCalled();
    expect(observe.mock.calls).toEqual([[expect.any(LockDoneError)]]);
  });

  it('lets a repeat with two spellings take no key, which new work may want at that moment', async () => {
    const { locks } = start();
    const spellings = toSpellings('a%2Db-7', 'a-b-7');
    const call = (once: string) => locks.withLock('a%2Db-7', withSettings({ ...ONCE, once }, { spellings }), ran);
    await call('first');
    expect(await Promise.all([call('first'), call('second')])).toEqual([undefined, 'ran']);
  });

  it('still finds the marks of a former spelling', async () => {
    const { locks } = start();
    await locks.withLock('old', ONCE, ran);
    const former = { keys: ['old'], once: ONCE.once } as const;
    expect(await locks.withLock('a', withSettings(ONCE, { former }), ran)).toBeUndefined();
  });
});

describe('A release that writes the marks of its work', () => {
  it('renews the key until the store has them', async () => {
    const { locks, outage, runtime, sleep } = start();
    outage.isActive = true;
    const call = watch(locks.withLock('a', { ...ONCE, ttl: '30s' }, () => sleep(9000).then(ran)));
    await runtime.advance(35_000);
    expect([call.outcome, await locks.isLocked('a')]).toEqual(['pending', true]);
    outage.isActive = false;
    await runtime.advance(2000);
    expect([call.outcome, await locks.isDone('a', ONCE.once)]).toEqual([{ value: 'ran' }, true]);
  });

  it.each([true, false])('also ends a lock that a unit has kept (it succeeds: %s)', async (succeeds) => {
    const { locks } = start();
    const separateMarks = jest.spyOn(locks.context.completedWork, 'add');
    const keptBy = new Keeper();
    await locks.withLock('a', withSettings(ONCE, { keptBy }), ran);
    expect([await locks.isLocked('a'), await locks.isDone('a', ONCE.once)]).toEqual([true, false]);
    await keptBy.end(succeeds);
    expect([await locks.isLocked('a'), await locks.isDone('a', ONCE.once)]).toEqual([false, succeeds]);
    expect(separateMarks).not.toHaveBeenCalled();
  });

  it('writes those of each lock that one unit has kept', async () => {
    const { locks } = start();
    const keptBy = new Keeper();
    for (const key of ['a', 'b']) await locks.withLock(key, withSettings(ONCE, { keptBy }), ran);
    await keptBy.end(true);
    expect([await locks.isDone('a', 'import'), await locks.isDone('b', 'import')]).toEqual([true, true]);
  });

  it('keeps the key for its `minHold` if the store never confirms them', async () => {
    const { locks, outage, runtime } = start();
    outage.isActive = true;
    const call = watch(locks.withLock('a', { ...ONCE, ttl: '3s', minHold: '1m' }, ran));
    await runtime.advance(30_000);
    expect([call.outcome, await locks.isLocked('a')]).toEqual([{ value: 'ran' }, true]);
  });

  it('reports a loss if a lease without renewals ends before the store has them', async () => {
    const { locks, outage, runtime, sleep } = start();
    outage.isActive = true;
    const call = watch(locks.withLock('a', { ...ONCE, ttl: '30s', autoRenew: false }, () => sleep(9000)));
    await runtime.advance(35_000);
    expect(call.outcome).toEqual({ error: expect.objectContaining({ name: 'LockLostError', reason: 'expired' }) });
  });

  it('reports a loss that the store notices before it has them', async () => {
    const listeners = new Set<() => void>();
    const { locks, outage, runtime } = start({
      onLoss(_key, _owner, onLost) {
        listeners.add(onLost);
        return () => void listeners.delete(onLost);
      },
    });
    outage.isActive = true;
    const call = watch(locks.withLock('a', ONCE, ran));
    await runtime.advance(1000);
    for (const onLost of listeners) onLost();
    await runtime.advance(2000);
    expect(call.outcome).toMatchObject({ error: { name: 'LockLostError', reason: 'disconnected' } });
  });

  it('reports a loss if the store never answers', async () => {
    const { locks, runtime } = start({ release: () => new Promise(() => undefined) });
    const call = watch(locks.withLock('a', ONCE, ran));
    await runtime.advance(300_000);
    expect(call.outcome).toMatchObject({ error: { name: 'LockLostError', reason: 'expired' } });
  });

  it.each(['a', 'b'])('reports that the key %s was taken', async (key) => {
    const { locks, memory } = start();
    await expect(locks.withLock(['a', 'b'], ONCE, () => steal(memory, key))).rejects.toThrow(LockLostError);
  });

  it('frees keys that the call has collected one after the other', async () => {
    const { locks, memory, runtime } = start();
    await memory.acquire('b', 'another instance', 1000);
    const call = watch(locks.withLock(['a', 'b'], { ...ONCE, wait: '1m' }, ran));
    await runtime.advance(5000);
    expect(call.outcome).toEqual({ value: 'ran' });
    expect([await locks.isLocked('a'), await locks.isLocked('b')]).toEqual([false, false]);
  });

  it('frees keys that the call has got with different attempts', async () => {
    const { locks, memory, runtime } = start();
    await memory.acquire('b', 'another instance', 1000);
    const call = watch(
      locks.withLock(['a', 'b'], { ...ONCE, wait: '1m' }, async () => {
        const [a, b] = await Promise.all([memory.inspect('a'), memory.inspect('b')]);
        return a.owner !== b.owner;
      }),
    );
    // Each key is taken when the other one becomes free, so the call reserves `a` while it waits for `b`.
    await runtime.advance(500);
    await memory.acquire('a', 'another instance', 1500);
    await runtime.advance(1000);
    await memory.acquire('b', 'another instance', 1000);
    await runtime.advance(3000);
    expect(call.outcome).toEqual({ value: true });
    expect([await locks.isLocked('a'), await locks.isLocked('b')]).toEqual([false, false]);
  });

  it('leaves the key to a re-entered call that still runs', async () => {
    const { locks } = start();
    const inner = await locks.withLock('a', ONCE, () => locks.acquire('a', { reentrant: true }));
    expect([await locks.isDone('a', ONCE.once), await locks.isLocked('a')]).toEqual([true, true]);
    await inner!.release();
    expect(await locks.isLocked('a')).toBe(false);
  });
});

describe.each([
  ['with the attempt and the release', () => start()],
  ['with requests of their own', () => manualLocks()],
])('Marks %s', (_name, setUp) => {
  it.each([
    ['a', 'ab'],
    ['ab', 'a'],
  ])('of the keys %s and then %s each last as long as their own `rememberFor`', async (...sets) => {
    for (const longer of sets) {
      const { locks, runtime } = setUp();
      const run = (keys: string) =>
        locks.withLock(keys.split(''), { ...ONCE, rememberFor: keys === longer ? '1d' : '1m' }, ran);
      for (const keys of sets) expect([await run(keys), await run(keys)]).toEqual(['ran', undefined]);
      await runtime.advance(120_000);
      expect(await run(longer)).toBeUndefined();
    }
  });

  it('of several keys include the plain mark, which earlier releases read', async () => {
    const { locks, memory } = setUp();
    await locks.withLock(['a', 'b'], ONCE, ran);
    expect(await memory.isDone('a', ONCE.once)).toBe(true);
  });

  it('count under the former spelling of a key', async () => {
    const { locks, memory } = setUp();
    const key = 'order:0F8FAD5B-D9CB-469F-A165-70867728950E';
    await memory.acquire(key, 'earlier release', 1000);
    await memory.markDone(key, 'earlier release', ONCE.once, 60_000);
    expect(await locks.withLock(key, ONCE, ran)).toBeUndefined();
  });
});
