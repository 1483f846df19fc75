import { describe, expect, it } from '@jest/globals';
import { EventsHandler } from '@nestjs/cqrs';
import { LockBusyError, LockManager, LockReentryError, LockUnavailableError, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { pause } from '../../../../lib/common/promises.js';
import { Keeper } from '../../../../lib/locks/keeping/keeper.js';
import { runInUnit, runInUnits } from '../../../../lib/locks/units/unit.js';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { runQueueJob } from '../../../../lib/nest/queues/queue-job-unit.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

type Work = () => Promise<unknown>;
type Caller = (locks: LockManager, call: Work) => Promise<unknown>;

const TTL = { ttl: '10s' } as const;
const idle = (): void => undefined;
const emit = (listener: Work) => new HandlerUnit().run(listener);
const emitAsync = (listener: Work) => new HandlerUnit([], { isDetached: false }).run(listener);
const inBullJob = (work: Work) => runQueueJob(work);
const inBullMqJob = (work: Work) => runQueueJob(work, {});

function inTransaction(work: Work): Promise<unknown> {
  const keeper = new Keeper();
  const unit = { isOpen: true, keeper: { isOpen: () => true, watch: () => keeper } };
  return runInUnit(unit, work).finally(() => keeper.end(true));
}

async function start() {
  const outage = { isOn: false };
  const world = manualLocks((memory) =>
    withMethods(memory, {
      acquire: (...args) => (outage.isOn ? Promise.reject(new Error('Down.')) : memory.acquire(...args)),
    }),
  );
  await world.runtime.advance(3_600_000);
  await world.memory.acquire('b', 'another instance', 36_000_000);
  return { ...world, outage, callForB: () => world.locks.withLock('b', TTL, idle) };
}

describe('A call that waits by default', () => {
  it.each<[string, Caller]>([
    ['the first lock of a listener', (_, call) => emitAsync(call)],
    ['the first lock of a Bull job', (_, call) => inBullJob(call)],
    ['below `emit` in a lock', (locks, call) => locks.withLock('a', () => emit(call))],
    ['below `emit` in a transaction', (_, call) => inTransaction(() => emit(call))],
    ['below `emit` in a queue job', (_, call) => inBullMqJob(() => emit(call))],
    [
      'below `emitAsync` below `emit` in a lock',
      (locks, call) => locks.withLock('a', () => emit(() => emitAsync(call))),
    ],
    [
      'beside the handle of unrelated code',
      (locks, call) => runInUnits([], () => locks.acquire('a')).then(() => emitAsync(call)),
    ],
    ['below `emit` beside a handle', (locks, call) => locks.acquire('a').then(() => emit(call))],
    [
      'after a lock of its listener',
      (locks, call) => emit(async () => (await (await locks.acquire('a')).release(), call())),
    ],
  ])('has no limit as %s', async (_, caller) => {
    const { locks, runtime, callForB } = await start();
    const call = watch(caller(locks, callForB));
    await runtime.advance(300_000);
    expect(call.outcome).toBe('pending');
  });

  it.each<[string, number, Caller]>([
    ['an inner lock of a listener', 10, (locks, call) => emit(() => locks.withLock('a', call))],
    ['beside a handle of its listener', 10, (locks, call) => emit(() => locks.acquire('a').then(call))],
    ['below `emitAsync` in a lock', 10, (locks, call) => locks.withLock('a', () => emitAsync(call))],
    ['below `emitAsync` beside a handle', 10, (locks, call) => locks.acquire('a').then(() => emitAsync(call))],
    [
      'below `emitAsync` beside a handle of a listener',
      10,
      (locks, call) => emitAsync(() => locks.acquire('a').then(() => emitAsync(call))),
    ],
    ['below `emitAsync` in a Bull job', 10, (_, call) => inBullJob(() => emitAsync(call))],
    ['a lock in a BullMQ job', 10, (_, call) => inBullMqJob(call)],
    ['below `emitAsync` in a transaction', 1, (_, call) => inTransaction(() => emitAsync(call))],
    ['in the own transaction of a listener', 1, (_, call) => inTransaction(() => emit(() => inTransaction(call)))],
  ])('as %s, ends when one holder has kept the key for %i times the ttl', async (_, ttls, caller) => {
    const { locks, runtime, callForB } = await start();
    const call = watch(caller(locks, callForB));
    await runtime.advance(ttls * 10_000 - 100);
    expect(call.outcome).toBe('pending');
    await runtime.advance(200);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('has a limit in a handler of CQRS that code calls itself, under a lock', async () => {
    class Paid {}
    @EventsHandler(Paid)
    class Handler {
      @WithLock('b', TTL)
      async handle(): Promise<void> {}
    }
    const { locks, runtime } = await start();
    const call = watch(locks.withLock('a', () => withLocks(new Handler(), locks).handle()));
    await runtime.advance(100_100);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it.each([
    [{ awaitedBy: 'client' }, 'refused'],
    [{ awaitedBy: 'application' }, 'refused'],
    [{}, 'pending'],
  ] as const)('in a unit with %j that begins after the end of a listener, is %s', async (facts, expected) => {
    const { runtime, callForB } = await start();
    const listener = new HandlerUnit();
    listener.end();
    const call = watch(runInUnit(listener, () => runInUnit({ isOpen: true, ...facts }, callForB)));
    await runtime.advance(100);
    expect(call.outcome === 'pending' ? 'pending' : 'refused').toBe(expected);
  });

  it('goes on while the holders change', async () => {
    const { memory, runtime, callForB } = await start();
    const call = watch(emit(() => inTransaction(callForB)));
    for (let holder = 0, owner = 'another instance'; holder < 20; holder++) {
      await runtime.advance(8000);
      await memory.transfer('b', owner, (owner = `holder ${holder}`), 36_000_000);
    }
    expect(call.outcome).toBe('pending');
  });

  it('goes on while the calls before it get the key, also if the store names no holder', async () => {
    const { locks, runtime } = manualLocks((memory) =>
      withMethods(memory, {
        acquire: async (...args) => ({ ...(await memory.acquire(...args)), owner: undefined }) as never,
      }),
    );
    const work = () => locks.withLock('b', TTL, () => pause(runtime, 3000));
    const calls = watch(Promise.all(Array.from({ length: 50 }, () => inBullMqJob(work))));
    await runtime.advance(160_000);
    expect(calls.outcome).toEqual({ value: expect.any(Array) });
  });

  it('goes on while the calls before it get slots', async () => {
    const { locks, runtime } = manualLocks();
    const work = () => locks.withLock('pool', { ...TTL, slots: 2 }, () => pause(runtime, 20_000));
    const calls = watch(Promise.all(Array.from({ length: 20 }, () => inBullMqJob(work))));
    await runtime.advance(210_000);
    expect(calls.outcome).toEqual({ value: expect.any(Array) });
  });

  it('does not count an outage', async () => {
    const { runtime, outage, callForB } = await start();
    const call = watch(inBullMqJob(callForB));
    outage.isOn = true;
    await runtime.advance(600_000);
    outage.isOn = false;
    await runtime.advance(90_000);
    expect(call.outcome).toBe('pending');
    await runtime.advance(20_000);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('in a transaction, ends after an outage of two ttls', async () => {
    const { runtime, outage, callForB } = await start();
    outage.isOn = true;
    const call = watch(emit(() => inTransaction(callForB)));
    await runtime.advance(19_900);
    expect(call.outcome).toBe('pending');
    await runtime.advance(200);
    expect(call.outcome).toEqual({ error: expect.any(LockUnavailableError) });
  });

  it('for a slot, counts from its start', async () => {
    const { locks, runtime } = await start();
    await locks.acquire('pool', { slots: 1 });
    const call = watch(inBullMqJob(() => locks.acquire('pool', { ...TTL, slots: 1 })));
    await runtime.advance(99_000);
    expect(call.outcome).toBe('pending');
    await runtime.advance(2000);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('waits at least for the `wait` of its manager', async () => {
    const { store, runtime } = await start();
    const locks = new LockManager(store, { defaults: { ...TTL, wait: '1m' } }, runtime);
    const call = watch(emit(() => inTransaction(() => locks.withLock('b', idle))));
    await runtime.advance(59_000);
    expect(call.outcome).toBe('pending');
    await runtime.advance(4000);
    expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
  });

  it('causes one warning for each key after one ttl, which names the caller and the holder', async () => {
    const { locks, runtime, warnings } = await start();
    await locks.acquire('c');
    for (const key of ['b', 'b', 'c'])
      void new HandlerUnit([], { describe: () => 'Search.update' }).run(() => locks.acquire(key, TTL));
    await runtime.advance(9900);
    expect(warnings).toEqual([]);
    await runtime.advance(100_000);
    expect(warnings).toEqual([
      expect.stringMatching(/^A call of Search.update has waited for 10 s.* "b" is held by someone else/),
      expect.stringMatching(`"c" is held by another call of this process, .*pid ${process.pid}`),
    ]);
  });

  it('keeps its own limit while it waits for its turn at a lock that it re-enters', async () => {
    const { locks, runtime } = await start();
    const reenter = (work: Work) => locks.withLock('a', { ...TTL, reentrant: true }, work);
    const work = (): Promise<unknown> => {
      const prices = pause(runtime, 1).then(() => reenter(async () => undefined));
      return reenter(() => prices);
    };
    const call = watch(emit(() => locks.withLock('a', work)));
    await runtime.advance(11_000);
    expect(call.outcome).toEqual({ error: expect.any(LockReentryError) });
  });
});
