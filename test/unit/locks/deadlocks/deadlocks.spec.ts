import { describe, expect, it, jest } from '@jest/globals';
import { LockBusyError, LockManager, WithLock, type WithLockOptions } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { pause } from '../../../../lib/common/promises.js';
import { readTransaction } from '../../../../lib/fencing/observed-transactions.js';
import { beginWithoutCallback } from '../../../../lib/fencing/transactions/beginning.js';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { runQueueJob } from '../../../../lib/nest/queues/queue-job-unit.js';
import { runAsInvoked } from '../../../../lib/nest/invocation.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { provided } from '../../../support/locks/provided-transaction.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const WAIT = { wait: '10m' } as const;
const idle = (): void => undefined;

function start(wrap?: Parameters<typeof manualLocks>[0]) {
  const world = manualLocks(wrap);
  const sleep = (ms: number): Promise<void> => pause(world.runtime, ms);
  const instance = (): LockManager => new LockManager(world.store, {}, world.runtime);
  /** Takes `outer`, and a moment later awaits `inner`. */
  const nest = (locks: LockManager, outer: string, inner: string | string[], options: WithLockOptions = {}) =>
    locks.withLock(outer, WAIT, async () => {
      await sleep(10);
      await locks.withLock(inner, { ...WAIT, ...options }, idle);
    });
  /** Calls a locked method that gets `tx` as its argument. */
  function inTransaction(tx: FakeTransaction, key: string, locks = world.locks): Promise<void> {
    class Stock {
      @WithLock(() => key, WAIT)
      async book(_tx: unknown): Promise<void> {}
    }
    return withLocks(new Stock(), locks).book(tx);
  }
  /** Says how each call has ended after this time. */
  async function outcomesAfter(ms: number, calls: readonly Promise<unknown>[]): Promise<string[]> {
    const watched = calls.map(watch);
    await world.runtime.advance(ms);
    return watched.map(({ outcome }) => {
      if (outcome === 'pending') return outcome;
      if ('value' in outcome) return 'done';
      return (outcome.error as LockBusyError).deadlock ? 'deadlock' : (outcome.error as Error).name;
    });
  }
  return { ...world, sleep, instance, nest, inTransaction, outcomesAfter };
}

describe('Calls that wait for each other', () => {
  it('lose their youngest one after a second within one instance, also without shared logs', async () => {
    const { locks, nest, sleep, outcomesAfter } = start((memory) => withMethods(memory, { readLogs: undefined }));
    const calls = [nest(locks, 'a', 'b'), sleep(5).then(() => nest(locks, 'b', 'a'))];
    expect(await outcomesAfter(990, calls)).toEqual(['pending', 'pending']);
    expect(await outcomesAfter(100, calls)).toEqual(['done', 'deadlock']);
  });

  it.each([2, 3, 50])('lose exactly one within 3.5 s between %i instances', async (count) => {
    const { instance, nest, outcomesAfter } = start();
    const calls = Array.from({ length: count }, (_, index) => nest(instance(), `k${index}`, `k${(index + 1) % count}`));
    const outcomes = await outcomesAfter(3500, calls);
    expect(outcomes.filter((outcome) => outcome !== 'done')).toEqual(['deadlock']);
  });

  it('lose one of each of 100 cycles at once', async () => {
    const { locks, instance, nest, outcomesAfter } = start();
    const other = instance();
    const pairs = Array.from({ length: 100 }, (_, n) => [nest(locks, `a${n}`, `b${n}`), nest(other, `b${n}`, `a${n}`)]);
    const outcomes = await outcomesAfter(3500, pairs.flat());
    expect(Object.groupBy(outcomes, (outcome) => outcome)).toMatchObject({
      done: { length: 100 },
      deadlock: { length: 100 },
    });
  });

  it.each<[string, string | string[], WithLockOptions]>([
    ['`once`', 'a', { once: 'work', rememberFor: '1h' }],
    ['a list of keys', ['0', 'a', 'z'], {}],
    ["`mode: 'shared'`", 'a', { mode: 'shared' }],
    ['a signal', 'a', { signal: new AbortController().signal }],
  ])('are found if one asks with %s', async (_, keys, options) => {
    const { locks, instance, nest, sleep, outcomesAfter } = start();
    const calls = [nest(locks, 'a', 'b'), sleep(5).then(() => nest(instance(), 'b', keys, options))];
    expect(await outcomesAfter(4000, calls)).toEqual(['done', 'deadlock']);
  });

  it.each<[string, (call: Promise<unknown>, never: Promise<unknown>) => Promise<unknown>]>([
    ['`Promise.all`', (call) => Promise.all([call, Promise.resolve()])],
    ['a timeout', (call, never) => Promise.race([call, never])],
  ])('are found behind %s', async (_, combine) => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const work = async () => void (await combine(locks.withLock('a', WAIT, idle), sleep(600_000)));
    const calls = [nest(locks, 'a', 'b'), sleep(5).then(() => locks.withLock('b', work))];
    expect(await outcomesAfter(2000, calls)).toEqual(['done', 'deadlock']);
  });

  it('are found if a holder awaits its call only later', async () => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const work = async (): Promise<void> => {
      const call = locks.withLock('a', WAIT, idle);
      await sleep(5000);
      await call;
    };
    const calls = [nest(locks, 'a', 'b'), sleep(5).then(() => locks.withLock('b', work))];
    expect(await outcomesAfter(4900, calls)).toEqual(['pending', 'pending']);
    expect(await outcomesAfter(1000, calls)).toEqual(['done', 'deadlock']);
  });

  it('are found if they are the first step of a transaction', async () => {
    const { locks, nest, outcomesAfter } = start();
    const tx = new FakeTransaction();
    const book = (key: string) => locks.withLock(key, WAIT, () => tx.query('INSERT INTO t VALUES (1)'));
    const calls = [nest(locks, 'b', 'a'), provided(tx, () => Promise.all([book('a'), book('b')]))];
    expect((await outcomesAfter(1500, calls)).sort()).toEqual(['deadlock', 'done']);
  });

  it('are found if transactions keep thousands of keys, of which long ones are in the cycle', async () => {
    const { instance, inTransaction, sleep, outcomesAfter, store } = start();
    const [a, b] = [`${'ä'.repeat(200)}a`, `${'ä'.repeat(200)}b`];
    const run = async (first: string, second: string): Promise<void> => {
      const [tx, locks] = [new FakeTransaction(), instance()];
      await Promise.all(Array.from({ length: 1000 }, (_, n) => inTransaction(tx, first + n, locks)));
      await inTransaction(tx, first, locks);
      await sleep(10);
      await inTransaction(tx, second, locks).finally(() => tx.rollBack());
    };
    using entries = jest.spyOn(store, 'appendToLog');
    expect((await outcomesAfter(4000, [run(a, b), run(b, a)])).sort()).toEqual(['deadlock', 'done']);
    expect(entries.mock.calls.length).toBeLessThan(20);
    expect(Math.max(...entries.mock.calls.map(([, entry]) => entry.length))).toBeLessThanOrEqual(500);
  });

  it('are found if a transaction awaits its call inside of a later one', async () => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const tx = new FakeTransaction();
    const transaction = provided(tx, async () => {
      await locks.withLock('b', () => tx.query('UPDATE stock SET count = 0'));
      await sleep(20);
      await provided(new FakeTransaction(), () => locks.withLock('a', WAIT, idle));
    });
    expect(await outcomesAfter(1100, [nest(locks, 'a', 'b'), transaction])).toEqual(['done', 'deadlock']);
  });

  it('lose only one if its failure also ends another cycle', async () => {
    const { locks, nest, sleep, outcomesAfter, warnings } = start();
    const callForA = () => locks.withLock('a', WAIT, idle);
    const work = async () => void (await Promise.all([callForA(), callForA()]));
    const calls = [nest(locks, 'a', 'b'), sleep(5).then(() => locks.withLock('b', work))];
    expect([await outcomesAfter(2000, calls), warnings.length]).toEqual([['done', 'deadlock'], 1]);
  });

  it('are found after another wait has ended', async () => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const calls = [
      nest(locks, 'a', 'b'),
      sleep(5).then(() => nest(locks, 'b', 'a')),
      nest(locks, 'c', 'a', { wait: '500ms' }),
    ];
    expect(await outcomesAfter(2000, calls)).toEqual(['done', 'deadlock', 'LockBusyError']);
  });

  it('are not searched any more when they have ended', async () => {
    const { locks, nest, outcomesAfter, runtime } = start();
    expect(await outcomesAfter(60_000, [nest(locks, 'a', 'b'), nest(locks, 'b', 'a')])).toContain('deadlock');
    expect(runtime.pendingTimers).toBe(0);
  });

  it('are found between instances if an earlier call wants the same key', async () => {
    const { locks, instance, nest, sleep, outcomesAfter } = start();
    const calls = [nest(locks, 'c', 'b'), nest(locks, 'a', 'b'), sleep(5).then(() => nest(instance(), 'b', 'a'))];
    expect(await outcomesAfter(4000, calls)).toEqual(['done', 'done', 'deadlock']);
  });

  it('lose a call that can be repeated before a queue job, and that before a listener', async () => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const inListener = (outer: string, inner: string) => new HandlerUnit().run(() => nest(locks, outer, inner));
    const inJob = (outer: string, inner: string) => runQueueJob(() => nest(locks, outer, inner));
    const calls = [
      nest(locks, 'a', 'b'),
      sleep(1).then(() => inJob('b', 'a')),
      inJob('c', 'd'),
      sleep(1).then(() => inListener('d', 'c')),
    ];
    expect(await outcomesAfter(2000, calls)).toEqual(['deadlock', 'done', 'deadlock', 'done']);
  });

  it('name their keys and holders in the error, the log and an event', async () => {
    const { locks, instance, nest, sleep, runtime, warnings } = start();
    const events: unknown[] = [];
    locks.on('deadlock', ({ key, cycle }) => events.push([key, cycle.map((link) => link.key)]));
    void Promise.all([nest(instance(), 'a', 'b'), nest(instance(), 'b', 'c')]);
    const failed = sleep(5).then(() => nest(locks, 'c', 'a').catch((error: unknown) => error));
    await runtime.advance(4000);
    const error = (await failed) as LockBusyError;
    const holder = expect.objectContaining({ pid: process.pid });
    expect(error).toBeInstanceOf(LockBusyError);
    expect(error).toMatchObject({ key: 'a', holder, deadlock: ['a', 'b', 'c'].map((key) => ({ key, holder })) });
    expect(error.fullMessage).toMatch(/^Deadlock: .*"a", held by .*pid.*"b".*"c", held by the work around.*same order/);
    expect(warnings).toEqual([error.fullMessage]);
    expect([events, error.message.includes('"a"')]).toEqual([[['a', ['a', 'b', 'c']]], false]);
  });
});

describe('No call fails for a deadlock', () => {
  type World = ReturnType<typeof start>;
  /** Each has the key `b` for 8 s, and meanwhile calls for `a`. */
  it.each<[string, (world: World, callForA: () => Promise<unknown>) => Promise<unknown>]>([
    ['has only started its call', ({ locks, sleep }, call) => locks.withLock('b', () => (void call(), sleep(8000)))],
    [
      'awaits only an inner holder, which has only started the call',
      ({ locks, sleep }, call) => locks.withLock('b', () => locks.withLock('c', () => (void call(), sleep(8000)))),
    ],
    [
      'has only started a call that another holder awaits',
      ({ locks, sleep }, call) => {
        let loading: Promise<unknown> | undefined;
        const starter = locks.withLock('b', () => ((loading = call()), sleep(8000)));
        return Promise.all([starter, sleep(1).then(() => locks.withLock('c', () => loading))]);
      },
    ],
    [
      'has only started a call that the holder around it awaits',
      ({ locks, sleep }, call) =>
        locks.withLock('c', async () => {
          let pending: Promise<unknown> | undefined;
          const inner = locks.withLock('b', () => ((pending = call()), sleep(8000)));
          await sleep(1);
          await Promise.all([inner, pending]);
        }),
    ],
    [
      'is a transaction for which a listener from `emitter.on()` waits',
      async ({ inTransaction, sleep }) => {
        const tx = new FakeTransaction();
        await inTransaction(tx, 'b');
        const listening = runAsInvoked('emit', undefined, () => inTransaction(tx, 'a'));
        await sleep(8000);
        await tx.commit();
        await listening;
      },
    ],
    [
      'has a handle from `acquire`, which other code releases',
      async ({ locks, sleep }, call) => {
        const lock = await locks.acquire('b');
        void sleep(8000).then(() => lock.release());
        await locks.withLock('c', call);
      },
    ],
    [
      'is a transaction without a callback, which has only started its call',
      async ({ locks, sleep }, call) => {
        const tx = new FakeTransaction();
        await beginWithoutCallback(async () => tx, readTransaction);
        await locks.withLock('b', () => tx.query('UPDATE stock SET count = 0'));
        const started = call();
        await sleep(8000);
        await tx.commit();
        await started;
      },
    ],
    [
      'is a transaction whose listener below `emit` waits',
      async ({ inTransaction, sleep }) => {
        const tx = new FakeTransaction();
        await inTransaction(tx, 'b');
        const listening = new HandlerUnit([{ tx }]).run(() => inTransaction(tx, 'a'));
        await sleep(8000);
        await tx.commit();
        await listening;
      },
    ],
  ])('if a holder %s', async (_, holdB) => {
    const world = start();
    const { locks, nest, sleep, outcomesAfter } = world;
    const calls = [nest(locks, 'a', 'b'), holdB(world, () => sleep(20).then(() => locks.withLock('a', WAIT, idle)))];
    const events = jest.fn();
    locks.on('deadlock', events);
    expect([await outcomesAfter(9000, calls), events.mock.calls]).toEqual([['done', 'done'], []]);
  });

  it.each<WithLockOptions>([{ mode: 'shared' }, { slots: 1 }])('if a holder has %j', async (options) => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const calls = [
      nest(locks, 'a', 'b', { ...(options.slots && options), wait: '5s' }),
      locks.withLock('b', options, () => sleep(10).then(() => locks.withLock('a', WAIT, idle))),
    ];
    expect(await outcomesAfter(6000, calls)).toEqual(['LockBusyError', 'done']);
  });

  it('if a transaction waits for a holder, which waits for a third one', async () => {
    const { locks, instance, inTransaction, nest, sleep, outcomesAfter } = start();
    const tx = new FakeTransaction();
    const book = async (): Promise<void> => {
      for (const key of ['c', 'a']) await inTransaction(tx, key);
    };
    const calls = [locks.withLock('b', () => sleep(8000)), nest(instance(), 'a', 'b'), sleep(5).then(book)];
    expect(await outcomesAfter(9000, calls)).toEqual(['done', 'done', 'done']);
  });

  it('if the `wait` of another one is nearly over', async () => {
    const { locks, nest, sleep, outcomesAfter } = start();
    const calls = [nest(locks, 'a', 'b', { wait: '1200ms' }), sleep(5).then(() => nest(locks, 'b', 'a'))];
    expect(await outcomesAfter(2000, calls)).toEqual(['LockBusyError', 'done']);
  });

  it('if the other wait has ended, and its own has begun, while the logs were read', async () => {
    const { locks, memory, runtime, nest, sleep, outcomesAfter } = start((store) =>
      withMethods(store, { readLogs: (names) => store.readLogs(names).then((logs) => sleep(1500).then(() => logs)) }),
    );
    const other = new LockManager(memory, {}, runtime);
    const work = async (): Promise<void> => {
      await sleep(10);
      await other.withLock('b', { wait: '4200ms' }, idle).catch(idle);
      await sleep(6000);
    };
    const waitsLate = async (): Promise<void> => {
      await sleep(4300);
      await locks.withLock('a', WAIT, idle);
    };
    const calls = [
      other.withLock('a', work),
      sleep(5).then(() => locks.withLock('b', waitsLate)),
      nest(locks, 'c', 'a'),
    ];
    expect(await outcomesAfter(12_000, calls)).toEqual(['done', 'done', 'done']);
  });

  it('if the entry of another instance is left over from a wait that has ended', async () => {
    const { locks, instance, nest, sleep, outcomesAfter } = start();
    const other = instance();
    const work = async (): Promise<void> => {
      await sleep(10);
      await other.withLock('b', { wait: '2s' }, idle).catch(idle);
      await sleep(8000);
    };
    const waitsTwice = async (): Promise<void> => {
      await locks.withLock('a', { wait: '1900ms' }, idle).catch(idle);
      await sleep(200);
      await locks.withLock('a', WAIT, idle);
    };
    const calls = [
      other.withLock('a', work),
      sleep(5).then(() => locks.withLock('b', waitsTwice)),
      nest(locks, 'c', 'a'),
    ];
    expect(await outcomesAfter(12_000, calls)).toEqual(['done', 'done', 'done']);
  });

  it('if it asks for the key of its own caller, which has only started it', async () => {
    const { locks, sleep, outcomesAfter } = start();
    const inner = Promise.withResolvers<void>();
    const outer = locks.withLock('a', async () => {
      inner.resolve(locks.withLock('a', WAIT, idle));
      await sleep(8000);
    });
    expect(await outcomesAfter(9000, [outer, inner.promise])).toEqual(['done', 'done']);
  });

  it.each<[string, (call: () => Promise<void>) => Promise<void>]>([
    ['directly', (call) => call()],
    ['through `emitAsync`', (call) => new HandlerUnit([], { isDetached: false }).run(call)],
  ])('if a transaction has only started its call, %s', async (_, startCall) => {
    const { locks, inTransaction, nest, sleep, outcomesAfter } = start();
    const [tx, started] = [new FakeTransaction(), Promise.withResolvers<void>()];
    const transaction = provided(tx, async () => {
      await inTransaction(tx, 'b');
      started.resolve(startCall(() => inTransaction(tx, 'a')));
      await sleep(8000);
    });
    const calls = [nest(locks, 'a', 'b'), transaction, started.promise];
    expect(await outcomesAfter(9000, calls)).toEqual(['done', 'done', 'done']);
  });
});

describe('A call that waits for a key of the work that awaits it', () => {
  it('fails after a second, also if that work has begun to await it only later', async () => {
    const { locks, sleep, outcomesAfter } = start();
    const call = locks.withLock('a', async () => {
      const inner = locks.withLock('a', WAIT, idle);
      await sleep(10);
      await inner;
    });
    expect(await outcomesAfter(990, [call])).toEqual(['pending']);
    expect(await outcomesAfter(100, [call])).toEqual(['LockReentryError']);
  });

  it('fails after a second if that is a transaction, which its listener has not got', async () => {
    const { locks, inTransaction, outcomesAfter, warnings } = start();
    const tx = new FakeTransaction();
    const transaction = provided(tx, async () => {
      await inTransaction(tx, 'a');
      await new HandlerUnit([], { isDetached: false }).run(() => locks.withLock('a', idle));
    });
    expect(await outcomesAfter(1100, [transaction])).toEqual(['deadlock']);
    expect(warnings).toEqual([expect.stringContaining('pass that transaction to this call')]);
  });
});
