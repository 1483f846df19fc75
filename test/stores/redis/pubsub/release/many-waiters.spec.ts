import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { getEventListeners } from 'node:events';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { LockManager } from '../../../../../lib/manager/lock-manager.js';
import type { LockOptions } from '../../../../../lib/locks/lock.options.js';
import { connectRedis } from '../../../../../lib/stores/redis/connect-redis.js';
import { releaseChannel } from '../../../../../lib/stores/redis/node/key-names.js';
import { eventually } from '../../../../support/eventually.js';
import { TimerWatch } from '../../../../support/processes/leaks.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../../../support/servers/redis-server.js';

const WAITERS = 500;
const MB = 2 ** 20;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

describe.each([1, 3])('500 waiting calls for a key on %i node(s)', (count) => {
  let servers: RedisServer[] = [];
  const open: LockManager[] = [];
  let keys = 0;
  const freshKey = (): string => `key:${++keys}`;

  beforeAll(async () => void (servers = await startRedisNodes(count)));
  afterEach(async () => void (await Promise.all(open.splice(0).map(async (manager) => manager.shutdown(2000)))));
  afterAll(() => stopAll(servers));

  async function manager(): Promise<LockManager> {
    const nodes = servers.map(({ url }) => url);
    const made = new LockManager(await connectRedis({ nodes, ttlMs: 30_000, nodeTimeout: '10s', quarantine: 0 }));
    open.push(made);
    return made;
  }

  async function ask<T>(question: (redis: Redis) => Promise<T>): Promise<T[]> {
    return Promise.all(
      servers.map(async ({ port }) => {
        const redis = new Redis(port, '127.0.0.1');
        return question(redis).finally(() => redis.disconnect());
      }),
    );
  }

  async function scriptCalls(): Promise<number> {
    const infos = await ask(async (redis) => redis.info('commandstats'));
    return Math.max(...infos.map((info) => Number(/cmdstat_evalsha:calls=(\d+)/.exec(info)?.[1] ?? 0)));
  }

  /** Resolves when the nodes know that callers wait for the key. */
  async function waitersKnown(key: string): Promise<void> {
    await eventually(async () => {
      const seen = await ask(async (redis) => {
        const [, listeners] = (await redis.pubsub('NUMSUB', releaseChannel(key))) as [string, number];
        return Number(listeners) > 0 || ((await redis.get(releaseChannel(key))) ?? '') !== '';
      });
      expect(seen).toEqual(servers.map(() => true));
    });
  }

  it('get it in order, with as few commands per call as two calls, and without warnings of Node.js', async () => {
    const warnings: Error[] = [];
    const warned = (warning: Error): void => void warnings.push(warning);
    process.on('warning', warned);
    const controller = new AbortController();
    const perGrant: number[] = [];
    for (const waiters of [2, WAITERS]) {
      const [holding, waiting] = [await manager(), await manager()];
      const key = freshKey();
      const holder = await holding.acquire(key);
      const order: number[] = [];
      const options: LockOptions = { wait: '60s', signal: controller.signal };
      const all = Array.from({ length: waiters }, (_, index) =>
        waiting.withLock(key, options, () => void order.push(index)),
      );
      await waitersKnown(key);
      const before = await scriptCalls();
      await holder.release();
      await Promise.all(all);
      perGrant.push((await scriptCalls()) - before);
      expect(order).toEqual(all.map((_, index) => index));
      perGrant.push(perGrant.pop()! / waiters);
    }
    process.off('warning', warned);
    expect(warnings).toEqual([]);
    const [ofTwo, ofMany] = perGrant as [number, number];
    // At most a release and an attempt, and on a busy machine another attempt.
    expect(ofMany).toBeLessThan(2.5);
    expect(ofMany).toBeLessThanOrEqual(ofTwo + 0.5);
  });

  it('leave no memory, timer, listener, subscription or key behind when they are aborted', async () => {
    const [holding, waiting] = [await manager(), await manager()];
    const key = freshKey();
    const holder = await holding.acquire(key);
    // A majority is enough for the lock. A node without it would keep the mark of the waiting calls until that expires.
    await eventually(async () =>
      expect(await ask((redis) => redis.exists(`lock:{${key}}`))).toEqual(servers.map(() => 1)),
    );
    const timers = new TimerWatch();
    const abortedWaits = async (): Promise<void> => {
      const shared = new AbortController();
      const own = Array.from({ length: WAITERS / 2 }, () => new AbortController());
      const signals = [...own, ...own.map(() => shared)].map(({ signal }) => signal);
      const all = signals.map((signal) => waiting.acquire(key, { wait: '60s', signal }));
      const ends = Promise.allSettled(all);
      await waitersKnown(key);
      expect(getEventListeners(shared.signal, 'abort')).toHaveLength(1);
      for (const controller of [shared, ...own]) controller.abort(new Error('enough'));
      for (const end of await ends) expect(end).toMatchObject({ reason: { message: 'enough' } });
      expect(signals.flatMap((signal) => getEventListeners(signal, 'abort'))).toEqual([]);
    };
    try {
      for (let round = 0; round < 5; round++) await abortedWaits();
      // An attempt after a pause can also start the timer that all requests of a node share. That one ends by itself.
      const left = (await timers.active('wait-queue')).filter((stack) => !stack.includes('in-flight-batch'));
      expect(left).toEqual([]);
    } finally {
      timers.stop();
    }
    const used = (): number => {
      collectGarbage();
      return process.memoryUsage().heapUsed;
    };
    const before = used();
    for (let round = 0; round < 20; round++) await abortedWaits();
    // This detects a leak of 200 bytes for each of the 10,000 calls.
    expect(used() - before).toBeLessThan(2 * MB);
    await holder.release();
    await eventually(async () => {
      expect(await ask(async (redis) => redis.keys('*'))).toEqual(servers.map(() => expect.arrayContaining([])));
      const left = (await ask(async (redis) => redis.keys('*'))).flat().filter((name) => name.includes(`{${key}}`));
      expect(new Set(left)).toEqual(new Set([`lock:{${key}}:fence`]));
      const listeners = await ask(async (redis) => redis.pubsub('NUMSUB', releaseChannel(key)));
      expect(listeners.map((answer) => Number((answer as [string, number])[1]))).toEqual(servers.map(() => 0));
    });
  });
});
