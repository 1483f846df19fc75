import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { randomUUID } from 'node:crypto';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { FaultyStore } from '../../../../lib/testing/faulty-store.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { TOPOLOGIES, type Topology } from './topologies.js';

describe.each(TOPOLOGIES)('On %s, the next call of a process', (_, start) => {
  let topology: Topology;
  beforeAll(async () => void (topology = await start()), 120_000);
  afterAll(() => topology.stop());

  async function open(key = randomUUID()) {
    const { node, replicas = 0 } = topology;
    const store = await connectRedis({
      nodes: [node],
      replicas,
      ttlMs: 30_000,
      nodeTimeout: '10s',
      log: () => undefined,
    });
    const faults = new FaultyStore(store);
    const warnings: string[] = [];
    const locks = new LockManager(faults, { log: { warn: (message) => warnings.push(message) } });
    onTestFinished(() => locks.shutdown(0));
    const attempts = { exclusive: jest.spyOn(store, 'acquire'), shared: jest.spyOn(store.shared, 'acquire') };
    const countAttempts = (): number => attempts.exclusive.mock.calls.length + attempts.shared.mock.calls.length;

    /** Resolves when the call pauses in the queue of the server. */
    const queue = async (options: LockOptions = {}, keys: string | string[] = key) => {
      const spy = attempts[options.mode ?? 'exclusive'].mockClear();
      const lock = locks.acquire(keys, { wait: '2m', ...options });
      await eventually(async () => {
        const last = spy.mock.results.at(-1);
        expect(await last?.value).toMatchObject({ queued: true });
        await new Promise(setImmediate);
        // A call that was woken during an attempt repeats it at once.
        expect(spy.mock.results.at(-1)).toBe(last);
      });
      spy.mockClear();
      return { lock };
    };
    return { key, store, faults, warnings, locks, queue, countAttempts };
  }

  it('picks up the key before the release is answered, and needs no further request', async () => {
    const { key, store, locks, queue, countAttempts } = await open();
    // In a Cluster, the pickup would overtake a release whose script has to be loaded first.
    await (await locks.acquire(key)).release();
    const held = await locks.acquire(key);
    const next = await queue({ ttl: '1h' });
    const events: string[] = [];
    for (const name of ['released', 'granted'] as const) locks.on(name, () => void events.push(name));
    const leaveQueue = jest.spyOn(store, 'leaveQueue');
    const released = held.release();
    expect(countAttempts()).toBe(1);
    expect(await released).toBe(true);
    expect((await next.lock).fencingToken).toBeGreaterThan(held.fencingToken);
    expect((await store.inspect(key)).remainingMs).toBeGreaterThan(3_000_000);
    expect([countAttempts(), leaveQueue.mock.calls.length]).toEqual([1, 0]);
    expect(events).toEqual(['released', 'granted']);
  });

  it.each(['exclusive', 'shared'] as const)('keeps its place between %s calls of other processes', async (mode) => {
    const here = await open();
    const [before, after] = [await open(here.key), await open(here.key)];
    const held = await here.locks.acquire(here.key);
    const calls = [await before.queue({ mode }), await here.queue(), await after.queue()];
    const order: number[] = [];
    const served = calls.map(async (call, index) => {
      const lock = await call.lock;
      order.push(index);
      await lock.release();
    });
    await Promise.all([held.release(), ...served]);
    expect(order).toEqual([0, 1, 2]);
  });

  describe('whose first attempt has no answer yet', () => {
    /** Only a process that has waited before can join a queue with its first attempt. */
    async function openSubscribed() {
      const here = await open();
      const held = await here.locks.acquire(here.key);
      const next = await here.queue();
      await held.release();
      return { ...here, held: await next.lock };
    }

    it('picks up the key with the release too', async () => {
      const { key, store, locks, held, countAttempts } = await openSubscribed();
      const attemptsBefore = countAttempts();
      const next = locks.acquire(key, { wait: '2m', ttl: '1h' });
      const released = held.release();
      expect(countAttempts() - attemptsBefore).toBe(2);
      expect(await released).toBe(true);
      expect((await next).fencingToken).toBeGreaterThan(held.fencingToken);
      expect(await (await next).release()).toBe(true);
      expect(await store.inspect(key)).toMatchObject({ locked: false });
    });

    it('stays behind another process', async () => {
      const { key, store, locks, held } = await openSubscribed();
      const other = await (await open(key)).queue();
      const next = locks.acquire(key, { wait: '2m' });
      await held.release();
      const first = await other.lock;
      await first.release();
      expect((await next).fencingToken).toBeGreaterThan(first.fencingToken);
      await (await next).release();
      expect(await store.inspect(key)).toMatchObject({ locked: false });
    });

    it.each([
      ['reaches the server', 'hang'],
      ['is answered', 'late'],
    ] as const)('leaves no place behind if that attempt %s after the pickup', async (_when, fault) => {
      const { key, store, faults, warnings, locks, held } = await openSubscribed();
      const leaveQueue = jest.spyOn(store, 'leaveQueue');
      faults.fail('acquire', fault, 1);
      const next = locks.acquire(key, { wait: '2m', ttl: '1h' });
      await held.release();
      const lock = await next;
      faults.heal();
      await eventually(() => expect(leaveQueue).toHaveBeenCalled());
      await lock.renew();
      expect(await lock.release()).toBe(true);
      expect([await store.inspect(key), warnings]).toMatchObject([{ locked: false }, []]);
    });

    it('frees the key if that attempt gets it after the call has ended', async () => {
      const { key, store, faults, warnings, locks, held } = await openSubscribed();
      faults.fail('acquire', 'hang', 1);
      const next = locks.acquire(key, { wait: '2m', ttl: '1h' });
      await held.release();
      await (await next).release();
      const releases = faults.calls.release;
      faults.heal();
      await eventually(() => expect(faults.calls.release).toBe(releases + 1));
      await eventually(async () => expect(await store.inspect(key)).toMatchObject({ locked: false }));
      expect(warnings).toEqual([]);
    });

    it('keeps the place of its pickup if that attempt is answered later, and another process is first', async () => {
      const { key, faults, locks, held } = await openSubscribed();
      const other = await (await open(key)).queue();
      faults.fail('acquire', 'late', 1);
      const next = locks.acquire(key, { wait: '2m' });
      await held.release();
      const first = await other.lock;
      const last = await (await open(key)).queue();
      faults.heal();
      await first.release();
      const second = await next;
      await second.release();
      expect((await last.lock).fencingToken).toBeGreaterThan(second.fencingToken);
    });

    it('gets one valid lock if that attempt is granted, because the holder had lost the key', async () => {
      const { key, store, locks, held } = await openSubscribed();
      await store.forceRelease(key);
      const next = locks.acquire(key, { wait: '2m', ttl: '1h' });
      expect(await held.release()).toBe(false);
      await (await next).renew();
      expect(await (await next).release()).toBe(true);
      expect(await locks.health()).toMatchObject({ held: 0 });
      expect(await store.inspect(key)).toMatchObject({ locked: false });
    });
  });

  it('begins only after the previous caller has its result', async () => {
    const { key, locks, queue } = await open();
    const held = await locks.acquire(key);
    const order: string[] = [];
    const { lock } = await queue();
    const next = lock.then(() => order.push('next call'));
    await held.release();
    // A result passes several functions on its way to the caller.
    for (let step = 0; step < 20; step++) await Promise.resolve();
    order.push('previous caller');
    await next;
    expect(order).toEqual(['previous caller', 'next call']);
  });

  it.each(['gives up', 'is shut down'])('passes the key on if it %s during its pickup', async (reason) => {
    const { key, locks, queue, countAttempts } = await open();
    const other = await open(key);
    const controller = new AbortController();
    const held = await locks.acquire(key);
    // A grant that stayed behind would outlast the test.
    const next = await queue({ signal: controller.signal, ttl: '1h' });
    const last = await other.queue();
    const outcome = next.lock.then((lock) => lock.release()).catch((error: Error) => error.name);
    const released = held.release();
    expect(countAttempts()).toBeGreaterThan(0);
    if (reason === 'gives up') controller.abort();
    else await locks.shutdown(20_000);
    expect(await outcome).toMatch(/Error$/);
    expect(await released).toBe(true);
    expect((await last.lock).held).toBe(true);
  });

  it.each(['a reader', 'several keys', 'minHold'])('sends no pickup for %s, and still gets the key', async (kind) => {
    const { key, locks, queue, countAttempts } = await open();
    const held = await locks.acquire(key, { minHold: kind === 'minHold' ? '1h' : 0 });
    const next = await queue(
      kind === 'a reader' ? { mode: 'shared' } : {},
      kind === 'several keys' ? [key, `${key}:b`] : key,
    );
    const attemptsBefore = countAttempts();
    const released = held.release();
    expect(countAttempts()).toBe(attemptsBefore);
    await released;
    if (kind === 'minHold') await locks.forceRelease(key);
    expect((await next.lock).held).toBe(true);
  });

  it('does not repeat the work that the holder has completed', async () => {
    const { key, locks, queue } = await open();
    const held = await locks.acquire(key, { once: 'paid', rememberFor: '1d' });
    const outcome = (await queue({ once: 'paid', rememberFor: '1d' })).lock.catch((error: unknown) => error);
    await held.complete();
    await held.release();
    expect(await outcome).toMatchObject({ name: expect.stringMatching(/Done/) });
    await eventually(async () => expect(await locks.inspect(key)).toMatchObject({ locked: false }));
  });
});

it.each(['resetchannels', '-subscribe'])(
  'A user with %s sends no pickup, so that those who poll can find the key free',
  async (rule) => {
    const server = await RedisServer.start();
    onTestFinished(() => server.stop());
    const admin = new Redis(server.url);
    await admin.acl('SETUSER', 'app', 'on', '>secret', '~*', '&*', '+@all', rule).finally(() => admin.disconnect());
    const nodes = [server.url.replace('//', '//app:secret@')];
    const store = await connectRedis({ nodes, ttlMs: 30_000, nodeTimeout: '10s', log: () => undefined });
    const locks = new LockManager(store);
    onTestFinished(() => locks.shutdown(0));
    const attempts = jest.spyOn(store, 'acquire');
    const held = await locks.acquire('stock');
    // This refusal shows that attempts get no place in the queue.
    await expect(locks.acquire('stock', { wait: '1ms' })).rejects.toMatchObject({ code: 'LOCK_BUSY' });

    const next = locks.acquire('stock', { wait: '2m' });
    attempts.mockClear();
    const released = held.release();
    expect(attempts.mock.calls.length).toBe(0);
    expect([await released, await (await next).release()]).toEqual([true, true]);
  },
);
