import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { createClient, createClientPool, createCluster, createSentinel, RESP_TYPES } from 'redis';
import { createClient as createClient5 } from 'redis5';
import { LockOptionsError, LockUnavailableError } from '../../../../lib/common/errors.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { NODE_REDIS } from '../../../support/clients/node-redis.js';
import { on } from '../../../support/clients/on-redis.js';
import { fences, lockName, owners, RedisFixture } from '../../../support/servers/redis-fixture.js';
import { RedisMonitor } from '../../../support/clients/redis-monitor.js';
import type { RedisServer } from '../../../support/servers/redis-server.js';
import type { TcpProxy } from '../../../support/proxies/tcp-proxy.js';

const lab = new RedisFixture();
let server: RedisServer;
let proxy: TcpProxy;

beforeEach(async () => {
  [server] = (await lab.start(1)) as [RedisServer];
  [proxy] = (await lab.proxy(server)) as [TcpProxy];
});
afterEach(() => lab.end());

describe.each(Object.entries(NODE_REDIS))('Locks with the options of a client of %s', (_name, { client }) => {
  it('send no command twice when the connection breaks before the reply', async () => {
    const manager = await lab.createManager({ nodes: [client(proxy.url())], nodeTimeout: '10s' });
    const scripts: string[] = [];
    const monitor = await RedisMonitor.start(server.port, ({ name, args }) => {
      if (name.startsWith('EVAL')) scripts.push(args.join(' '));
    });
    const key = lab.key();
    const scriptsOfKey = (): string[] => scripts.filter((script) => script.includes(lockName(key)));
    proxy.blackhole({ lane: 'replies' });
    const attempt = manager.acquire(key, { ttl: '10m' });
    await eventually(() => expect(scriptsOfKey()).toHaveLength(1));
    proxy.reset();
    await expect(attempt).rejects.toBeInstanceOf(LockUnavailableError);
    await proxy.pass();
    // The next connection undoes the attempt, which is a different command.
    await eventually(async () => expect(await owners([server], key)).toEqual([null]));
    await using _ = await manager.acquire(lab.key());
    monitor.disconnect();
    expect(scriptsOfKey()).toHaveLength(2);
    expect(new Set(scriptsOfKey()).size).toBe(2);
  });

  it('fail immediately while the server is unreachable, and leave no command for later', async () => {
    const manager = await lab.createManager({ nodes: [client(proxy.url())], nodeTimeout: '10m' });
    proxy.cut();
    const key = lab.key();
    await expect(manager.acquire(key)).rejects.toThrow(/connection lost|not connected/);
    await expect(manager.acquire(key)).rejects.toThrow(/connection lost|not connected/);
    await proxy.pass();
    await eventually(async () => void (await (await manager.acquire(lab.key())).release()));
    expect(await fences([server], key)).toEqual([null]);
  });
});

describe('A client of node-redis', () => {
  const connections = (): Promise<number> =>
    on(
      server,
      async (redis) =>
        String(await redis.call('CLIENT', 'LIST'))
          .trim()
          .split('\n').length - 1,
    );

  it('is neither connected nor closed by the module, and can be closed without an effect on locks', async () => {
    const idle = createClient({ url: server.url });
    const used = await createClient({ url: server.url }).connect();
    const managers = await Promise.all([idle, used].map((node) => lab.createManager({ nodes: [node] })));
    expect(idle.isOpen).toBe(false);
    const locks = await Promise.all(managers.map((manager) => manager.acquire(lab.key())));
    expect(await used.ping()).toBe('PONG');
    await used.close();
    for (const lock of locks) await lock.renew();
    await Promise.all(managers.map((manager) => manager.shutdown(1000)));
    await eventually(async () => expect(await connections()).toBe(0));
  });

  it('can have options that would change the replies or the connection', async () => {
    const manager = await lab.createManager({
      nodes: [
        createClient({
          url: server.url,
          commandOptions: { typeMapping: { [RESP_TYPES.NUMBER]: String, [RESP_TYPES.BLOB_STRING]: Buffer } },
          commandsQueueMaxLength: 1,
          clientSideCache: { ttl: 0 },
          socket: { socketTimeout: 50, reconnectStrategy: false },
        }),
      ],
    });
    const keys = Array.from({ length: 20 }, () => lab.key());
    const locks = await Promise.all(keys.map((key) => manager.acquire(key)));
    expect((await manager.list()).locks.map(({ key }) => key).sort()).toEqual([...keys].sort());
    expect(await Promise.all(locks.map((lock) => lock.release()))).toEqual(locks.map(() => true));
  });

  it('adds its key prefix to the Redis keys and channels of locks, as ioredis does', async () => {
    const [one, other] = await Promise.all([
      lab.createManager({ nodes: [createClient({ url: server.url, keyPrefix: 'app:' })] }),
      lab.createManager({ nodes: [{ port: server.port, keyPrefix: 'app:' }] }),
    ]);
    const key = lab.key();
    const lock = await one.acquire(key);
    expect(await on(server, (redis) => redis.exists(`app:${lockName(key)}`))).toBe(1);
    expect((await one.list()).locks.map((listed) => listed.key)).toEqual([key]);
    const waiting = other.acquire(key, { wait: '10m' });
    await eventually(async () => expect(await one.inspect(key)).toMatchObject({ waiters: 1 }));
    expect(await lock.release()).toBe(true);
    const next = await waiting;
    const last = one.acquire(key, { wait: '10m' });
    await eventually(async () => expect(await one.inspect(key)).toMatchObject({ waiters: 1 }));
    await next.release();
    await (await last).release();
  });

  it.each<[string, () => RedisNodeEntry]>([
    ['createSentinel()', () => createSentinel({ name: 'a', sentinelRootNodes: [{ host: 'a', port: 1 }] })],
    ['createClientPool()', () => createClientPool() as never],
    ['version 4', () => ({ ...createClient5(), duplicate: () => undefined, sendCommand: () => undefined }) as never],
  ])('is refused if it comes from %s', async (_origin, create) => {
    const refused = lab.createManager({ nodes: [create()] });
    await expect(refused).rejects.toBeInstanceOf(LockOptionsError);
    await expect(refused).rejects.toThrow(/createClient\(\) or createCluster\(\), version 5\.9 or later/);
  });

  it('for a Cluster is refused with a quarantine beside other nodes, or with {} in the key prefix', async () => {
    const rootNodes = [{ url: server.url }];
    const withQuarantine = lab.createManager({
      nodes: [createCluster({ rootNodes }), server.url, 'redis://127.0.0.1:1'],
      quarantine: '1s',
    });
    await expect(withQuarantine).rejects.toThrow(/quarantine "1000 ms": a Cluster does not support it/);
    const torn = lab.createManager({ nodes: [createCluster({ rootNodes, keyPrefix: 'app{}:' })] });
    await expect(torn).rejects.toThrow(/keyPrefix "app\{\}:".*different slots/);
  });
});
