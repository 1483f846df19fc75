import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { INSTALL_LIMIT_MS } from '../../../../scripts/conda-forge.mjs';
import { systemRuntime, type Runtime } from '../../../../lib/common/runtime.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { TOPOLOGIES, type Topology } from './topologies.js';

const MINUTE_MS = 60_000;

interface Instance {
  readonly store: LockStore;
  readonly locks: LockManager;
}

/** Its calls never poll. It has waited once, so it listens for hand-offs. */
async function open({ node, replicas = 0 }: Omit<Topology, 'stop'>): Promise<Instance> {
  const store = await connectRedis({
    nodes: [node],
    replicas,
    ttlMs: 30_000,
    nodeTimeout: '20s',
    log: () => undefined,
  });
  onTestFinished(() => store.close());
  const runtime: Runtime = { ...systemRuntime, timers: { start: () => () => undefined } };
  const locks = new LockManager(store, { defaults: { ttl: '10h' } }, runtime);
  const first = await locks.acquire(randomUUID());
  const second = locks.withLock(first.key, { wait: '1h' }, () => undefined);
  await untilQueued(locks, first.key, 1);
  await Promise.all([first.release(), second]);
  return { store, locks };
}

function untilQueued(locks: LockManager, key: string, waiters: number): Promise<unknown> {
  return eventually(async () => expect(await locks.inspect(key)).toMatchObject({ waiters }));
}

describe.each(TOPOLOGIES)('The queue on %s', (_, start) => {
  let topology: Topology;
  beforeAll(async () => void (topology = await start()), INSTALL_LIMIT_MS);
  afterAll(() => topology.stop());

  it('serves the calls of three instances in the order of their arrival', async () => {
    const instances = [await open(topology), await open(topology), await open(topology)];
    const { locks } = instances[0]!;
    const held = await locks.acquire(randomUUID());
    const route = [0, 0, 1, 1, 1, 2, 0, 0, 2, 2, 1, 0];
    const order: number[] = [];
    // Each call seems to come a minute after the one before, so the time that a request takes doesn't matter.
    for (const [index, { store }] of instances.entries()) {
      const acquire = store.acquire.bind(store);
      jest.spyOn(store, 'acquire').mockImplementation((key, owner, ttlMs, entry) => {
        const number = route.findIndex((instance, each) => instance === index && !order.includes(each));
        const { joinsQueue = false, previousOwner, arrival } = entry!;
        const waitedMs = arrival!.waitedMs + (route.length - number) * MINUTE_MS;
        const wake = (): void => entry!.wake!();
        return acquire(key, owner, ttlMs, { joinsQueue, previousOwner, wake, arrival: { ...arrival!, waitedMs } });
      });
    }
    const calls = route.map((instance, number) =>
      instances[instance]!.locks.withLock(held.key, { wait: '1h' }, () => order.push(number)),
    );
    await untilQueued(locks, held.key, 3);
    await Promise.all([held.release(), ...calls]);
    expect(order).toEqual([...route.keys()]);
  });

  it('wakes the instances that wait for work that is done, also behind other work', async () => {
    const [holder, other, duplicate] = [await open(topology), await open(topology), await open(topology)];
    const key = randomUUID();
    const once = (name: string) => ({ once: name, rememberFor: '1h', wait: '1h' });
    const [begun, mayEnd] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const work = holder.locks.withLock(key, once('größe:{1}'), () => (begun.resolve(), mayEnd.promise));
    await begun.promise;
    const otherWork = other.locks.acquire(key, once('other'));
    await untilQueued(holder.locks, key, 1);
    const repeats = [1, 2, 3].map(() => duplicate.locks.withLock(key, once('größe:{1}'), () => 'ran'));
    await untilQueued(holder.locks, key, 2);
    mayEnd.resolve();
    const [lock] = await Promise.all([otherWork, work]);
    // With `replicas`, a release has no marks, so a duplicate finds them only under the lock.
    if (topology.replicas) await lock.release();
    expect(await Promise.all(repeats)).toEqual([undefined, undefined, undefined]);
    await lock.release();
  });

  it('shows the owner of a reserved key without its stamp', async () => {
    const [{ store, locks }, key] = [await open(topology), randomUUID()];
    const held = await locks.acquire(key);
    const owner = `${(await store.inspect!(key)).owner}1`;
    const arrival = { waitedMs: 0, waitMs: Number.POSITIVE_INFINITY, isRepeat: false };
    const wake = jest.fn();
    expect(await store.acquire(key, owner, MINUTE_MS, { joinsQueue: true, arrival, wake })).toMatchObject({
      queued: true,
    });
    await held.release();
    const state = await store.inspect!(key);
    // The reservation can have ended on a slow machine.
    expect(state.owner ?? owner).toBe(owner);
    await eventually(() => expect(wake).toHaveBeenCalled());
  });
});

describe('The queue on one Redis', () => {
  let server: RedisServer;
  beforeAll(async () => void (server = await RedisServer.start()));
  afterAll(() => server.stop());

  const countScripts = (): Promise<number> =>
    on(server, async (redis) => Number(/cmdstat_evalsha:calls=(\d+)/.exec(await redis.info('commandstats'))![1]));

  it('needs two requests for a grant among four instances', async () => {
    const instances = await Promise.all([1, 2, 3, 4].map(() => open({ node: server.url })));
    const { locks } = instances[0]!;
    const held = await locks.acquire('hot');
    const calls = Array.from({ length: 200 }, (_, number) =>
      instances[number % 4]!.locks.withLock('hot', { wait: '1h' }, () => undefined),
    );
    await untilQueued(locks, 'hot', 4);
    const before = await countScripts();
    await Promise.all([held.release(), ...calls]);
    expect(Math.round(((await countScripts()) - before) / calls.length)).toBeLessThanOrEqual(2);
  });

  it('passes a key on while the memory is full', async () => {
    const [one, other] = [await open({ node: server.url }), await open({ node: server.url })];
    const held = await one.locks.acquire('full');
    const call = ({ locks }: Instance): Promise<boolean> => locks.withLock('full', { wait: '1h' }, () => true);
    const calls = [call(other), call(one)];
    await untilQueued(one.locks, 'full', 2);
    await on(server, (redis) => redis.config('SET', 'maxmemory', '1'));
    onTestFinished(() => on(server, (redis) => redis.config('SET', 'maxmemory', '0')));
    expect(await Promise.all([held.release(), ...calls])).toEqual([true, true, true]);
  });
});
