import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { systemRuntime, type Runtime } from '../../../../../lib/common/runtime.js';
import { LockManager } from '../../../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../../../lib/stores/redis/connect-redis.js';
import { onceQuorumNotified } from '../../../../../lib/stores/redis/pubsub/release-notifications.js';
import type { RedisNodeEntry } from '../../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../../support/eventually.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../../../support/servers/redis-server.js';
import { TcpProxy } from '../../../../support/proxies/tcp-proxy.js';

const LONG_MS = 600_000;
/** Waiting calls don't poll, so only a notification can wake them. */
const sleepy: Runtime = {
  ...systemRuntime,
  timers: {
    start: (callback, delayMs, keepAlive) =>
      delayMs > 1000 ? systemRuntime.timers.start(callback, delayMs, keepAlive) : () => undefined,
  },
};

describe.each([1, 3])('Release notifications of %i node(s)', (count) => {
  let servers: RedisServer[] = [];
  const open: { close(): Promise<unknown> }[] = [];
  let keys = 0;
  const freshKey = (): string => `key:${++keys}`;

  beforeAll(async () => void (servers = await startRedisNodes(count)));
  afterEach(async () => {
    await Promise.all(open.splice(0).map((each) => each.close()));
    await Promise.all(servers.map(async (server) => server.running || server.restart()));
  });
  afterAll(() => stopAll(servers));

  async function store(nodes: readonly RedisNodeEntry[] = servers.map(({ url }) => url)): Promise<LockStore> {
    const made = await connectRedis({ nodes, ttlMs: 30_000, nodeTimeout: '5s', quarantine: 0 });
    open.push({ close: async () => made.close() });
    return made;
  }

  async function createManager(nodes?: readonly RedisNodeEntry[], runtime?: Runtime): Promise<LockManager> {
    const made = new LockManager(await store(nodes), {}, runtime);
    open.unshift({ close: async () => made.shutdown(1000) });
    return made;
  }

  /** Acquires the key, lets the listeners try in vain, and releases it. */
  async function acquireAndRelease(holder: LockStore, key: string, ...listeners: LockStore[]): Promise<void> {
    const owner = `owner ${++keys}`;
    await holder.acquire(key, owner, LONG_MS);
    for (const listener of listeners) {
      expect(await listener.acquire(key, `waiter ${++keys}`, LONG_MS, {})).toMatchObject({
        acquired: false,
      });
    }
    await holder.release(key, owner);
  }

  /** Listens to the key. Resolves when the subscription works, which causes the first wake-up. */
  async function listening(of: LockStore, key: string): Promise<{ readonly woken: () => number; stop: () => void }> {
    let woken = 0;
    const stop = of.onRelease!(key, () => woken++);
    await eventually(() => expect(woken).toBe(1));
    return { woken: () => woken - 1, stop };
  }

  async function subscribers(key: string): Promise<number[]> {
    return Promise.all(
      servers.map(async ({ port, running }) => {
        if (!running) return 0;
        const redis = new Redis(port, '127.0.0.1');
        const [, subscribed] = (await redis.pubsub('NUMSUB', `lock:{${key}}:free`)) as [string, number];
        redis.disconnect();
        return Number(subscribed);
      }),
    );
  }

  /** Counts the listeners of each node, or the attempts in the queue of a single node. */
  async function waitersSeen(key: string): Promise<number[]> {
    if (count > 1) return subscribers(key);
    const redis = new Redis(servers[0]!.port, '127.0.0.1');
    const queue = await redis.get(`lock:{${key}}:free`);
    redis.disconnect();
    return [(queue ?? '').split(' ').filter(Boolean).length];
  }

  it('wake callers in other processes once for each release of their key', async () => {
    const [holder, waiter] = [await store(), await store()];
    const [key, other] = [freshKey(), freshKey()];
    const here = await listening(waiter, key);
    const elsewhere = await listening(waiter, other);
    await acquireAndRelease(holder, key, waiter);
    await eventually(() => expect(here.woken()).toBe(1));
    await acquireAndRelease(holder, key, waiter);
    await eventually(() => expect(here.woken()).toBe(2));
    expect(elsewhere.woken()).toBe(0);
  });

  it('are sent once for a key that stays taken after its release, and not for an attempt that was undone', async () => {
    const [holder, waiter] = [await store(), await store()];
    const key = freshKey();
    const here = await listening(waiter, key);
    await holder.acquire(key, 'keeper', LONG_MS);
    expect(await waiter.acquire(key, 'refused', LONG_MS, {})).toMatchObject({ acquired: false });
    await holder.release(key, 'keeper', 1);
    await eventually(() => expect(here.woken()).toBe(1));
    await eventually(async () => expect((await holder.inspect!(key)).locked).toBe(false));
    const hung = servers.slice(1);
    for (const server of hung) server.freeze();
    // Without a majority, the attempt is undone, also on nodes that run it late.
    const attempt = holder.acquire(key, 'late', 300).catch(() => undefined);
    await attempt;
    for (const server of hung) server.thaw();
    await eventually(async () =>
      expect(await holder.acquire(key, freshKey(), LONG_MS)).toMatchObject({ acquired: true }),
    );
    // When this notification arrives, all earlier ones have arrived.
    const other = freshKey();
    const barrier = await listening(waiter, other);
    await acquireAndRelease(holder, other, waiter);
    await eventually(() => expect(barrier.woken()).toBe(1));
    expect(here.woken()).toBe(1);
  });

  it('reach a caller that starts to listen after it was refused', async () => {
    const [holder, waiter] = [await store(), await store()];
    const [key, other] = [freshKey(), freshKey()];
    const before = await listening(waiter, key);
    before.stop();
    // A release while nobody waits must not wake later callers.
    await acquireAndRelease(holder, key, waiter);
    await holder.acquire(key, 'holder', LONG_MS);
    expect(await waiter.acquire(key, 'refused', LONG_MS, {})).toMatchObject({ acquired: false });
    await holder.release(key, 'holder');
    // When this notification arrives, all earlier ones have arrived.
    const barrier = await listening(waiter, other);
    await acquireAndRelease(holder, other, waiter);
    await eventually(() => expect(barrier.woken()).toBe(1));
    let woken = 0;
    const stop = waiter.onRelease!(key, () => woken++);
    await eventually(() => expect(woken).toBe(1));
    stop();
  });

  it('give the lock to a waiting call immediately after the release', async () => {
    const [holder, waiter] = [await createManager(), await createManager(undefined, sleepy)];
    const key = freshKey();
    for (let round = 0; round < 5; round++) {
      const lock = await holder.acquire(key);
      const next = waiter.acquire(key, { wait: '30s' });
      await eventually(async () => expect(await waitersSeen(key)).toEqual(servers.map(() => 1)));
      await lock.release();
      expect(await (await next).release()).toBe(true);
    }
  });

  it('do so while a minority of the nodes is down', async () => {
    const [holder, waiter] = [await createManager(), await createManager(undefined, sleepy)];
    const gone = servers.slice(Math.floor(count / 2) + 1);
    await Promise.all(gone.map(async (server) => server.kill()));
    const key = freshKey();
    const lock = await holder.acquire(key);
    const next = waiter.acquire(key, { wait: '30s' });
    await eventually(async () =>
      expect(await waitersSeen(key)).toEqual(servers.map((_, n) => (n > count / 2 ? 0 : 1))),
    );
    await lock.release();
    expect(await (await next).release()).toBe(true);
  });

  it('do so when the subscriptions are killed during the release', async () => {
    const [holder, waiter] = [await createManager(), await createManager(undefined, sleepy)];
    const key = freshKey();
    const lock = await holder.acquire(key);
    const next = waiter.acquire(key, { wait: '30s' });
    await eventually(async () => expect(await waitersSeen(key)).toEqual(servers.map(() => 1)));
    const killed = servers.map(async ({ port }) => {
      const redis = new Redis(port, '127.0.0.1');
      await redis.call('CLIENT', 'KILL', 'TYPE', 'pubsub').finally(() => redis.disconnect());
    });
    await Promise.all([...killed, lock.release()]);
    expect(await (await next).release()).toBe(true);
  });

  it('need a connection only for a roll call or when a caller waits, and leave no subscription behind', async () => {
    const waiter = await store();
    const clients = async (): Promise<number> => {
      const redis = new Redis(servers[0]!.port, '127.0.0.1');
      const list = (await redis.client('LIST')) as string;
      redis.disconnect();
      return list.split('\n').filter((line) => line.includes('nestjs-fenced-lock')).length;
    };
    expect(await clients()).toBe(servers.length === 1 ? 2 : 1);
    const key = freshKey();
    const { stop } = await listening(waiter, key);
    expect(await clients()).toBe(2);
    expect(await subscribers(key)).toEqual(servers.map(() => 1));
    stop();
    await eventually(async () => expect(await subscribers(key)).toEqual(servers.map(() => 0)));
  });

  it('wake callers after the connection broke, because a message may have been lost', async () => {
    const proxies = await Promise.all(servers.map(({ port }) => TcpProxy.start(port)));
    open.push({ close: async () => Promise.all(proxies.map(async (proxy) => proxy.close())) });
    const [holder, waiter] = [await store(), await store(proxies.map((proxy) => proxy.url()))];
    const key = freshKey();
    const here = await listening(waiter, key);
    for (const proxy of proxies) proxy.reset();
    await eventually(() => expect(here.woken()).toBeGreaterThan(0));
    await eventually(async () => expect(await subscribers(key)).toEqual(servers.map(() => 1)));
    const before = here.woken();
    await acquireAndRelease(holder, key, waiter);
    await eventually(() => expect(here.woken()).toBeGreaterThan(before));
  });

  it('work with clients that have a `keyPrefix`', async () => {
    const client = (port: number): Redis => {
      const redis = new Redis(port, '127.0.0.1', { keyPrefix: 'app:' });
      open.push({ close: async () => redis.disconnect() });
      return redis;
    };
    const nodes = (): Redis[] => servers.map(({ port }) => client(port));
    const [holder, waiter] = [await store(nodes()), await store(nodes())];
    const key = freshKey();
    const here = await listening(waiter, key);
    await acquireAndRelease(holder, key, waiter);
    await eventually(() => expect(here.woken()).toBe(1));
  });

  it('are not needed: a caller whose user may not subscribe polls', async () => {
    const nodes = await Promise.all(
      servers.map(async ({ port }) => {
        const admin = new Redis(port, '127.0.0.1');
        await admin.call('ACL', 'SETUSER', 'deaf', 'on', '>secret', '~*', '+@all', '-subscribe', 'resetchannels');
        admin.disconnect();
        return { host: '127.0.0.1', port, username: 'deaf', password: 'secret' };
      }),
    );
    const [holder, waiter] = [await createManager(nodes), await createManager(nodes)];
    const key = freshKey();
    const lock = await holder.acquire(key);
    const next = waiter.acquire(key, { wait: '30s' });
    await lock.release();
    expect((await next).held).toBe(true);
  });
});

describe('onceQuorumNotified', () => {
  it('wakes once, when enough nodes have reported the same release', () => {
    let woken = 0;
    const listener = onceQuorumNotified(2, () => woken++);
    listener('a');
    listener('b');
    expect(woken).toBe(0);
    listener('a');
    expect(woken).toBe(1);
    listener('a');
    listener('b');
    expect(woken).toBe(2);
  });

  it('wakes each time enough nodes may have lost messages', () => {
    let woken = 0;
    const listener = onceQuorumNotified(2, () => woken++);
    for (let times = 0; times < 4; times++) listener(undefined);
    expect(woken).toBe(2);
  });

  it('uses limited memory for releases that only some nodes report', () => {
    const listener = onceQuorumNotified(2, () => undefined);
    for (let owner = 0; owner < 10_000; owner++) listener(String(owner));
    let woken = 0;
    const other = onceQuorumNotified(2, () => woken++);
    for (let owner = 0; owner < 1000; owner++) other(String(owner));
    other('last');
    other('last');
    expect(woken).toBe(1);
  });
});
