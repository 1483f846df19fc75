import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockBusyError } from '../../../lib/common/errors.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { checkContract } from '../../support/locks/contract-at-once.js';
import { on } from '../../support/clients/on-redis.js';
import { eventually } from '../../support/eventually.js';
import { LEAST_RULES, setUser } from '../../support/servers/least-user.js';
import { PgBouncer } from '../../support/servers/pgbouncer-server.js';
import { PHRASES } from '../../support/phrases.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { releaseAndShutDown } from '../../support/locks/shut-down.js';
import { IS_THOROUGH } from '../../support/thorough.mjs';

const TTL_MS = 60_000;

let redis: RedisServer[] = [];
let cluster: RedisCluster | undefined;
let postgres: PostgresServer | undefined;
let bouncer: PgBouncer | undefined;
const ends: (() => Promise<unknown>)[] = [];

beforeAll(async () => {
  [redis, cluster, postgres] = await Promise.all([
    startRedisNodes(3),
    RedisCluster.start(),
    PostgresServer.start({ args: ['-c', 'max_connections=500'] }),
  ]);
  bouncer = await PgBouncer.start({
    target: postgres,
    poolMode: 'transaction',
    poolSize: 300,
    settings: { max_client_conn: 600 },
  });
});
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});
afterAll(async () => {
  await Promise.all([stopAll(redis), cluster?.stop(), bouncer?.stop()]);
  await postgres?.stop();
});

type Open = (namespace: string | undefined) => Promise<LockStore>;

const onRedis =
  (count: number): Open =>
  (namespace) => {
    const nodes = redis.slice(0, count).map(({ url }) => url);
    return connectRedis({ nodes, namespace, ttlMs: TTL_MS, nodeTimeout: '5s', quarantine: count > 1 ? '1ms' : 0 });
  };

const onCluster: Open = async (namespace) => {
  const client = await cluster!.connect('app:');
  ends.unshift(async () => client.disconnect());
  return connectRedis({ nodes: [client], namespace, ttlMs: TTL_MS, nodeTimeout: '5s' });
};

const onPostgres =
  (mode: 'session' | 'transaction'): Open =>
  (namespace) => {
    const terms = { timeout: '20s', sessionTimeout: '60s' } as const;
    const context = { ttlMs: TTL_MS, log: () => undefined, namespace };
    return mode === 'session'
      ? connectPostgres({ ...terms, connection: postgres!.url }, context)
      : connectPostgres({ ...terms, mode, connections: 150, connection: bouncer!.url }, context);
  };

describe.each<[string, Open]>([
  ['one Redis', onRedis(1)],
  ['three Redis nodes', onRedis(3)],
  ['a Redis Cluster', onCluster],
  ['Postgres', onPostgres('session')],
  ['Postgres behind a proxy that pools by transaction', onPostgres('transaction')],
])('Namespaces on %s', (store, open) => {
  async function start(namespace?: string): Promise<LockManager> {
    const locks = new LockManager(await open(namespace));
    ends.push(() => releaseAndShutDown(locks));
    return locks;
  }

  it('separate locks with the same key, also from locks without a namespace', async () => {
    const names = [undefined, 'billing', 'billing-eu', 'lock'];
    const apps = await Promise.all(names.map(start));
    const locks = await Promise.all(apps.map((app) => app.acquire('job')));
    for (const [index, app] of apps.entries()) {
      const { fencingToken } = locks[index]!;
      expect(await app.inspect('job')).toMatchObject({ locked: true, fencingToken });
      const other = await start(names[index]);
      await expect(other.acquire('job')).rejects.toThrow(LockBusyError);
    }
    const [, billing, ...others] = apps;
    expect(await billing!.forceRelease('job')).toBe(true);
    expect(await billing!.isLocked('job')).toBe(false);
    for (const app of others) expect(await app.isLocked('job')).toBe(true);
    await locks[0]!.renew();
  });

  it('list only their own keys, without the namespace', async () => {
    const [none, billing, shop] = [await start(), await start('billing'), await start('shop')];
    const keys = new Map([
      [none, ['a', 'billing:{x}', 'c%']],
      [billing!, ['a', 'b{}', 'ü\u0001']],
      [shop!, ['*', 'lock:{a}']],
    ]);
    for (const [app, own] of keys) await app.acquire(own);
    for (const [app, own] of keys) {
      const { locks } = await app.list();
      expect(locks.map(({ key }) => key).sort()).toEqual([...own].sort());
    }
  });

  it('separate waiters, so that only a release in the same namespace wakes them', async () => {
    const [billing, next, shop] = [await start('billing'), await start('billing'), await start('shop')];
    const [held, foreign] = [await billing.acquire('job'), await shop.acquire('job')];
    const order: string[] = [];
    const waiting = next.acquire('job', { wait: '30s' }).then((lock) => {
      order.push('granted');
      return lock;
    });
    await foreign.release();
    await (await shop.acquire('job', { wait: '30s' })).release();
    order.push('released');
    await held.release();
    await (await waiting).release();
    expect(order).toEqual(['released', 'granted']);
  });

  if (IS_THOROUGH || ['one Redis', 'Postgres'].includes(store)) {
    it('fulfil the store contract', () => checkContract(() => open('contract')));
  }
});

describe('A Redis user who may only access one namespace', () => {
  const confined = LEAST_RULES.map((rule) => rule.replace('lock:*', 'lock:billing:*'));

  it.each([1, 3])('can use locks on %i node(s), and nothing outside of the namespace', async (count) => {
    const user = { username: 'billing', password: 'secret' };
    for (const server of redis) await setUser(server, confined, user);
    const nodes = redis.slice(0, count).map(({ port }) => ({ host: '127.0.0.1', port, ...user }));
    const logged: string[] = [];
    const log = (message: string): void => void logged.push(message);
    const start = async (namespace?: string): Promise<LockManager> => {
      const quarantine = count > 1 ? '1ms' : 0;
      const store = await connectRedis({ nodes, namespace, log, ttlMs: TTL_MS, nodeTimeout: '5s', quarantine });
      const locks = new LockManager(store);
      ends.push(() => releaseAndShutDown(locks));
      return locks;
    };
    const [one, other] = [await start('billing'), await start('billing')];
    const lock = await one.acquire('job');
    const next = other.acquire('job', { wait: '30s' });
    if (count === 1) await eventually(async () => expect((await one.inspect('job')).waiters).toBe(1));
    expect((await other.list()).locks).toHaveLength(1);
    await lock.renew();
    await lock.release();
    await (await next).release();
    // A new namespace is in quarantine, and the ttl is longer than this quarantine.
    const expected = new RegExp(`${PHRASES.startedWithoutData}|${PHRASES.longerThanQuarantine}`);
    expect(logged.filter((line) => !expected.test(line))).toEqual([]);

    for (const namespace of [undefined, 'shop']) {
      const outside = namespace === undefined ? 'lock:*' : 'lock:shop:*';
      await expect((await start(namespace)).acquire('job')).rejects.toThrow(`keys such as ${outside}`);
    }
  });

  it('can renew many locks at once', async () => {
    // An earlier test has started the quarantine of this namespace.
    await on(redis[0]!, (admin) => admin.flushall());
    const user = { username: 'billing', password: 'secret' };
    await setUser(redis[0]!, confined, user);
    const nodes = [{ host: '127.0.0.1', port: redis[0]!.port, ...user }];
    const store = await connectRedis({ nodes, namespace: 'billing', ttlMs: TTL_MS, nodeTimeout: '5s' });
    ends.push(() => store.close());
    const renewals = ['a', 'b'].map(async (key) => {
      await store.acquire(key, 'owner', TTL_MS);
      return new Promise((renewalAnswered, renewalFailed) => {
        const request = { key, owner: 'owner', renewals: 0, hasEnded: false, renewalAnswered, renewalFailed };
        store.renewMany([request], TTL_MS);
      });
    });
    expect(await Promise.all(renewals)).toEqual([true, true]);
  });

  it('reads all names of a namespace on a server', async () => {
    const admin = new Redis(redis[0]!.port, '127.0.0.1');
    ends.push(async () => admin.disconnect());
    await admin.flushall();
    const open = (): Promise<LockStore> =>
      connectRedis({ nodes: redis.map(({ url }) => url), namespace: 'billing', ttlMs: 10, nodeTimeout: '5s' });
    const [one, other] = [new LockManager(await open()), new LockManager(await open())];
    ends.push(() => Promise.all([releaseAndShutDown(one), releaseAndShutDown(other)]));
    const lock = await one.acquire('a', { wait: '30s' });
    const next = other.acquire('a', { wait: '30s' });
    await eventually(async () => expect(await admin.pubsub('CHANNELS')).toEqual(['lock:billing:{a}:free']));
    await eventually(async () => expect(await admin.exists('lock:billing:{a}:free')).toBe(1));
    expect((await admin.keys('*')).sort()).toEqual([
      ...['lock:billing:marker', 'lock:billing:origin', 'lock:billing:protocol'],
      ...['lock:billing:{a}', 'lock:billing:{a}:fence', 'lock:billing:{a}:free'],
    ]);
    await lock.release();
    await (await next).release();
  });
});
