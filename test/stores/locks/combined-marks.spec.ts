import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { HeldLock } from '../../../lib/locks/holding/held-lock.js';
import type { LockCallContext } from '../../../lib/locks/lock-call-context.js';
import { runWithLock } from '../../../lib/locks/lock-call.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { on } from '../../support/clients/on-redis.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { releaseAndShutDown } from '../../support/locks/shut-down.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';

const ONCE = { once: 'import', rememberFor: '1h' } as const;
const WAITING = { ...ONCE, wait: '20s' } as const;
const METHODS = ['acquire', 'release', 'isDone', 'markDone', 'raiseFence'] as const;

let redis: RedisServer[];
let postgres: PostgresServer;
const ends: (() => Promise<unknown>)[] = [];
const warnings: string[] = [];
let keys = 0;

beforeAll(async () => {
  [redis, postgres] = await Promise.all([startRedisNodes(3), PostgresServer.start()]);
}, 60_000);
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
  warnings.length = 0;
});
afterAll(() => Promise.all([stopAll(redis), postgres?.stop()]));

const newKey = (): string => `key:${1000 + ++keys}`;
const ran = (): string => 'ran';
const openRedis = (nodes: readonly string[], nodeTimeout = '10s'): Promise<LockStore> =>
  connectRedis({ nodes, ttlMs: 30_000, quarantine: 0, nodeTimeout });

function manage(store: LockStore): LockManager {
  const locks = new LockManager(store, { log: { warn: (message) => void warnings.push(message) } });
  ends.push(() => releaseAndShutDown(locks));
  return locks;
}

/** Returns a function that returns the requests since its last call. */
function watchRequests(store: LockStore): () => string[] {
  const requests: string[] = [];
  for (const name of METHODS) {
    const method = store[name]!.bind(store) as (...args: unknown[]) => unknown;
    const watched = (...args: unknown[]): unknown => {
      requests.push(name);
      return method(...args);
    };
    Reflect.set(store, name, watched);
  }
  return () => requests.splice(0);
}

describe.each([
  ['one Redis', () => openRedis([redis[0]!.url])],
  ['three nodes', () => openRedis(redis.map(({ url }) => url))],
  ['PostgreSQL', () => connectPostgres({ connection: postgres.url, timeout: '20s', sessionTimeout: '60s' })],
])('Marks with the attempt and the release on %s', (_name, open: () => Promise<LockStore>) => {
  it('need no requests of their own, and a repeat takes no key', async () => {
    const store = await open();
    const [locks, requests, key] = [manage(store), watchRequests(store), newKey()];
    for (const once of ['import', 'export']) {
      expect(await locks.withLock(key, { ...ONCE, once }, ran)).toBe('ran');
      expect(requests()).toEqual(['acquire', 'release']);
    }
    expect(await locks.withLock(key, ONCE, ran)).toBeUndefined();
    expect(requests()).toEqual(['acquire']);
    expect(await locks.inspect(key)).toMatchObject({ locked: false, lastDone: 'export' });
    expect(await locks.isDone([key], 'import')).toBe(true);
  });

  it('need no further request for two keys', async () => {
    const store = await open();
    const [locks, requests, pair] = [manage(store), watchRequests(store), [newKey(), newKey()]];
    expect(await locks.withLock(pair, ONCE, ran)).toBe('ran');
    expect(requests()).toEqual(['acquire', 'acquire', 'release', 'release']);
    for (const options of [ONCE, WAITING]) expect(await locks.withLock(pair, options, ran)).toBeUndefined();
    expect(await locks.withLock(pair, ran)).toBe('ran');
  });

  it.each([ONCE, WAITING])('leave no further key taken when a repeat returns: %j', async (options) => {
    const store = await open();
    const [locks, other, pair] = [manage(store), manage(await open()), [newKey(), newKey()]];
    await locks.withLock(pair, ONCE, ran);
    const release = store.release.bind(store);
    store.release = (...args) => sleep(200).then(() => release(...args));
    expect(await locks.withLock(pair, options, ran)).toBeUndefined();
    expect(await other.isLocked(pair[1]!)).toBe(false);
  });

  it.each([
    ['ab ac ba a ca a', 'ab ac a'],
    ['a ab a ba', 'a ab'],
  ])('tell sets of keys apart: %s', async (calls, expected) => {
    const [locks, prefix] = [manage(await open()), newKey()];
    const runs: string[] = [];
    for (const letters of calls.split(' ')) {
      const set = [...letters].map((letter) => prefix + letter);
      await locks.withLock(set, WAITING, () => runs.push(letters));
    }
    expect(runs.join(' ')).toBe(expected);
  });

  it('show that work is done while other work holds the key, also behind waiting calls', async () => {
    const [one, other, key] = [manage(await open()), manage(await open()), newKey()];
    await one.withLock(key, ONCE, ran);
    const held = await one.acquire(key);
    for (const locks of [one, other]) expect(await locks.withLock(key, ONCE, ran)).toBeUndefined();
    const waiting = other.withLock(key, { wait: '20s' }, ran);
    expect(await other.withLock(key, WAITING, ran)).toBeUndefined();
    await held.release();
    expect(await waiting).toBe('ran');
  });

  it('end the wait of repeats, which pass the key on to other work', async () => {
    const [holder, key] = [manage(await open()), newKey()];
    const waiters = [manage(await open()), manage(await open()), manage(await open())];
    const calls: Promise<unknown>[] = [];
    await holder.withLock(key, ONCE, async () => {
      for (const [index, locks] of waiters.entries()) {
        const isWaiting = new Promise((resolve) => locks.on('waiting', resolve));
        calls.push(locks.withLock(key, index < 2 ? WAITING : { wait: '20s' }, ran));
        await isWaiting;
      }
    });
    expect(await Promise.all(calls)).toEqual([undefined, undefined, 'ran']);
    await eventually(async () => expect(await holder.isLocked(key)).toBe(false), { timeoutMs: 1500 });
  });

  it('also show whether a further mark is missing, such as that of an interrupted start', async () => {
    const [locks, key] = [manage(await open()), newKey()];
    const context = Reflect.get(locks, 'context') as LockCallContext;
    const isNewStart = (once: string): Promise<boolean | undefined> => {
      const settings = { ...context.defaults, once, rememberForMs: 60_000, marksToPrefetch: ['start'] };
      return runWithLock(context, [key], settings, async (lock) => {
        await (lock as HeldLock).addMark('start');
        return (lock as HeldLock).wasGrantedWithout('start');
      });
    };
    expect([await isNewStart('import'), await isNewStart('export')]).toEqual([true, false]);
  });

  it('keep the key for its `minHold`', async () => {
    const [locks, key] = [manage(await open()), newKey()];
    await locks.withLock(key, { ...ONCE, minHold: '1m' }, ran);
    expect(await locks.withLock(key, ONCE, ran)).toBeUndefined();
    await expect(locks.withLock(key, { ...ONCE, once: 'export' }, ran)).rejects.toMatchObject({ released: true });
  });

  it('are not written for a lock that was released by force', async () => {
    const [locks, key] = [manage(await open()), newKey()];
    const call = locks.withLock(key, ONCE, () => locks.forceRelease(key));
    await expect(call).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'taken' });
    expect(await locks.withLock(key, WAITING, ran)).toBe('ran');
  });

  it.each(['acquire', 'release'] as const)('are kept behind a wrapper that drops arguments of %s', async (name) => {
    const store = await open();
    const method = store[name].bind(store) as (...args: unknown[]) => unknown;
    Reflect.set(store, name, (...args: unknown[]) => method(...args.slice(0, 3)));
    const [locks, key] = [manage(store), newKey()];
    expect([await locks.withLock(key, ONCE, ran), await locks.withLock(key, ONCE, ran)]).toEqual(['ran', undefined]);
    await using _held = await locks.acquire(key);
    expect(await locks.withLock(key, ONCE, ran)).toBeUndefined();
  });

  it('are repeated only after a renewal that is due, which would otherwise wait behind them', async () => {
    const store = await open();
    const [locks, key, requests] = [manage(store), newKey(), [] as string[]];
    const [renew, release] = [store.renew.bind(store), store.release.bind(store)];
    store.renew = (...args) => {
      requests.push('renew');
      return renew(...args);
    };
    store.release = async (...args) => {
      if (requests.push('release') > 1) return release(...args);
      await sleep(1500);
      throw new Error('the table is locked');
    };
    expect(await locks.withLock(key, { ...ONCE, ttl: '4s' }, ran)).toBe('ran');
    expect(requests).toEqual(['release', 'renew', 'release']);
  });

  it('are repeated for a ttl, while the key stays taken, and then cause a warning', async () => {
    const store = await open();
    const [locks, key] = [manage(store), newKey()];
    const acquire = store.acquire.bind(store);
    const releaseWith = jest.fn(() => Promise.reject(new Error('no answer')));
    store.acquire = async (...args) => {
      const result = await acquire(...args);
      return result.acquired ? { ...result, marks: { hasNoMarks: true, releaseWith } } : result;
    };
    expect(await locks.withLock(key, { ...ONCE, ttl: '3s' }, ran)).toBe('ran');
    expect(warnings).toEqual([expect.stringContaining('so it can run again')]);
    expect(releaseWith.mock.calls.length).toBeGreaterThan(2);
    expect(await locks.inspect(key)).toMatchObject({ locked: false });
  });
});

describe('A release with marks on Redis', () => {
  it('is no loss if it is repeated after its reply was lost', async () => {
    const proxy = await TcpProxy.start(redis[0]!.port);
    ends.push(() => proxy.close());
    const [locks, key] = [manage(await openRedis([proxy.url()])), newKey()];
    const call = locks.withLock(key, ONCE, () => proxy.blackhole({ lane: 'replies', drop: true }));
    await eventually(async () => expect(await on(redis[0]!, (client) => client.exists(`lock:{${key}}:done`))).toBe(1));
    proxy.cut();
    await proxy.pass();
    await call;
    expect(warnings).toEqual([]);
  });

  it('ends its repetitions with a loss when the lease has expired', async () => {
    const proxy = await TcpProxy.start(redis[0]!.port);
    ends.push(() => proxy.close());
    const locks = manage(await openRedis([proxy.url()], '500ms'));
    const call = locks.withLock(newKey(), { ...ONCE, ttl: '2s' }, () => {
      proxy.blackhole({ drop: true });
      return 'ran';
    });
    await expect(call).rejects.toMatchObject({ code: 'LOCK_LOST', reason: 'expired', result: 'ran' });
  });

  it('frees the key and warns if the memory is full', async () => {
    const [locks, key] = [manage(await openRedis([redis[0]!.url])), newKey()];
    const limitMemory = (bytes: number) => on(redis[0]!, (client) => client.config('SET', 'maxmemory', bytes));
    ends.push(() => limitMemory(0));
    expect(await locks.withLock(key, ONCE, () => limitMemory(1))).toBe('OK');
    expect(warnings).toEqual([expect.stringContaining('so it can run again')]);
    expect(await locks.isLocked(key)).toBe(false);
  });

  it('is found if only one of three nodes has it, and leaves no lock on the others', async () => {
    const key = newKey();
    await manage(await openRedis([redis[2]!.url])).withLock(key, ONCE, ran);
    const proxy = await TcpProxy.start(redis[2]!.port);
    ends.push(() => proxy.close());
    const locks = manage(await openRedis([redis[0]!.url, redis[1]!.url, proxy.url()]));
    proxy.delay(100);
    expect(await locks.withLock(key, ONCE, ran)).toBeUndefined();
    for (const server of redis) {
      await eventually(async () => expect(await on(server, (client) => client.get(`lock:{${key}}`))).toBeNull());
    }
  });
});
