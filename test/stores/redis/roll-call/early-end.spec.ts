import { describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockUnavailableError } from '../../../../lib/common/errors.js';
import { failureBehind } from '../../../../lib/common/node-failure.js';
import { systemRuntime, type Runtime } from '../../../../lib/common/runtime.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisReplicas } from '../../../support/servers/redis-replicas.js';
import { expectEarlyEnd, expectFullPause, open, readEntries, save, settle } from './instances.js';
import { startProxy, startRedis, TTL_MS, type Instance } from './instances.js';

async function findRetryAfterMs({ store }: Instance): Promise<number | undefined> {
  const error = (await store.acquire('new', 'owner', 1000).catch((thrown: unknown) => thrown)) as LockUnavailableError;
  return failureBehind(error.causes[0]!).retryAfterMs;
}

/** Returns a runtime whose wall clock a test can move ahead, as a suspended machine finds it. */
function suspendable(): { readonly runtime: Runtime; suspend(ms: number): void } {
  let aheadMs = 0;
  const clock = { ...systemRuntime.clock, wall: () => Date.now() + aheadMs };
  return { runtime: { ...systemRuntime, clock }, suspend: (ms) => void (aheadMs += ms) };
}

describe('The pause after a restart', () => {
  it.each([
    ['the default options', {}],
    ['`quarantine: 0`', { quarantine: 0 }],
  ])('stays while a holder with %s is away, also after another restart', async (_, options) => {
    const server = await startRedis();
    const [other, proxy] = [await open(server.url), await startProxy(server)];
    await save(server);
    const holder = await open(proxy.url(), options);
    await holder.store.acquire('report', 'holder', TTL_MS);
    await settle();
    proxy.cut();
    for (let restarts = 0; restarts < 2; restarts++) {
      await server.restart();
      await expectFullPause(other);
    }
  });

  it('ends when a missing holder is back, and advises clients to ask again after 3 s until then', async () => {
    const server = await startRedis();
    const proxy = await startProxy(server);
    const [other, holder] = [await open(server.url), await open(proxy.url())];
    await holder.store.acquire('report', 'holder', TTL_MS);
    await settle();
    proxy.cut();
    await server.restart();
    expect([await other.ask(), await findRetryAfterMs(other)]).toEqual(['paused', 3000]);
    await proxy.pass();
    await expectEarlyEnd(other);
    expect(await other.ask('report')).toBe('busy');
  });

  it('stays after a flush, and advises clients to wait for its end', async () => {
    const server = await startRedis();
    const instance = await open(server.url);
    await on(server, (redis) => redis.flushdb());
    await expectFullPause(instance);
    expect(await findRetryAfterMs(instance)).toBeGreaterThan(TTL_MS - 60_000);
  });

  it('stays for the `minHold` of an instance that has closed', async () => {
    const server = await startRedis();
    const [other, script] = [await open(server.url), await open(server.url)];
    await script.locks.withLock('mail', { minHold: '5m' }, () => undefined);
    await script.store.close();
    await settle();
    await server.restart();
    await expectFullPause(other);
  });

  it("doesn't wait for an instance that has closed without a lock, nor for one that only reads", async () => {
    const server = await startRedis();
    const [other, script] = [await open(server.url), await open(server.url)];
    await open(server.url, { readOnly: true });
    await script.locks.withLock('import', () => undefined);
    await script.store.close();
    await settle();
    await server.restart();
    await expectEarlyEnd(other);
  });

  it('stays until a reader has ended', async () => {
    const server = await startRedis();
    const instance = await open(server.url);
    const reader = await instance.locks.acquire('catalog', { mode: 'shared' });
    await server.restart();
    await expectFullPause(instance);
    await reader.release();
    await expectEarlyEnd(instance);
  });

  it('stays for the lease of a reader whose renewal Redis has refused', async () => {
    const server = await startRedis();
    const instance = await open(server.url);
    const reader = await instance.locks.acquire('catalog', { mode: 'shared' });
    await server.restart();
    await eventually(() => expect(reader.renew()).rejects.toMatchObject({ code: 'LOCK_LOST' }));
    await expectFullPause(instance);
  });

  it.each([5000, -5000])(
    'stays if the clock of an instance differs by %i ms, so that tokens still rise',
    async (ms) => {
      const server = await startRedis();
      const { runtime, suspend } = suspendable();
      suspend(ms);
      const instance = await open(server.url, {}, (options) => connectRedis(options, runtime));
      await settle();
      await server.restart();
      await expectFullPause(instance);
    },
  );

  it('stays if an instance whose clock is ahead has just left', async () => {
    const server = await startRedis();
    const { runtime, suspend } = suspendable();
    suspend(10_000);
    const instance = await open(server.url);
    await (await open(server.url, {}, (options) => connectRedis(options, runtime))).store.close();
    await settle();
    await server.restart();
    await expectFullPause(instance);
  });

  it('ends early on a server that was flushed before its first use', async () => {
    const server = await startRedis();
    await on(server, (redis) => redis.flushall());
    const instance = await open(server.url);
    await settle();
    await server.restart();
    await expectEarlyEnd(instance);
  });

  it('ends early on data that a release without a roll call has used, and keeps what 0.11.0 has noted', async () => {
    const server = await startRedis();
    const roster = JSON.stringify({ entries: {}, hasOldRelease: true });
    await on(server, (redis) => redis.mset('lock:protocol', '1', 'lock:roster', roster));
    const instance = await open(server.url);
    await settle();
    await save(server);
    await server.restart();
    await expectEarlyEnd(instance);
    expect(await on(server, (redis) => redis.get('lock:roster'))).toContain('"hasOldRelease":true');
  });

  it('ends early after a switchover behind one address, although an instance is idle', async () => {
    const group = await RedisReplicas.start();
    onTestFinished(() => group.stop());
    const [busy, idle] = [await open(group.url), await open(group.url)];
    await idle.store.acquire('report', 'holder', TTL_MS);
    await settle();
    await group.switchOver();
    await expectEarlyEnd(busy);
    expect(await busy.ask('report')).toBe('busy');
  });

  it('ends early if idle clients without a ready check connect while Redis loads its snapshot', async () => {
    const args: string[] = [];
    const server = await startRedis({ args });
    await on(server, (redis) => redis.mset(Array.from({ length: 1000 }, (_, index) => [`cache:${index}`, 1]).flat()));
    const idle = await open({ port: server.port, host: '127.0.0.1', enableReadyCheck: false });
    await settle();
    await save(server);
    args.push('--key-load-delay', '1000', '--loading-process-events-interval-bytes', '1024');
    await server.restart();
    await eventually(() => expect(idle.log.at(-1)).toContain('its pause has ended'));
  });

  it('ends for its observers if Redis comes back with a policy that allows no pause', async () => {
    const args: string[] = [];
    const server = await startRedis({ args });
    const instance = await open(server.url, { allowEviction: true });
    const events: string[] = [];
    const ignore = (): void => undefined;
    const [writeBack, pauseEnded] = [async () => void events.push('began'), () => void events.push('ended')];
    instance.store.observe({ nodeDown: ignore, nodeUp: ignore, failoverStateChanged: ignore, writeBack, pauseEnded });
    args.push('--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru');
    await server.restart();
    await expectEarlyEnd(instance);
    await settle();
    expect(events.at(-1)).toBe('ended');
  });

  it('stays until each instance has written its other data back', async () => {
    const server = await startRedis();
    const instance = await open(server.url);
    let isWritten = false;
    const writeBack = (): Promise<void> => (isWritten ? Promise.resolve() : Promise.reject(new Error('no answer')));
    const ignore = (): void => undefined;
    instance.store.observe({ nodeDown: ignore, nodeUp: ignore, failoverStateChanged: ignore, writeBack });
    await server.restart();
    await expectFullPause(instance);
    isWritten = true;
    await expectEarlyEnd(instance);
  });

  it("stays for an instance that can't subscribe", async () => {
    const server = await startRedis({ args: ['--user', 'deaf', 'on', '>secret', '~*', '&*', '+@all', '-subscribe'] });
    const instance = await open(`redis://deaf:secret@127.0.0.1:${server.port}`);
    await server.restart();
    await expectFullPause(instance);
  });

  it('stays for an instance whose copy of the roster is old', async () => {
    const server = await startRedis();
    const { runtime, suspend } = suspendable();
    const instance = await open(server.url, {}, (options) => connectRedis(options, runtime));
    await settle();
    suspend(121_000);
    await server.restart();
    await expectFullPause(instance);
  });

  it('lasts no longer than the quarantine if the clock of Redis is set back', async () => {
    const server = await startRedis();
    const instance = await open(server.url, { ttlMs: 1000 });
    await on(server, (redis) => redis.set('lock:marker', Date.now() + 3_600_000));
    expect(await instance.ask()).toBe('paused');
    await eventually(async () => expect(await instance.ask()).toBe('granted'));
  });
});

describe('The entry of an instance', () => {
  it('outlasts a lock that is longer than the quarantine, also while the memory is full', async () => {
    const server = await startRedis();
    const { store } = await open(server.url, { ttlMs: 30_000 });
    await store.acquire('report', 'holder', 3_600_000);
    expect(Math.max(...(await readEntries(server)))).toBeGreaterThan(3_600_000);
    await on(server, (redis) => redis.config('SET', 'maxmemory', '1'));
    expect(await store.renew('report', 'holder', 7_200_000)).toBe(true);
    expect(Math.max(...(await readEntries(server)))).toBeGreaterThan(7_200_000);
  });

  it.each([
    [{}, 30_000],
    [{ ttlMs: '10m' }, 600_000],
  ])('of a script with the options %j covers a ttl of %i ms', async (options, ttlMs) => {
    const server = await startRedis();
    const store = await connectRedis({ nodes: [server.url], log: console, ...options });
    onTestFinished(() => store.close());
    const [lifetimeMs] = await eventually(() => readEntries(server));
    expect(lifetimeMs).toBeGreaterThan(ttlMs);
    expect(lifetimeMs).toBeLessThanOrEqual(ttlMs + 120_000);
  });

  it('is not written in a loop while Redis evicts it at once', async () => {
    const server = await startRedis({ args: ['--maxmemory-policy', 'allkeys-lru'] });
    await open(server.url, { allowEviction: true, quarantine: 30 });
    await on(server, async (redis) => {
      await redis.config('SET', 'maxmemory', '1');
      await redis.config('RESETSTAT');
      await redis.call('CLIENT', 'KILL', 'TYPE', 'normal');
    });
    await sleep(2000);
    const stats = await on(server, (redis) => redis.info('commandstats'));
    expect(Number(/cmdstat_eval:calls=(\d+)/.exec(stats)![1])).toBeLessThan(30);
  });

  it('is renewed once for 200 calls after a long freeze', async () => {
    const server = await startRedis();
    const { runtime, suspend } = suspendable();
    const instance = await open(server.url, { ttlMs: 30_000 }, (options) => connectRedis(options, runtime));
    await settle();
    await on(server, (redis) => redis.multi().set('lock:roster', '{"entries":{}}').config('RESETSTAT').exec());
    suspend(200_000);
    expect(new Set(await Promise.all(Array.from({ length: 200 }, () => instance.ask())))).toEqual(new Set(['granted']));
    expect(await on(server, (redis) => redis.info('commandstats'))).toContain('cmdstat_eval:calls=1,');
    expect(await readEntries(server)).toHaveLength(1);
  });

  it('costs an idle instance 7 commands a minute', async () => {
    const server = await startRedis({ appendonly: true });
    const minutes: (() => void)[] = [];
    const start: Runtime['timers']['start'] = (callback, delayMs, keepAlive) => {
      if (Math.abs(delayMs - 60_000) > 10) return systemRuntime.timers.start(callback, delayMs, keepAlive);
      minutes.push(callback);
      return () => undefined;
    };
    await open(server.url, {}, (options) => connectRedis(options, { ...systemRuntime, timers: { start } }));
    await settle();
    const admin = new Redis(server.port, '127.0.0.1');
    onTestFinished(() => admin.disconnect());
    await admin.config('RESETSTAT');
    const timers = minutes.length;
    minutes.at(-1)!();
    await eventually(() => expect(minutes).toHaveLength(timers + 1));
    await settle();
    const calls = (await admin.info('commandstats'))
      .replace(/cmdstat_config(\|resetstat)?:calls=1,/, '')
      .match(/(?<=:calls=)\d+/g)!;
    expect(calls.reduce((sum, count) => sum + Number(count), 0)).toBe(7);
  });

  it('is left out of a full roster, which then keeps the pause', async () => {
    const server = await startRedis();
    const entries = Object.fromEntries(Array.from({ length: 100 }, (_, id) => [`other${id}`, Date.now() + TTL_MS]));
    await on(server, (redis) => redis.set('lock:roster', JSON.stringify({ entries })));
    await open(server.url);
    await open(server.url);
    expect(await readEntries(server)).toHaveLength(101);
    expect(await on(server, (redis) => redis.get('lock:roster'))).toContain('"?"');
  });
});

it("The subscription of the application's client doesn't reconnect by itself in an outage", async () => {
  const server = await startRedis();
  const client = new Redis(server.url).on('error', () => undefined);
  onTestFinished(() => client.disconnect());
  using duplicate = jest.spyOn(client, 'duplicate');
  await open(client);
  const subscriber = duplicate.mock.results.at(-1)!.value as Redis;
  using disconnect = jest.spyOn(subscriber, 'disconnect');
  await server.kill();
  await eventually(() => expect(disconnect).toHaveBeenCalledWith());
});

it('The subscription ends with a client that the application closes', async () => {
  const server = await startRedis();
  const client = new Redis(server.url);
  await open(client);
  await client.quit();
  await eventually(async () =>
    expect(await on(server, (redis) => redis.info('clients'))).toContain('connected_clients:1\r'),
  );
});
