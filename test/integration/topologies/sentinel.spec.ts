import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockBusyError } from '../../../lib/common/errors.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { reconnectAfterFailover } from '../../../lib/stores/redis/node/connection.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { RedisFixture, lockName } from '../../support/servers/redis-fixture.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisSentinel } from '../../support/servers/redis-sentinel.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';

const PASSWORD = 'of-the-servers';
const lab = new RedisFixture();
let sentinel: RedisSentinel;

// For each test another one: a primary that was killed would take a while to come back as a replica.
beforeEach(async () => {
  sentinel = await RedisSentinel.start({ password: PASSWORD });
}, 60_000);
afterEach(async () => {
  await lab.reset();
  await sentinel?.stop();
});

const entry = (): RedisNodeEntry => ({ ...sentinel.options, password: PASSWORD });
const client = (): RedisNodeEntry => lab.closeAfterTest(new Redis({ ...sentinel.options, password: PASSWORD }));

async function ask<T>(port: number, work: (redis: Redis) => Promise<T>): Promise<T> {
  const redis = new Redis(port, '127.0.0.1', { password: PASSWORD });
  return work(redis).finally(() => redis.disconnect());
}

describe('With Sentinel,', () => {
  it.each([
    ['a connection of our own', entry],
    ['a client of yours', client],
  ])(
    'a holder keeps its lock, and no other instance gets it, when the primary fails: %s',
    async (_, node) => {
      const [holder, other] = [
        await lab.createManager({ nodes: [node()] }),
        await lab.createManager({ nodes: [node()] }),
      ];
      const key = lab.key();
      await using lock = await holder.acquire(key, { ttl: '20s' });
      const before = await sentinel.primary();
      const owner = await ask(before.port, (redis) => redis.get(lockName(key)));
      await sentinel.waitForReplication();
      await before.kill();
      const after = await sentinel.waitForNewPrimary(before);
      await eventually(() => lock.renew());
      expect(lock.held).toBe(true);
      await eventually(() => expect(other.acquire(key)).rejects.toBeInstanceOf(LockBusyError));
      expect(await ask(after.port, (redis) => redis.get(lockName(key)))).toBe(owner);
      await lock.release();
      await using next = await eventually(() => other.acquire(key));
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    },
    120_000,
  );

  it("a holder loses its lock if the new primary doesn't have it, and the next token is still higher", async () => {
    const [holder, other] = [
      await lab.createManager({ nodes: [entry()] }),
      await lab.createManager({ nodes: [entry()] }),
    ];
    const key = lab.key();
    const before = await sentinel.primary();
    const replica = sentinel.servers.find((server) => server !== before)!;
    // It misses what the primary takes from now on.
    replica.freeze();
    await ask(before.port, (redis) => redis.call('CLIENT', 'KILL', 'TYPE', 'replica'));
    const lock = await holder.acquire(key, { ttl: '20s' });
    await before.kill();
    replica.thaw();
    await sentinel.waitForNewPrimary(before);
    await using next = await eventually(() => other.acquire(key));
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await eventually(() => expect(lock.signal.aborted).toBe(true));
    expect(lock.held).toBe(false);
    expect(next.held).toBe(true);
  }, 120_000);

  it.each([
    ['connections of our own', entry],
    ['clients of yours', client],
  ])(
    'a waiter is notified by the new primary after a manual failover: %s',
    async (_, node) => {
      const [holder, waiter] = [
        await lab.createManager({ nodes: [node()] }),
        await lab.createManager({ nodes: [node()] }),
      ];
      const key = lab.key();
      const lock = await holder.acquire(key, { ttl: '60s' });
      const next = waiter.acquire(key, { wait: '100s' });
      next.catch(() => undefined);
      const before = await sentinel.primary();
      const owner = await ask(before.port, (redis) => redis.get(lockName(key)));
      await sentinel.failOver();
      const { port } = await sentinel.primary();
      // The old primary stays one for a while, and serves the clients that are still connected to it.
      await eventually(
        async () => {
          expect(await ask(port, (redis) => redis.pubsub('CHANNELS', 'lock:turn:?*'))).toHaveLength(1);
          await ask(port, (redis) => redis.config('RESETSTAT'));
          await lock.renew();
          expect(await ask(port, (redis) => redis.info('commandstats'))).toMatch(/cmdstat_pexpire:calls=[12],/);
        },
        { timeoutMs: 60_000, everyMs: 100 },
      );
      await eventually(async () =>
        expect(await ask(port, (redis) => redis.get(`${lockName(key)}:free`))).toMatch(/\S+/),
      );
      await lock.release();
      // Handed on by the release itself, which it is only to who hears of it.
      expect(await ask(port, (redis) => redis.get(lockName(key)))).not.toBe(owner);
      await using taken = await next;
      expect(taken.fencingToken).toBeGreaterThan(lock.fencingToken);
    },
    120_000,
  );

  it('a closed store has no connections to the servers or the Sentinel', async () => {
    const [holder, waiter] = [
      await lab.createManager({ nodes: [entry()] }),
      await lab.createManager({ nodes: [entry()] }),
    ];
    const key = lab.key();
    const lock = await holder.acquire(key);
    const next = waiter.acquire(key, { wait: '20s' });
    await lock.release();
    await (await next).release();
    await lab.reset();
    const { port } = await sentinel.primary();
    await eventually(async () => {
      const list = String(await ask(port, (redis) => redis.call('CLIENT', 'LIST')));
      expect(list).not.toContain('name=nestjs-fenced-lock');
      const asked = new Redis(sentinel.port, '127.0.0.1');
      const seen = String(await asked.call('CLIENT', 'LIST').finally(() => asked.disconnect()));
      expect(seen.trim().split('\n')).toHaveLength(1);
    });
  });

  it('copies of a client without timeouts get past a Sentinel that hangs, and the log names the options', async () => {
    const hanging = await TcpProxy.start(sentinel.port);
    onTestFinished(() => hanging.close());
    const sentinels = [{ host: '127.0.0.1', port: hanging.port }, ...sentinel.options.sentinels];
    const redis = lab.closeAfterTest(new Redis({ ...sentinel.options, sentinels, password: PASSWORD }));
    await redis.ping();
    hanging.blackhole();
    const log: string[] = [];
    const store = await connectRedis({ nodes: [redis], ttlMs: 60_000, replicas: 1, log: (line) => log.push(line) });
    onTestFinished(() => store.close());
    expect(log[0]).toContain('`sentinelCommandTimeout: 2000` and `failoverDetector: true`');
    await new Promise<void>((resolve) => store.onRelease('k', resolve));
    await eventually(async () => expect(await store.acquire('k', 'o', 60_000)).toMatchObject({ acquired: true }));
  });

  it('errors contain the name of the group, because the address changes', async () => {
    const pod = await lab.createManager({ nodes: [client()] });
    const key = lab.key();
    const primary = await sentinel.primary();
    await ask(primary.port, (redis) => redis.config('SET', 'maxmemory', '1'));
    try {
      await expect(pod.acquire(key)).rejects.toMatchObject({
        causes: [{ node: `locks of sentinel 127.0.0.1:${sentinel.port}`, reason: expect.stringContaining('OOM') }],
      });
    } finally {
      await ask(primary.port, (redis) => redis.config('SET', 'maxmemory', '0'));
    }
  });

  it('a client connects even if a Sentinel announces a failover at the same time', async () => {
    const redis = lab.closeAfterTest(new Redis({ ...sentinel.options, password: PASSWORD }));
    redis.on('error', () => undefined);
    const next = (event: string) => new Promise((resolve) => redis.once(event, resolve));
    const { connector } = redis as unknown as { connector: { disconnect(): void } };
    const stopReconnecting = reconnectAfterFailover(redis);
    try {
      await next('ready');
      redis.disconnect(true);
      await next('connecting');
      // What ioredis does on such an announcement. The client then ends for good.
      connector.disconnect();
      await next('end');
      await eventually(() => expect(redis.status).toBe('ready'));
    } finally {
      // Otherwise the closed client would look for its Sentinel during all later tests of this process.
      stopReconnecting();
    }
  });
});
