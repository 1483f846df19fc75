import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import { probeKey, RedisComparison, RedisHealth } from '../../../lib/stores/failover/redis-health.js';
import type { FailoverRecord } from '../../../lib/stores/fallback-store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { HangDetector } from '../../../lib/stores/redis/node/hang-detector.js';
import type { RedlockStore } from '../../../lib/stores/redis/redlock.store.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';
import { checkContract } from '../../support/locks/contract-at-once.js';
import { eventually } from '../../support/eventually.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { on } from '../../support/clients/on-redis.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { forTest, openRedis, TTL_MS } from './open-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

/** Returns a client whose scripts begin with `prelude`, to imitate the Lua of another server. */
function clientOf({ port }: { port: number }, prelude?: string): Redis {
  const client = new Redis(port, '127.0.0.1').on('error', () => undefined);
  onTestFinished(() => client.disconnect());
  if (prelude === undefined) return client;
  return Object.assign(client, {
    eval: (text: string, ...args: string[]) => client.call('EVAL', `${prelude}\n${text}`, ...args),
    evalsha: () => Promise.reject(new Error('NOSCRIPT')),
  });
}

describe('A sharded Redis behind one address', () => {
  let cluster: RedisCluster;
  beforeAll(async () => void (cluster = await RedisCluster.start({ primaries: 1 })));
  afterAll(() => cluster?.stop());

  it('is accepted as the only server of its Cluster if the prefix has a hash tag', async () => {
    const { locks } = await openRedis([{ host: '127.0.0.1', port: cluster.servers[0]!.port, keyPrefix: '{app}:' }]);
    expect(await locks.withLock('k', async () => 'ran')).toBe('ran');
  });

  /** The server has all slots, and the client hides that it is a Cluster. */
  function proxied(): Redis {
    const client = clientOf(cluster.servers[0]!);
    const info = client.info.bind(client) as (...args: unknown[]) => Promise<string>;
    return Object.assign(client, {
      info: async (...args: unknown[]) => (await info(...args)).replace('cluster_enabled:1', ''),
    });
  }

  /** Like a database that gets more shards while the application runs. */
  async function openBeforeSharding(): Promise<RedlockStore> {
    const client = proxied();
    const checks = jest.spyOn(client, 'eval').mockResolvedValue(0);
    const { store } = await openRedis([client]);
    checks.mockRestore();
    return store;
  }

  it('fulfils the store contract', () => {
    return checkContract(() => connectRedis({ nodes: [proxied()], ttlMs: TTL_MS, nodeTimeout: '5s' }));
  });

  it.each([
    ['at startup', async () => (await openRedis([proxied()])).store],
    ['later', openBeforeSharding],
  ])('grants and renews many keys at once if it is sharded %s', async (name, open) => {
    const [store, renewing] = [await open(), await open()];
    const keys = Array.from({ length: 20 }, (_, index) => `${name}:${index}`);
    const results = await Promise.all(keys.map((key) => store.acquire(key, 'o', TTL_MS)));
    expect(results).toMatchObject(keys.map(() => ({ acquired: true })));
    const answers: unknown[] = [];
    const note = (answer: unknown): void => void answers.push(answer);
    const lock = { owner: 'o', renewals: 0, hasEnded: false, renewalAnswered: note, renewalFailed: note };
    renewing.renewMany(
      keys.map((key) => ({ key, ...lock })),
      TTL_MS,
    );
    await eventually(() => expect(answers).toEqual(keys.map(() => true)));
    expect(await store.checkHealth()).toMatchObject({ status: 'up' });
  });

  it('is refused with a quarantine', async () => {
    await expect(openRedis([proxied()], { quarantine: 30 })).rejects.toThrow(/sharded.*`quarantine: 0`/);
  });
});

describe('A server that only reports a Cluster', () => {
  it('grants locks, like the emulated cluster mode of Dragonfly', async () => {
    const client = clientOf(await forTest(RedisServer.start()));
    const info = client.info.bind(client) as (...args: unknown[]) => Promise<string>;
    Object.assign(client, {
      info: async (...args: unknown[]) => (await info(...args)).replace('cluster_enabled:0', 'cluster_enabled:1'),
    });
    const { locks, logged } = await openRedis([client]);
    expect(await locks.withLock('k', async () => 'ran')).toBe('ran');
    expect(logged).toEqual([]);
  });

  it('grants locks with a hash tag in the prefix if it is Dragonfly', async () => {
    const client = clientOf(await forTest(RedisServer.start()));
    const info = client.info.bind(client) as (...args: unknown[]) => Promise<string>;
    const asDragonfly = 'cluster_enabled:1\r\ndragonfly_version:df-v1.39.0';
    Object.assign(client, {
      info: async (...args: unknown[]) => (await info(...args)).replace('cluster_enabled:0', asDragonfly),
    });
    client.options.keyPrefix = '{app}:';
    const { locks } = await openRedis([client]);
    expect(await locks.withLock('k', async () => 'ran')).toBe('ran');
  });
});

describe('A server with another Lua', () => {
  it('is down if its SET lacks an option that grants need, as in Garnet', async () => {
    const prelude = `
      local function call(...)
        for _, argument in ipairs({ ... }) do if argument == 'PXAT' then error('ERR unknown option') end end
        return redis.call(...)
      end
      local redis = { call = call, pcall = redis.pcall }`;
    const { store } = await openRedis([clientOf(await forTest(RedisServer.start()), prelude)]);
    await expect(store.acquire('k', 'o', TTL_MS)).rejects.toThrow('unknown option');
    expect(await store.checkHealth()).toMatchObject({
      status: 'down',
      nodes: [{ reason: expect.stringContaining('unknown option') }],
    });
  });

  it('queues callers and admits readers if min and max convert no text, as in Lua 5.4', async () => {
    const server = await forTest(RedisServer.start());
    const prelude = `
      local function strict(pick) return function(a, b) assert(type(a) == type(b)) return pick(a, b) end end
      local math = { floor = math.floor, ceil = math.ceil, min = strict(math.min), max = strict(math.max) }`;
    const { store } = await openRedis([clientOf(server, prelude)]);
    expect(await store.shared.acquire('k', 'first', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.shared.acquire('k', 'last', 2 * TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.shared.renew('k', 'first', TTL_MS)).toBe(true);
    expect(await store.shared.release('k', 'last')).toBe(true);
    await store.acquire('busy', 'writer', TTL_MS);
    expect(await store.shared.acquire('busy', 'reader', TTL_MS)).toMatchObject({ acquired: false });
  });

  it.each(['TIME', 'EVALSHA'])('names %s at startup if it lacks the command', async (command) => {
    const server = await forTest(RedisServer.start({ args: ['--rename-command', command, ''] }));
    const { store, logged } = await openRedis([server.url]);
    expect(logged).toEqual([expect.stringContaining(`does not offer ${command}`)]);
    await expect(store.acquire('k', 'o', TTL_MS)).rejects.toMatchObject({ causes: [{ permanent: true }] });
    expect(await store.checkHealth()).toMatchObject({ status: 'down' });
  });

  it('works without PUBLISH, and says so', async () => {
    const server = await forTest(RedisServer.start({ args: ['--rename-command', 'PUBLISH', ''] }));
    const { locks, logged } = await openRedis([server.url]);
    expect(logged).toEqual([expect.stringContaining('does not offer PUBLISH')]);
    expect(await locks.withLock('k', async () => 'ran')).toBe('ran');
  });
});

describe('The health of a Redis that refuses writes', () => {
  it('is down on a replica, with a warning at startup, and up after its promotion', async () => {
    const primary = await forTest(RedisServer.start({ args: ['--repl-diskless-sync-delay', '600'] }));
    const replica = await forTest(RedisServer.start({ args: ['--replicaof', '127.0.0.1', String(primary.port)] }));
    const { store, logged } = await openRedis([replica.url]);
    expect(logged).toEqual([expect.stringMatching(/READONLY.*address of the primary/)]);
    expect(await store.checkHealth()).toMatchObject({
      status: 'down',
      nodes: [{ reason: expect.stringContaining('READONLY') }],
    });
    await on(replica, (redis) => redis.replicaof('NO', 'ONE'));
    await eventually(async () => expect(await store.checkHealth()).toMatchObject({ status: 'up' }));
  });

  it.each([
    ['maxmemory', 'OOM'],
    ['min-replicas-to-write', 'NOREPLICAS'],
  ])('is down while %s prevents locks', async (setting, error) => {
    const server = await forTest(RedisServer.start());
    const { store } = await openRedis([server.url]);
    await on(server, (redis) => redis.config('SET', setting, '1'));
    expect(await store.checkHealth()).toMatchObject({
      status: 'down',
      nodes: [{ reason: expect.stringContaining(error) }],
    });
  });
});

describe('A connection that was dropped while the process was frozen', () => {
  const startProxy = async (): Promise<TcpProxy> => forTest(TcpProxy.start((await forTest(RedisServer.start())).port));

  it.each([
    ['a URL', 1, (url: string) => url],
    ['node-redis', 1, (url: string) => createClient({ url })],
    ['three nodes', 3, (url: string) => url],
  ])('does not fail the first lock with %s', async (_, count, toNode) => {
    const proxies = await Promise.all(Array.from({ length: count }, startProxy));
    const { store, locks } = await openRedis(proxies.map((proxy) => toNode(proxy.url())));
    for (const [index, options] of [{}, { once: 'work', rememberFor: '1d' }, { mode: 'shared' as const }].entries()) {
      await eventually(async () => expect(await store.checkHealth()).toMatchObject({ status: 'up' }));
      for (const proxy of proxies) proxy.reset();
      expect(await locks.withLock(`k${index}`, options, async () => 'ran')).toBe('ran');
    }
  });

  it('fails the lock without a timeout if the server is gone', async () => {
    const proxy = await startProxy();
    const { store } = await openRedis([proxy.url()]);
    proxy.cut();
    await expect(store.acquire('k', 'o', TTL_MS)).rejects.toThrow(/connection lost|not connected/);
  });

  it('is replaced early if it is silent, and the server answers on a second one', async () => {
    const client = clientOf(await forTest(RedisServer.start()));
    await client.ping();
    const runtime = new ManualRuntime();
    const [duplicate, disconnect] = [jest.spyOn(client, 'duplicate'), jest.spyOn(client, 'disconnect')];
    new HangDetector(client, runtime.timers).requestTimedOut();
    await runtime.advance(200);
    const second = duplicate.mock.results[0]!.value as Redis;
    await second.ping();
    expect(disconnect).not.toHaveBeenCalled();
    await runtime.advance(200);
    expect(disconnect).toHaveBeenCalledWith(true);
    await eventually(() => expect(second.status).toBe('end'));
  });
});

describe('An idle instance with a fallback', () => {
  it('sends Redis one command per check, and still notices that it refuses locks', async () => {
    const client = clientOf(await forTest(RedisServer.start()));
    const { store } = await openRedis([client]);
    const health = new RedisHealth(store, toFailoverSettings({ returnAfter: 0 }), 'pod', systemRuntime);
    const comparison = new RedisComparison(store, health, systemRuntime.clock, () => undefined);
    const record = { state: 'REDIS', leaseMs: 6000, instances: { peer: 'pod' } } as FailoverRecord;
    const check = (): Promise<void> => health.probe().then(() => comparison.compare(record));
    await check();
    const evalsha = jest.spyOn(client, 'evalsha');
    for (let round = 0; round < 5; round++) await check();
    expect(evalsha).toHaveBeenCalledTimes(5);
    expect(await store.inspect(probeKey('pod'))).toMatchObject({ locked: false });
    await client.config('SET', 'maxmemory', '1');
    await check();
    expect(health.downReason).toContain('OOM');
  });
});
