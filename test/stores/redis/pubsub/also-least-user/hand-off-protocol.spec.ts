import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { hash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { systemRuntime, type Runtime } from '../../../../../lib/common/runtime.js';
import { LockManager } from '../../../../../lib/manager/lock-manager.js';
import type { Lock } from '../../../../../lib/locks/lock.js';
import type { LockOptions } from '../../../../../lib/locks/lock.options.js';
import { connectRedis } from '../../../../../lib/stores/redis/connect-redis.js';
import { releaseChannel } from '../../../../../lib/stores/redis/node/key-names.js';
import { HAND_OFF_MS } from '../../../../../lib/stores/redis/node/lua.js';
import type { RedisNodeEntry } from '../../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../../support/eventually.js';
import { RedisServer, stopAll } from '../../../../support/servers/redis-server.js';

const LONG_MS = 600_000;
/** Waiting calls don't poll, so only a message can wake them. */
const sleepy: Runtime = {
  ...systemRuntime,
  timers: {
    start: (callback, delayMs, keepAlive) =>
      systemRuntime.timers.start(callback, keepAlive && delayMs <= 1000 ? LONG_MS : delayMs, keepAlive),
  },
};

/** Receives no messages. */
class DeafRedis extends Redis {
  override duplicate(...args: Parameters<Redis['duplicate']>): Redis {
    const deaf = super.duplicate(...args);
    const { on } = deaf;
    deaf.on = (event: string | symbol, listener: (...args: any[]) => void) =>
      event === 'message' ? deaf : on.call(deaf, event, listener);
    return deaf;
  }
}

/** Loses commands while `isLossy` is set. */
class LossyRedis extends Redis {
  isLossy = false;
  lostCommands = 0;

  override evalsha(...args: [sha: string, keyCount: number, ...rest: any[]]): Promise<unknown> {
    if (this.isLossy) this.lostCommands++;
    return this.isLossy ? Promise.reject(new Error('lost')) : super.evalsha(...args);
  }
}

describe('A key on a single Redis', () => {
  let server: RedisServer | undefined;
  let redis: Redis;
  const managers: LockManager[] = [];
  const clients: Redis[] = [];
  let keys = 0;
  const freshKey = (): string => `key:${++keys}`;
  const nameOf = (key: string): string => `lock:{${key}}`;

  beforeAll(async () => {
    server = await RedisServer.start();
    redis = new Redis(server.port, '127.0.0.1');
  });
  afterEach(async () => {
    await Promise.all(managers.splice(0).map(async (manager) => manager.shutdown(2000)));
    for (const client of clients.splice(0)) client.disconnect();
  });
  afterAll(async () => {
    redis?.disconnect();
    await stopAll(server);
  });

  async function createManager(node: RedisNodeEntry = server!.url, runtime?: Runtime): Promise<LockManager> {
    const made = new LockManager(await connectRedis({ nodes: [node], ttlMs: 30_000, nodeTimeout: '10s' }), {}, runtime);
    managers.push(made);
    return made;
  }

  const queueOf = async (key: string): Promise<string[]> =>
    ((await redis.get(releaseChannel(key))) ?? '').split(' ').filter(Boolean);

  /** Waits for the key, and resolves when the call is in the queue. */
  async function joinQueue(of: LockManager, key: string, options = {}): Promise<{ readonly lock: Promise<Lock> }> {
    const before = (await queueOf(key)).length;
    const lock = of.acquire(key, { wait: '60s', ...options });
    lock.catch(() => undefined);
    await eventually(async () => expect(await queueOf(key)).toHaveLength(before + 1));
    return { lock };
  }

  /** Resolves when a queued call has no open request. A new subscription wakes it twice, so it makes two attempts. */
  async function finishAttempts(of: LockManager, key: string): Promise<void> {
    for (let attempt = 0; attempt < 2; attempt++) {
      // After this reply, the attempt has its reply, too. Both can arrive together, so the call still has to process its own.
      await of.inspect(key);
      await nextTurn();
    }
  }

  it.each<[string, string[], LockOptions]>([
    ['one key', ['a'], {}],
    ['one key without `autoRenew`', ['a'], { autoRenew: false }],
    ['several keys', ['a', 'b'], {}],
    ['a slot', ['a'], { slots: 1 }],
    ['a reader', ['a'], { mode: 'shared' }],
  ])('starts with its whole ttl after a hand-off: %s', async (_name, names, options) => {
    const prefix = freshKey();
    const keys = names.map((name) => prefix + name);
    const holder = await (await createManager()).acquire(keys, { ...options, mode: 'exclusive' });
    const next = (await createManager(server!.url, sleepy)).acquire(keys, { ...options, wait: '2m', ttl: '10m' });
    await eventually(async () => expect(await queueOf(holder.key)).toHaveLength(1));
    await holder.release();
    const lock = await next;
    expect(lock.remaining).toBeGreaterThan(LONG_MS / 2);
    for (const key of lock.keys) expect(await redis.pttl(nameOf(key))).toBeGreaterThan(LONG_MS / 2);
    expect(await lock.release()).toBe(true);
  });

  it('is reserved for the first attempt in the queue, until the next attempt of the same caller picks it up', async () => {
    const store = await connectRedis({ nodes: [server!.url], ttlMs: 30_000, nodeTimeout: '10s' });
    try {
      const key = freshKey();
      await new Promise<void>((resolve) => store.onRelease(key, resolve, 'p/any'));
      const woken: string[] = [];
      const place = (name: string) => ({ joinsQueue: true, wake: () => void woken.push(name) });
      const first = (await store.acquire(key, 'p/first', 30_000, place('first'))) as { fencingToken: number };
      await store.acquire(key, 'p/left', 30_000, place('left'));
      store.leaveQueue!(key, 'p/left');
      await store.acquire(key, 'p/second', 30_000, place('second'));
      await redis.set(releaseChannel(key), (await queueOf(key))[0]!.replace(`/${HAND_OFF_MS}/`, `/${LONG_MS}/`));
      await store.release(key, 'p/first');
      await eventually(() => expect(woken).toEqual(['second']));
      expect(await redis.get(nameOf(key))).toBe('p/second');
      const pickup = await store.acquire(key, 'p/third', 30_000, { ...place('third'), previousOwner: 'p/second' });
      expect(pickup.acquired && pickup.fencingToken).toBeGreaterThan(first.fencingToken);
      expect(await redis.get(nameOf(key))).toBe('p/third');
    } finally {
      await store.close();
    }
  });

  it('is not handed to processes whose connection has ended', async () => {
    const key = freshKey();
    const holder = await (await createManager()).acquire(key);
    await redis.set(releaseChannel(key), 'dead/1/5000/secret dead/2/5000/secret');
    const next = await joinQueue(await createManager(server!.url, sleepy), key);
    await holder.release();
    expect(await (await next.lock).release()).toBe(true);
  });

  it('goes to the next attempt when a process receives the hand-off and does not react', async () => {
    const key = freshKey();
    const hung = redis.duplicate();
    clients.push(hung);
    const messages: string[] = [];
    hung.on('message', (_channel, message) => messages.push(message));
    await hung.subscribe('lock:turn:hung');
    const holder = await (await createManager()).acquire(key);
    await redis.set(releaseChannel(key), 'hung/1/1900/secret');
    const next = await joinQueue(await createManager(), key);
    await holder.release();
    await eventually(() => expect(messages).toEqual([`hung/1  ${hash('sha1', 'hung/1  secret')}`]));
    expect(await redis.get(nameOf(key))).toBe('hung/1');
    expect(await redis.pttl(nameOf(key))).toBeLessThanOrEqual(1900);
    expect((await next.lock).fencingToken).toBeGreaterThan(holder.fencingToken);
  });

  it('is handed over with a client that has a `keyPrefix`, on a channel with this prefix', async () => {
    const key = freshKey();
    const prefixed = (keyPrefix: string): Redis => {
      const client = new Redis(server!.port, '127.0.0.1', { keyPrefix });
      clients.push(client);
      return client;
    };
    const holder = await (await createManager(prefixed('lock:{app}:'))).acquire(key);
    const next = (await createManager(prefixed('lock:{app}:'), sleepy)).acquire(key, { wait: '60s' });
    await eventually(async () => expect(await redis.get(`lock:{app}:${releaseChannel(key)}`)).toMatch(/\/\d+\/\S+$/));
    const channels = (await redis.pubsub('CHANNELS', 'lock:{app}:lock:turn:?*')) as string[];
    expect(channels).toHaveLength(1);
    await holder.release();
    expect(await (await next).release()).toBe(true);
  });

  it('is released at once by a process whose waiting call has ended, if the request to leave the queue was lost', async () => {
    const key = `${freshKey()} {with} 100 % of everything`;
    const holder = await (await createManager()).acquire(key);
    const lossy = new LossyRedis(server!.port, '127.0.0.1');
    clients.push(lossy);
    const controller = new AbortController();
    const waiter = await createManager(lossy, sleepy);
    const gone = await joinQueue(waiter, key, { signal: controller.signal });
    await finishAttempts(waiter, key);
    lossy.isLossy = true;
    controller.abort(new Error('enough'));
    await expect(gone.lock).rejects.toThrow('enough');
    expect(lossy.lostCommands).toBe(1);
    lossy.isLossy = false;
    // The key would be kept for this time.
    const [entry] = (await queueOf(key)) as [string];
    await redis.set(releaseChannel(key), entry.replace(`/${HAND_OFF_MS}/`, `/${LONG_MS}/`));
    const next = await joinQueue(await createManager(server!.url, sleepy), key);
    await holder.release();
    expect(await (await next.lock).release()).toBe(true);
  });

  it('has rising tokens after a hand-off without a fence', async () => {
    const key = freshKey();
    const holder = await (await createManager()).acquire(key);
    const next = await joinQueue(await createManager(server!.url, sleepy), key);
    await redis.del(`${nameOf(key)}:fence`);
    await holder.release();
    const lock = await next.lock;
    expect(lock.fencingToken).toBeGreaterThan(holder.fencingToken);
    await lock.release();
  });

  it('reaches its next holder when the subscriptions are killed during the release', async () => {
    const key = freshKey();
    const holder = await (await createManager()).acquire(key);
    const next = await joinQueue(await createManager(server!.url, sleepy), key);
    await Promise.all([redis.call('CLIENT', 'KILL', 'TYPE', 'pubsub'), holder.release()]);
    expect(await (await next.lock).release()).toBe(true);
  });

  it('reaches its next holder when messages are lost', async () => {
    const key = freshKey();
    const deaf = new DeafRedis(server!.port, '127.0.0.1');
    clients.push(deaf);
    const holder = await (await createManager()).acquire(key);
    const next = await joinQueue(await createManager(deaf), key);
    await holder.release();
    expect(await (await next.lock).release()).toBe(true);
  });

  it('is kept for an attempt that missed its message', async () => {
    const key = freshKey();
    const deaf = new DeafRedis(server!.port, '127.0.0.1');
    clients.push(deaf);
    const holder = await (await createManager()).acquire(key);
    const impatient = { ...systemRuntime, random: { ...systemRuntime.random, fraction: () => 0 } };
    const first = await joinQueue(await createManager(deaf, impatient), key);
    const second = await joinQueue(await createManager(), key);
    const order: string[] = [];
    const passing = [first, second].map(async ({ lock }, index) => {
      const held = await lock;
      order.push(['first', 'second'][index]!);
      await held.release();
    });
    await holder.release();
    await Promise.all(passing);
    expect(order).toEqual(['first', 'second']);
  });

  it('works together with clients that lock by `SET NX`', async () => {
    const key = freshKey();
    const plainly = (): Promise<unknown> => redis.set(nameOf(key), 'a plain holder', 'PX', 4000, 'NX');
    const holder = await (await createManager()).acquire(key);
    const next = await joinQueue(await createManager(), key);
    const pair = [await createManager(), await createManager()];
    expect(await plainly()).toBeNull();
    await holder.release();
    // After the hand-off it is still taken.
    expect(await plainly()).toBeNull();
    await (await next.lock).release();
    expect(await redis.type(nameOf(key))).toBe('none');
    expect(await plainly()).toBe('OK');
    // Locks of this module wait until the lease of the other client is over, and then get the key in order.
    const waiting = [await joinQueue(pair[0]!, key), await joinQueue(pair[1]!, key)];
    expect(await redis.get(nameOf(key))).toBe('a plain holder');
    const order: number[] = [];
    await Promise.all(
      waiting.map(async ({ lock }, index) => {
        const held = await lock;
        order.push(index);
        await held.release();
      }),
    );
    expect(order).toEqual([0, 1]);
  });

  it('has no queue left after a shutdown of the waiting process', async () => {
    const key = freshKey();
    const holder = await (await createManager()).acquire(key);
    const waiter = await createManager(server!.url, sleepy);
    const { lock } = await joinQueue(waiter, key);
    await finishAttempts(waiter, key);
    await waiter.shutdown(2000);
    await expect(lock).rejects.toMatchObject({ code: 'LOCK_SHUTDOWN' });
    await eventually(async () => expect(await queueOf(key)).toEqual([]));
    await holder.release();
  });

  it('goes to the next attempt if the first one is aborted during the release', async () => {
    const key = freshKey();
    const holder = await (await createManager()).acquire(key);
    const controller = new AbortController();
    const first = await joinQueue(await createManager(), key, { signal: controller.signal });
    const second = await joinQueue(await createManager(server!.url, sleepy), key);
    // Both at the same time: the key is handed to an attempt that nobody waits for.
    const released = holder.release();
    controller.abort(new Error('enough'));
    await released;
    await expect(first.lock).rejects.toThrow('enough');
    expect(await (await second.lock).release()).toBe(true);
  });
});
