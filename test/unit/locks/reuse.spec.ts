import { describe, expect, it, jest } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import { LockBusyError, LockLostError, LockOptionsError, LockShutdownError } from '../../../lib/common/errors.js';
import { runWithTick } from '../../../lib/jobs/job.js';
import type { LockDefaults } from '../../../lib/locks/lock.options.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { FaultyStore } from '../../../lib/testing/faulty-store.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';
import { FakeTransaction } from '../../integration/nest/fake-transaction.js';
import { provided } from '../../support/locks/provided-transaction.js';
import { DAILY, DAY, T } from '../jobs/record-fixtures.js';

function setUp(defaults: LockDefaults = {}) {
  const runtime = new ManualRuntime();
  const memory = new MemoryStore(runtime);
  const store = new FaultyStore(memory);
  const warn = jest.fn();
  const locks = new LockManager(store, { defaults, log: { warn } }, runtime);
  const refusals: string[] = [];
  for (const name of ['busy', 'unavailable'] as const) locks.on(name, () => void refusals.push(name));
  return { runtime, store, locks, other: new LockManager(memory, {}, runtime), refusals, warn };
}

const missing = (): string | undefined => undefined;
const work = (): string => 'new';

describe('A call with `reuse`', () => {
  it.each([0, '', false, 'cached'])('returns the result %p without the store, also in an outage', async (result) => {
    const { store, locks } = setUp();
    const acquire = jest.spyOn(store, 'acquire').mockRejectedValue(new Error('down'));
    expect(await locks.withLock<unknown>('a', { reuse: () => result }, work)).toBe(result);
    expect(acquire).not.toHaveBeenCalled();
  });

  it.each([null, undefined])('does the work under the lock if it finds %p', async (nothing) => {
    const { locks } = setUp();
    expect(await locks.withLock('a', { reuse: () => nothing }, (lock) => lock.held)).toBe(true);
  });

  it.each([
    ['succeeds', 2],
    ['throws before it saves', 3],
    ['throws after it has saved', 2],
    ['saves an entry that is evicted', 3],
  ])('computes only while the result is missing if the first holder %s', async (first, computations) => {
    const { locks, other, refusals, warn } = setUp();
    const caller = new AsyncLocalStorage<number>();
    let entry: string | undefined;
    let [computed, readsOfOthers] = [0, 0];
    const fill = async (): Promise<string> => {
      const isFirst = ++computed === 1;
      await setImmediate();
      if (!isFirst || first === 'succeeds' || first === 'throws after it has saved') entry = 'report';
      if (isFirst && first.startsWith('throws')) throw new Error('failed');
      return 'report';
    };
    const call = (number: number): Promise<string> => {
      const reuse = async (): Promise<string | undefined> => {
        if (caller.getStore() !== number) readsOfOthers++;
        return entry;
      };
      return caller.run(number, () => (number % 2 ? locks : other).withLock('a', { reuse }, fill));
    };
    const wave = () => Promise.allSettled(Array.from({ length: 200 }, (_, number) => call(number)));
    const outcomes = await wave();
    entry = undefined;
    outcomes.push(...(await wave()));

    const reports = outcomes.filter((outcome) => outcome.status === 'fulfilled' && outcome.value === 'report');
    expect(reports).toHaveLength(first.startsWith('throws') ? 399 : 400);
    expect({ computed, readsOfOthers, refusals }).toEqual({ computed: computations, readsOfOthers: 0, refusals: [] });
    expect(warn).not.toHaveBeenCalled();
    expect(locks.context.waiters.reusingCalls.size).toBe(0);
  });

  it('reads at most five times if the calls of its key want different results', async () => {
    const { locks } = setUp();
    const cache = new Map<number, number>();
    const reads = Array<number>(200).fill(0);
    const build = jest.fn((report: number) => cache.getOrInsert(report, report));
    const calls = reads.map((_, number) => {
      const report = Math.floor(number / 2);
      const reuse = (): number | undefined => (reads[number]!++, cache.get(report));
      return locks.withLock('tenant', { reuse }, () => setImmediate().then(() => build(report)));
    });
    expect(await Promise.all(calls)).toEqual(reads.map((_, number) => Math.floor(number / 2)));
    expect(build).toHaveBeenCalledTimes(100);
    expect(Math.max(...reads)).toBeLessThanOrEqual(5);
  });

  it.each([
    ['before the lock', 1],
    ['while it waits', 2],
    ['under the lock', 3],
  ])('gives an error of `reuse` %s only to its own caller', async (_, failingLook) => {
    const { locks, refusals } = setUp();
    const error = new LockBusyError('another key', undefined, 0);
    let looks = 0;
    const reuse = (): undefined => {
      if (++looks === failingLook) throw error;
    };
    const slowWork = (): Promise<string> => setImmediate('new');
    const calls = [missing, reuse, missing].map((read) => locks.withLock('a', { reuse: read }, slowWork));
    expect(await Promise.all(calls.map((call) => call.catch((reason: unknown) => reason)))).toEqual([
      'new',
      error,
      'new',
    ]);
    expect(refusals).toEqual([]);
    expect(await locks.isLocked('a')).toBe(false);
  });

  it.each<[LockDefaults, object, number]>([
    [{}, {}, 60_000],
    [{ ttl: '5s' }, { ttl: '10s' }, 20_000],
    [{ wait: '3s' }, {}, 3000],
    [{ wait: 0 }, {}, 0],
    [{ wait: '3s' }, { wait: 0 }, 0],
  ])('with the defaults %j and the options %j waits for %i ms', async (defaults, options, waitedMs) => {
    const { runtime, locks, other } = setUp(defaults);
    await other.acquire('a');
    const busy = jest.fn();
    locks.on('busy', busy);
    const refusal = locks.withLock('a', { ...options, reuse: missing }, work).catch((error: unknown) => error);
    await setImmediate();
    await runtime.advance(waitedMs);
    expect(await refusal).toBeInstanceOf(LockBusyError);
    expect(busy.mock.calls).toEqual([[expect.objectContaining({ waitedMs })]]);
  });

  it.each(['busy', 'unavailable'])(
    'returns a result that exists at the end of its wait for a key that is %s',
    async (state) => {
      const { runtime, store, locks, other, refusals } = setUp();
      await other.acquire('a');
      const saved = new Map<string, string>();
      const result = locks.withLock('a', { wait: '1s', reuse: () => saved.get('a') }, work);
      await setImmediate();
      saved.set('a', 'saved');
      if (state === 'unavailable') store.fail('acquire', 'reject');
      await runtime.advance(1000);
      expect([await result, refusals]).toEqual(['saved', []]);
    },
  );

  it.each([undefined, 'saved'])('starts no work if its lock is lost during a look that finds %p', async (found) => {
    const { runtime, locks } = setUp();
    const reuse = jest.fn(() => runtime.advance(2000).then(() => found)).mockResolvedValueOnce(undefined);
    const callback = jest.fn(work);
    const outcome = await locks
      .withLock('a', { ttl: '1s', autoRenew: false, reuse }, callback)
      .catch((error: unknown) => error);
    expect(outcome).toEqual(found ?? expect.any(LockLostError));
    expect(callback).not.toHaveBeenCalled();
  });

  it('waits for the commit of a transaction that saves the result', async () => {
    const { locks } = setUp();
    const tx = new FakeTransaction();
    let committed: string | undefined;
    const save = jest.fn(() => tx.query('UPDATE tokens SET value = 1').then(work));
    const call = (): Promise<string> => locks.withLock('a', { reuse: () => committed }, save);
    const saved = Promise.withResolvers<string>();
    const transaction = provided(tx, async () => {
      saved.resolve(await call());
      committed = await setImmediate('committed');
    });
    await saved.promise;
    expect(await Promise.all([call(), call(), transaction])).toEqual(['committed', 'committed', undefined]);
    expect(save).toHaveBeenCalledTimes(1);
  });

  it('gets its result on each instance inside of a scheduled method', async () => {
    const { locks, other } = setUp();
    let saved: string | undefined;
    const tick = { time: T, nextTime: T + DAY, schedule: DAILY, caller: 'report' };
    const call = (manager: LockManager): Promise<string> =>
      runWithTick(tick, () =>
        manager.withLock('a', { reuse: () => saved }, async () => (saved = await setImmediate('new'))),
      );
    expect(await Promise.all([call(locks), call(other)])).toEqual(['new', 'new']);
  });

  it('stops waiting when its caller gives up', async () => {
    const { locks, other } = setUp();
    await other.acquire('a');
    const caller = new AbortController();
    const call = locks.withLock('a', { reuse: missing, signal: caller.signal }, work);
    await setImmediate();
    caller.abort(new RangeError());
    await expect(call).rejects.toThrow(RangeError);
    expect(locks.context.waiters.reusingCalls.size).toBe(0);
  });

  it('gets a result that exists after a shutdown, but does no work', async () => {
    const { locks } = setUp();
    await locks.shutdown(0);
    expect(await locks.withLock('a', { reuse: () => 'saved' }, work)).toBe('saved');
    await expect(locks.withLock('a', { reuse: missing }, work)).rejects.toThrow(LockShutdownError);
  });

  it('does the work once among re-entered calls, and with several keys', async () => {
    const { locks } = setUp();
    let saved: string | undefined;
    const save = jest.fn(async () => (saved = await setImmediate('new')));
    const call = (): Promise<string> => locks.withLock(['a', 'b'], { reentrant: true, reuse: () => saved }, save);
    expect(await locks.withLock(['a', 'b'], () => Promise.all([call(), call(), call()]))).toEqual([
      'new',
      'new',
      'new',
    ]);
    expect(save).toHaveBeenCalledTimes(1);
  });

  it.each<object>([{ once: 'x', rememberFor: 1 }, { mode: 'shared' }, { slots: 2 }, { reuse: 'cached' }])(
    'is refused with %j',
    async (options) => {
      const call = setUp().locks.withLock('a', { reuse: () => 'saved', ...options }, work);
      await expect(call).rejects.toThrow(LockOptionsError);
    },
  );

  it('is refused without a callback, and as a default', async () => {
    const options: object = { reuse: missing };
    await expect(setUp().locks.acquire('a', options)).rejects.toThrow('use `withLock`');
    await expect(setUp().locks.tryAcquire('a', options)).rejects.toThrow(LockOptionsError);
    expect(() => setUp(options)).toThrow(LockOptionsError);
  });
});
