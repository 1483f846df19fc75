import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { systemRuntime, type Runtime } from '../../../lib/common/runtime.js';
import type { LockManager } from '../../../lib/index.js';
import * as connections from '../../../lib/stores/redis/connect-redis.js';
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

/** Its waiting calls never poll, so only a message can give them a key. */
async function open(name: VersionName): Promise<LockManager> {
  const store = await CONNECTIONS[name].connectRedis({ nodes: [server.url], ttlMs: 30_000, nodeTimeout: '20s' });
  onTestFinished(() => store.close());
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
});

describe('Beside the last release, one Redis', () => {
  async function connect(name: VersionName, url: string, quarantine?: '10m') {
    const options = { nodes: [url], ttlMs: 600_000, nodeTimeout: '20s', ...(quarantine && { quarantine }) } as const;
    const store = await CONNECTIONS[name].connectRedis(options);
    onTestFinished(() => store.close());
    return store;
  }

  it('pauses the new instances after a flush, and the old ones that have a `quarantine`', async () => {
    const own = await RedisServer.start();
    onTestFinished(() => own.stop());
    const old = await connect('old', own.url);
    await old.acquire('export', 'old', 600_000);
    const updated = await connect('new', own.url);
    expect(await updated.acquire('export', 'new', 600_000)).toMatchObject({ acquired: false });

    await on(own, (redis) => redis.flushdb());
    // A write of the old instance must not hide the loss.
    await old.acquire('import', 'old', 600_000);
    for (const store of [updated, await connect('old', own.url, '10m')]) {
      await expect(store.acquire('export', 'second', 600_000)).rejects.toMatchObject({
        causes: [{ untilMs: expect.any(Number) }],
      });
    }
  });
});
