import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { AsyncLocalStorage } from 'node:async_hooks';
import {
  LockBusyError,
  LockError,
  LockLostError,
  WithLock,
  type WithLockDecoratorOptions,
  type WithLockOptions,
} from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { pause } from '../../../../lib/common/promises.js';
import { readTransaction } from '../../../../lib/fencing/observed-transactions.js';
import { beginWithoutCallback } from '../../../../lib/fencing/transactions/beginning.js';
import { Keeper, type Use } from '../../../../lib/locks/keeping/keeper.js';
import { refuseBeforeSenders } from '../../../../lib/locks/keeping/listener-loan.js';
import { currentUnits, runInUnit } from '../../../../lib/locks/units/unit.js';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';
import { provided } from '../../../support/locks/provided-transaction.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

Logger.overrideLogger(false);

type Work = () => Promise<unknown>;

const ONCE: WithLockOptions = { once: 'pay', rememberFor: '1d' };
const [READ, WRITE] = ['SELECT 1', 'INSERT INTO t VALUES (1)'];
const idle: Work = async () => undefined;
const emit = (event: object, listener: Work) => new HandlerUnit([event]).run(listener);

function start() {
  const world = manualLocks();
  const context = new AsyncLocalStorage<FakeTransaction>();
  onTestFinished(() => context.disable());
  world.locks.context.keepers.searchWith(() => [context.getStore() ?? []].flat().map((tx) => readTransaction(tx)!));
  function pass(tx: unknown, work: Work = idle, options: WithLockDecoratorOptions = {}): Promise<unknown> {
    class Wallets {
      @WithLock('wallet', options)
      async add(_tx: unknown): Promise<unknown> {
        return work();
      }
    }
    return withLocks(new Wallets(), world.locks).add(tx);
  }
  const guarded = <T>(tx: FakeTransaction, work: () => T): T =>
    runInUnit({ isOpen: true, keeper: readTransaction(tx) }, work);
  const sleep = (ms: number) => pause(world.runtime, ms);
  return { ...world, context, pass, guarded, sleep, tx: new FakeTransaction() };
}

describe('A callback in a transaction that a provider has begun', () => {
  it.each([
    [WRITE, true, false],
    [READ, false, true],
  ])('that sends %s keeps its key: %s, and is done after a rollback: %s', async (sql, isKept, isDone) => {
    const { locks, tx } = start();
    const transaction = provided(tx, async () => {
      await locks.withLock('wallet', ONCE, () => tx.query(sql));
      throw new RangeError(String(await locks.isLocked('wallet')));
    });
    await expect(transaction).rejects.toThrow(String(isKept));
    expect([await locks.isLocked('wallet'), await locks.isDone('wallet', 'pay')]).toEqual([false, isDone]);
  });

  it('does not keep its key for a write of its caller', async () => {
    const { locks, tx } = start();
    await provided(tx, async () => {
      const begun = Promise.withResolvers<void>();
      const written = begun.promise.then(() => tx.query(WRITE));
      await locks.withLock('wallet', () => Promise.try(begun.resolve).then(() => written));
      expect(await locks.isLocked('wallet')).toBe(false);
    });
  });

  it.each(['a request', 'a listener'])(
    'in %s is done after a rollback, if only its caller has written',
    async (place) => {
      const { locks, runtime, sleep, tx } = start();
      const writeDuringEmail = async (): Promise<never> => {
        const email = locks.withLock('email', ONCE, () => sleep(100));
        await sleep(50);
        await tx.query(WRITE);
        await email;
        throw new RangeError();
      };
      const work = () => provided(tx, writeDuringEmail);
      const transaction = place === 'a request' ? work() : emit({}, work);
      await Promise.all([expect(transaction).rejects.toThrow(RangeError), runtime.advance(100)]);
      expect(await locks.isDone('email', 'pay')).toBe(true);
    },
  );

  it.each<[Use, boolean]>([
    ['written', true],
    ['unknown', true],
    ['unused', false],
  ])('whose changes are sent only at the commit, and are %s, keeps its key: %s', async (changes, isKept) => {
    const { locks, tx } = start();
    const transaction = (await readTransaction(tx)!.watch!())!;
    transaction.delaysChanges({ read: () => changes, watch: () => () => changes });
    await provided(tx, async () => {
      await locks.withLock('wallet', idle);
      expect(await locks.isLocked('wallet')).toBe(isKept);
    });
  });

  it('follows the one of two transactions in which it has written', async () => {
    const { locks, pass, tx } = start();
    const inner = new FakeTransaction();
    const transaction = provided(tx, async () => {
      await provided(inner, () => pass(inner, () => tx.query(WRITE), ONCE));
      throw new RangeError();
    });
    await expect(transaction).rejects.toThrow(RangeError);
    expect(await locks.isDone('wallet', 'pay')).toBe(false);
  });

  it('keeps its key without a write if that transaction is also guarded', async () => {
    const { guarded, locks, tx } = start();
    await provided(tx, async () => {
      await guarded(tx, () => locks.withLock('wallet', idle));
      expect(await locks.isLocked('wallet')).toBe(true);
    });
  });

  it('does not get the key of an outer transaction, whose writes it could not read', async () => {
    const { locks, tx } = start();
    await provided(tx, async () => {
      await locks.withLock('wallet', () => tx.query(WRITE));
      await expect(provided(new FakeTransaction(), () => locks.withLock('wallet', idle))).rejects.toThrow(
        LockBusyError,
      );
    });
  });
});

describe('A transaction without a callback', () => {
  const begin = (tx: FakeTransaction) => beginWithoutCallback(idle, () => readTransaction(tx), tx);

  it('does not reach the transactions that begin in the same moment', async () => {
    const run = async (): Promise<number> => {
      await begin(new FakeTransaction());
      return currentUnits().filter(({ keeper }) => keeper).length;
    };
    expect(await runInUnit({ isOpen: false }, () => Promise.all([run(), run(), run()]))).toEqual([1, 1, 1]);
  });

  it('does not hide the transaction around it after its end', async () => {
    const { locks, tx } = start();
    const add = () => locks.withLock('wallet', () => tx.query(WRITE).then(() => 'ran'));
    const second = provided(tx, async () => {
      await add();
      const inner = new FakeTransaction();
      await begin(inner);
      await inner.commit();
      return add();
    });
    expect(await second).toBe('ran');
  });

  it('leaves no unit behind if its object begins the next one', async () => {
    const tx = new FakeTransaction();
    const count = await runInUnit({ isOpen: false }, async () => {
      for (let round = 0; round < 10; round++) await begin(tx);
      return currentUnits().filter(({ keeper }) => keeper).length;
    });
    expect(count).toBe(1);
  });
});

describe('A call without the transaction that keeps its key', () => {
  it.each([
    ['a callback', 'ran'],
    ['a method that has got it', 'busy'],
  ])('in a guarded transaction, after %s: %s', async (first, expected) => {
    const { guarded, locks, pass, tx } = start();
    const outcome = await guarded(tx, async () => {
      await pass(first === 'a callback' ? undefined : tx);
      return locks.withLock('wallet', () => 'ran').catch(() => 'busy');
    });
    expect(outcome).toBe(expected);
  });

  it('is not skipped for work that the transaction can still undo', async () => {
    const { guarded, locks, pass, runtime, tx } = start();
    const started = await guarded(tx, async () => {
      await pass(tx, idle, ONCE);
      return watch(locks.withLock('wallet', { ...ONCE, wait: '1m' }, () => 'ran'));
    });
    await runtime.advance(100);
    await tx.rollBack();
    await runtime.advance(100);
    expect(started.outcome).toEqual({ value: 'ran' });
  });
});

describe('The key that a transaction keeps', () => {
  it('is lent to a method that gets that transaction, also inside of another one', async () => {
    const { pass, tx } = start();
    await pass(tx);
    expect(await provided(new FakeTransaction(), () => pass(tx, async () => 'ran'))).toBe('ran');
  });

  it('makes no leader', async () => {
    const { context, locks, pass, runtime, tx } = start();
    const onLeadershipAcquired = jest.fn<() => void>();
    await pass(tx);
    await context.run(tx, () => locks.elect('wallet', { onLeadershipAcquired }));
    await runtime.advance(1000);
    expect(onLeadershipAcquired).not.toHaveBeenCalled();
  });

  it('does not make a used ticket valid again', async () => {
    const { context, locks, pass, tx } = start();
    const ticket = await (await locks.acquire('wallet')).transfer({ within: '1m' });
    await (await locks.resume(ticket)).release();
    await pass(tx);
    await expect(context.run(tx, () => locks.resume(ticket))).rejects.toThrow(LockError);
  });
});

describe('A call that has borrowed the key of its own transaction', () => {
  it.each(['a request', 'a listener'])('can begin another one in %s, without waiting for itself', async (place) => {
    const { pass, runtime, tx } = start();
    const work = async (): Promise<unknown> => {
      await pass(tx);
      return pass(tx, () => provided(new FakeTransaction(), async () => 'saved'));
    };
    const call = watch(place === 'a request' ? work() : emit({ ofSender: new FakeTransaction() }, work));
    await runtime.advance(0);
    expect(call.outcome).toEqual({ value: 'saved' });
  });
});

describe('A listener of `emit`', () => {
  it.each([
    ['the event', 'before'],
    ['the async context', 'before'],
    ['nothing', 'after'],
  ])("gets the key of its sender's transaction, which %s has, %s its end", async (place, moment) => {
    const { context, guarded, locks, pass, runtime, tx } = start();
    const send = async () => {
      await pass(undefined);
      return watch(emit(place === 'the event' ? { db: tx } : {}, () => locks.withLock('wallet', idle)));
    };
    const listener = await guarded(tx, () => (place === 'the async context' ? context.run(tx, send) : send()));
    await runtime.advance(5000);
    expect(listener.outcome === 'pending' ? 'after' : 'before').toBe(moment);
    await tx.commit();
    await runtime.advance(100);
    expect(listener.outcome).toEqual({ value: undefined });
  });

  it.each([
    [undefined, false],
    [READ, true],
  ])("that sends %s in its sender's transaction leaves its key and marker to that: %s", async (sql, isKept) => {
    const { context, locks, tx } = start();
    await context.run(tx, () =>
      emit({}, () => locks.withLock('wallet', ONCE, () => (sql ? tx.query(sql) : undefined))),
    );
    expect(await locks.isLocked('wallet')).toBe(isKept);
    await tx.rollBack();
    expect(await locks.isDone('wallet', 'pay')).toBe(!isKept);
  });

  it.each([
    ['its event', true],
    ['only its sender', false],
  ])('leaves its key to a transaction that shows no statements, and that %s has: %s', async (place, isKept) => {
    const { locks } = start();
    const transaction = new Keeper();
    const keeper = { isOpen: () => true, watch: () => transaction };
    const passed = place === 'its event' ? [keeper] : [];
    const listener = Object.assign(new HandlerUnit(), { findPassedKeepers: () => passed });
    await runInUnit({ isOpen: true, keeper }, () => listener.run(() => locks.withLock('wallet', idle)));
    expect(await locks.isLocked('wallet')).toBe(isKept);
  });

  it('leaves its key to the transaction of its event if it writes there', async () => {
    const { locks, tx } = start();
    await emit({ tx }, () => locks.withLock('wallet', () => tx.query(WRITE)));
    expect(await locks.isLocked('wallet')).toBe(true);
  });

  it('leaves its key to a transaction of its own that it passes, also without a statement', async () => {
    const { locks, pass, tx } = start();
    await emit({}, () => pass(tx));
    expect(await locks.isLocked('wallet')).toBe(true);
  });

  it.each([
    ['of its sender', false],
    ['that it has begun and guards', true],
  ])('that calls after its end leaves its key to an unused transaction %s: %s', async (whose, isKept) => {
    const { context, guarded, locks, runtime, sleep, tx } = start();
    const call = () => locks.withLock('wallet', idle);
    const send = (later: Work) => emit({}, async () => void sleep(100).then(later));
    await (whose === 'of its sender' ? context.run(tx, () => send(call)) : send(() => guarded(tx, call)));
    await runtime.advance(100);
    expect(await locks.isLocked('wallet')).toBe(isKept);
  });

  it('waits in its own transaction, although its event has that of the sender', async () => {
    const { pass, runtime, tx } = start();
    await pass(tx);
    const listener = watch(emit({ tx }, () => provided(new FakeTransaction(), () => pass({ tx }))));
    await runtime.advance(5000);
    expect(listener.outcome).toBe('pending');
    await tx.commit();
    await runtime.advance(100);
    expect(listener.outcome).toEqual({ value: undefined });
  });
});

describe("A listener that has borrowed its sender's key, and begins a transaction,", () => {
  async function startListener(before: (tx: FakeTransaction) => unknown = idle, usesAcquire = false) {
    const world = start();
    const { locks, pass, sleep, tx } = world;
    const steps: string[] = [];
    const work = async (): Promise<void> => {
      await before(tx);
      await provided(new FakeTransaction(), async () => {
        steps.push('begins');
        await sleep(100);
        steps.push('ends');
      });
    };
    const acquireAndWork = async (): Promise<void> => {
      await using _ = await locks.acquire('wallet');
      await work();
    };
    const send = () => watch(emit({ tx }, usesAcquire ? acquireAndWork : () => locks.withLock('wallet', work)));
    await pass(tx);
    return { ...world, steps, send, work };
  }

  it.each([false, true])('waits for the sender, which gets the key meanwhile (`acquire`: %s)', async (usesAcquire) => {
    const { locks, pass, runtime, send, steps, tx } = await startListener(idle, usesAcquire);
    const listeners = [send(), send()];
    await runtime.advance(1000);
    await pass(tx, async () => steps.push('sender'), { wait: 0 });
    await tx.commit();
    expect(await locks.isLocked('wallet')).toBe(true);
    await runtime.advance(1000);
    expect(steps).toEqual(['sender', 'begins', 'ends', 'begins', 'ends']);
    expect(listeners.map(({ outcome }) => outcome)).toEqual([{ value: undefined }, { value: undefined }]);
    expect(await locks.isLocked('wallet')).toBe(false);
  });

  it.each([
    [false, { value: undefined }],
    [true, { error: expect.objectContaining({ fullMessage: expect.stringContaining('after the commit') }) }],
  ])(
    "after a read in the sender's, fails only if the sender has had the key since: %s",
    async (callsAgain, outcome) => {
      const { pass, runtime, send, tx } = await startListener((sender) => sender.query(READ));
      const listener = send();
      await runtime.advance(1000);
      if (callsAgain) await pass(tx);
      await tx.commit();
      await runtime.advance(1000);
      expect(listener.outcome).toEqual(outcome);
    },
  );

  it('also waits if its event has a further transaction', async () => {
    const { locks, runtime, tx, work } = await startListener();
    const listener = watch(emit({ tx, other: new FakeTransaction() }, () => locks.withLock('wallet', work)));
    await runtime.advance(1000);
    expect(listener.outcome).toBe('pending');
    await tx.commit();
    await runtime.advance(1000);
    expect(listener.outcome).toEqual({ value: undefined });
  });

  it('also waits if it has acquired a further key since', async () => {
    const { locks, runtime, tx, work } = await startListener();
    const listener = watch(
      emit({ tx }, async () => {
        await using _wallet = await locks.acquire('wallet');
        await using _receipt = await locks.acquire('receipt');
        await work();
      }),
    );
    await runtime.advance(1000);
    expect(listener.outcome).toBe('pending');
    await tx.commit();
    await runtime.advance(1000);
    expect(listener.outcome).toEqual({ value: undefined });
  });

  it('also waits with a second transaction that it begins meanwhile', async () => {
    const { locks, runtime, steps, tx, work } = await startListener();
    watch(emit({ tx }, () => locks.withLock('wallet', () => Promise.all([work(), work()]))));
    await runtime.advance(1000);
    expect(steps).toEqual([]);
    await tx.commit();
    await runtime.advance(1000);
    expect(steps).toEqual(['begins', 'begins', 'ends', 'ends']);
  });

  it("fails after a read in the sender's, if an earlier listener has saved its work since", async () => {
    const before = jest.fn((sender: FakeTransaction) => sender.query(READ)).mockResolvedValueOnce();
    const { runtime, send, tx } = await startListener(before);
    const listeners = [send(), send()];
    await runtime.advance(1000);
    await tx.commit();
    await runtime.advance(1000);
    expect(listeners.map(({ outcome }) => outcome)).toEqual([
      { value: undefined },
      { error: expect.objectContaining({ code: 'LOCK_OPTIONS' }) },
    ]);
  });

  it('does not begin it if its lock ends while an earlier listener works', async () => {
    const { locks, runtime, send, steps, tx, work } = await startListener();
    const sendLimited = () => watch(emit({ tx }, () => locks.withLock('wallet', { maxHold: '1050ms' }, work)));
    const listeners = [send(), sendLimited(), send()];
    await runtime.advance(1000);
    await tx.commit();
    await runtime.advance(1000);
    expect(steps).toEqual(['begins', 'ends', 'begins', 'ends']);
    expect(listeners.map(({ outcome }) => outcome)).toEqual([
      { value: undefined },
      { error: expect.any(LockLostError) },
      { value: undefined },
    ]);
  });

  it('does not block the next listener if it has not awaited that transaction', async () => {
    const { locks, runtime, send, sleep, tx, work } = await startListener();
    send();
    watch(emit({ tx }, () => locks.withLock('wallet', () => Promise.race([work(), sleep(1050)]))));
    const last = send();
    await runtime.advance(1000);
    await tx.commit();
    await runtime.advance(1000);
    expect([last.outcome, await locks.isLocked('wallet')]).toEqual([{ value: undefined }, false]);
  });

  it('causes a warning after one ttl, and ends with a shutdown', async () => {
    const { locks, runtime, send, steps, warnings } = await startListener();
    const listener = send();
    await runtime.advance(31_000);
    expect(warnings).toEqual([expect.stringContaining('has waited for 30 s to begin a transaction')]);
    void locks.shutdown();
    await runtime.advance(11_000);
    expect([listener.outcome, steps]).toEqual([{ error: expect.objectContaining({ reason: 'shutdown' }) }, []]);
  });

  it("is refused if its library can't wait", async () => {
    const { runtime, send } = await startListener(refuseBeforeSenders);
    const listener = send();
    await runtime.advance(0);
    expect(listener.outcome).toEqual({ error: expect.objectContaining({ code: 'LOCK_OPTIONS' }) });
  });
});

describe('Code that has outlasted its listener, gets a kept key, and begins a transaction,', () => {
  const audit: Work = () => provided(new FakeTransaction(), idle);

  function startInListener(task: Work) {
    const ended = Promise.withResolvers<void>();
    const outcome = Promise.withResolvers<unknown>();
    new HandlerUnit().run(() => outcome.resolve(ended.promise.then(task)));
    ended.resolve();
    return watch(outcome.promise);
  }

  it('does not wait for a transaction in which it has taken that key itself', async () => {
    const { pass, runtime, tx } = start();
    const task = startInListener(() => pass(tx, () => tx.query(WRITE)).then(() => pass(tx, audit)));
    await runtime.advance(0);
    expect(task.outcome).toEqual({ value: undefined });
  });

  it('waits for a transaction that its sender has begun, even if it has taken that key itself', async () => {
    const { pass, runtime, sleep, tx } = start();
    let task: ReturnType<typeof startInListener> | undefined;
    void provided(tx, async () => {
      task = startInListener(() => pass(tx, () => tx.query(WRITE)).then(() => pass(tx, audit)));
      await sleep(1000);
    });
    await runtime.advance(900);
    expect(task!.outcome).toBe('pending');
    await runtime.advance(200);
    expect(task!.outcome).toEqual({ value: undefined });
  });

  it('waits for a transaction in which other code has taken that key', async () => {
    const { pass, runtime, tx } = start();
    await pass(tx);
    const task = startInListener(() => pass(tx, () => tx.query(WRITE)).then(() => pass(tx, audit)));
    await runtime.advance(1000);
    expect(task.outcome).toBe('pending');
    await tx.commit();
    await runtime.advance(0);
    expect(task.outcome).toEqual({ value: undefined });
  });
});
