import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { systemRuntime, type Runtime } from '../../../lib/common/runtime.js';
import type { LockManager, LockStore } from '../../../lib/index.js';
import * as connections from '../../../lib/stores/redis/connect-redis.js';
import * as rollCall from '../../stores/redis/roll-call/instances.js';
import { on } from '../../support/clients/on-redis.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { commitFolder, LAST_RELEASE } from '../../support/releases.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { DIRECTIONS, VERSIONS, type VersionName } from './versions.js';

const oldFile = join(commitFolder(LAST_RELEASE), 'dist/esm/stores/redis/connect-redis.js');
const CONNECTIONS = { old: (await import(pathToFileURL(oldFile).href)) as typeof connections, new: connections };
const WITHOUT_TIMERS: Runtime = { ...systemRuntime, timers: { start: () => () => undefined } };

let server: RedisServer;
beforeAll(async () => void (server = await RedisServer.start()));
afterAll(() => server?.stop());

async function connect(name: VersionName, url: string, ttlMs: number): Promise<LockStore> {
  const store = await CONNECTIONS[name].connectRedis({ nodes: [url], ttlMs, nodeTimeout: '20s' });
  onTestFinished(() => store.close());
  return store;
}

/** Its waiting calls never poll, so only a message can give them a key. */
async function open(name: VersionName): Promise<LockManager> {
  const store = await connect(name, server.url, 30_000);
  return new VERSIONS[name].LockManager(store, { defaults: { ttl: '10m' } }, WITHOUT_TIMERS);
}

describe.each(DIRECTIONS)('A rolling deploy on one Redis, from %s to %s', (from, to) => {
  it('hands a key to a queued call with a message', async () => {
    const [holder, waiter] = [await open(from), await open(to)];
    // Several rounds, because each attempt has another random secret.
    for (let round = 0; round < 10; round++) {
      const first = await holder.acquire(`queue:${from}:${round}`);
      let token = 0;
      const next = waiter.withLock(first.key, { wait: '1m' }, (lock) => (token = lock.fencingToken));
      await eventually(async () => expect(await holder.inspect(first.key)).toMatchObject({ waiters: 1 }));
      await first.release();
      await eventually(() => expect(token).toBeGreaterThan(first.fencingToken));
      await next;
    }
  });

  it.each(['exclusive', 'shared'] as const)('lets no backlog starve %s calls of the other version', async (mode) => {
    const [busy, alsoBusy, quiet] = [await open(from), await open(from), await open(to)];
    const held = await busy.acquire(`backlog:${from}:${mode}`);
    const served: LockManager[] = [];
    const call = (locks: LockManager, options = {}) =>
      locks.withLock(held.key, { wait: '1m', ...options }, () => served.push(locks));
    const backlog = Array.from({ length: 40 }, (_, number) => call(number % 2 ? busy : alsoBusy));
    await eventually(async () => expect(await busy.inspect(held.key)).toMatchObject({ waiters: 2 }));
    const late = call(quiet, { mode });
    await eventually(async () => expect(await busy.inspect(held.key)).toMatchObject({ waiters: 3 }));
    await Promise.all([held.release(), late, ...backlog]);
    expect(served.indexOf(quiet)).toBeLessThan(3);
  });

  it('holds a key until the last of many readers of both versions has released it', async () => {
    const [one, other, key] = [await open(from), await open(to), `catalog:${from}`];
    const read = (locks: LockManager) => Array.from({ length: 150 }, () => locks.acquire(key, { mode: 'shared' }));
    const [last, ...readers] = await Promise.all([...read(one), ...read(other)]);
    expect(await other.inspect(key)).toMatchObject({ readers: 300 });
    expect(await Promise.all(readers.map((reader) => reader.release()))).not.toContain(false);
    expect(await other.tryAcquire(key)).toBeNull();
    await last!.release();
    expect(await other.withLock(key, () => 'written')).toBe('written');
  });

  it('pauses both versions after a flush, whichever has marked the server', async () => {
    const own = await RedisServer.start();
    onTestFinished(() => own.stop());
    const stores = [await connect(from, own.url, 600_000), await connect(to, own.url, 600_000)];
    expect(await stores[0]!.acquire('export', 'first', 600_000)).toMatchObject({ acquired: true });
    expect(await stores[1]!.acquire('export', 'second', 600_000)).toMatchObject({ acquired: false });

    await on(own, (redis) => redis.flushdb());
    const expectPause = (store: LockStore) =>
      expect(store.acquire('export', 'third', 600_000)).rejects.toMatchObject({
        causes: [{ untilMs: expect.any(Number) }],
      });
    await expectPause(stores[0]!);
    // Only the marker tells a new instance about the loss.
    for (const store of [await connect(to, own.url, 600_000), stores[1]!]) await expectPause(store);
  });
});

describe('The pause after a restart of one Redis', () => {
  const openOld = (url: string, options = {}) => rollCall.open(url, options, CONNECTIONS.old.connectRedis);

  it.each([{}, { quarantine: 0 }])(
    'stays for an old instance that has just started, and is away: %j',
    async (options) => {
      const own = await rollCall.startRedis();
      const [instance, proxy] = [await rollCall.open(own.url), await rollCall.startProxy(own)];
      await (await openOld(proxy.url(), options)).store.acquire('report', 'old', rollCall.TTL_MS);
      await rollCall.settle();
      proxy.cut();
      for (let restarts = 0; restarts < 2; restarts++) {
        await own.restart();
        await rollCall.expectFullPause(instance);
      }
    },
  );

  it('begins with a new instance that has started in the outage, and an old holder reclaims its lock', async () => {
    const own = await rollCall.startRedis();
    const proxy = await rollCall.startProxy(own);
    await (await openOld(proxy.url())).store.acquire('report', 'old', rollCall.TTL_MS);
    await rollCall.settle();
    proxy.cut();
    await own.kill();
    const newcomer = await rollCall.open(own.url);
    await own.restart();
    expect(await newcomer.ask('report')).toBe('paused');
    await proxy.pass();
    await rollCall.expectEarlyEnd(newcomer);
    expect(await newcomer.ask('report')).toBe('busy');
  });

  it.each(DIRECTIONS)('ends early after a deploy from %s to %s, and the locks of both continue', async (from, to) => {
    const own = await rollCall.startRedis();
    const instances = [];
    for (const name of [from, to]) {
      const instance = await rollCall.open(own.url, {}, CONNECTIONS[name].connectRedis);
      await instance.store.acquire(name, 'holder', rollCall.TTL_MS);
      instances.push(instance);
    }
    await rollCall.settle();
    await own.restart();
    for (const instance of instances) {
      await rollCall.expectEarlyEnd(instance);
      expect([await instance.ask(from), await instance.ask(to)]).toEqual(['busy', 'busy']);
    }
    // The last release sets this flag if it takes an instance for one without a roll call.
    expect(await on(own, (redis) => redis.get('lock:roster'))).not.toContain('"hasOldRelease":true');
  });
});
