import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import pg from 'pg';
import { LockManager } from '../../lib/manager/lock-manager.js';
import type { AcquireResult, LockStore } from '../../lib/stores/lock-store.js';
import type { PostgresStore } from '../../lib/stores/postgres/postgres.store.js';
import { connectRedis } from '../../lib/stores/redis/connect-redis.js';
import type { TurnTakingStore } from '../../lib/stores/support/turn-taking.js';
import { eventually } from '../support/eventually.js';
import { connectPostgres } from '../support/locks/connect-stores.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { startRedisNodes, stopAll, type RedisServer } from '../support/servers/redis-server.js';

const TTL_MS = 30_000;
const context = { ttlMs: TTL_MS, log: () => undefined };

let nodes: RedisServer[];
let postgres: PostgresServer;
beforeAll(async () => {
  nodes = await startRedisNodes(3);
  postgres = await PostgresServer.start();
}, 120_000);
afterAll(() => Promise.all([stopAll(nodes), postgres.stop()]));

// Fresh nodes would be in quarantine. The timeouts allow for a loaded machine.
const redis = (count: number) =>
  connectRedis({ ...context, nodes: nodes.slice(0, count).map(({ url }) => url), quarantine: 0, nodeTimeout: '10s' });

describe.each([
  ['three nodes', () => redis(3)],
  ['PostgreSQL', () => connectPostgres({ connection: postgres.url, timeout: '20s' }, context)],
])('Turns on %s', (_, connect) => {
  async function open(): Promise<TurnTakingStore> {
    const store = await connect();
    onTestFinished(() => store.close!());
    return store;
  }

  /** Resolves when the servers know that the store waits. Returns the releases that they report to it. */
  async function waitFor(key: string, store: TurnTakingStore): Promise<string[]> {
    const reported: string[] = [];
    await new Promise<void>((resolve) => store.onRelease!(key, resolve, undefined, (owner) => reported.push(owner)));
    expect(await store.acquire(key, 'waiter', TTL_MS, {})).toMatchObject({ acquired: false });
    return reported;
  }

  it('pass a key on with a new token, and tell the last release how many other processes wait', async () => {
    const store = await open();
    const first = (await store.acquire('passed', 'first', TTL_MS)) as { fencingToken: number };
    const reported = await waitFor('passed', await open());
    await waitFor('passed', await open());
    await waitFor('passed', store);
    // Lets earlier queries end, because a busy session passes a key on with an ordinary release.
    await store.inspect!('passed');
    let next: Promise<AcquireResult> | undefined;
    const acquireNext = () => void (next = store.acquire('passed', 'second', TTL_MS));
    expect(await store.release('passed', 'first', 0, { acquireNext })).toBe(true);
    expect(((await next) as { fencingToken: number }).fencingToken).toBeGreaterThan(first.fencingToken);
    const othersWait = jest.fn();
    expect(await store.release('passed', 'second', 0, { othersWait, needsCount: true })).toBe(true);
    expect(othersWait.mock.calls).toEqual([[2]]);
    await eventually(() => expect(reported).toHaveLength(1));
    expect(await store.inspect!('passed')).toMatchObject({ locked: false });
  });

  it('free the key if no attempt follows the release, and report nobody who does not wait', async () => {
    const store = await open();
    const othersWait = jest.fn();
    for (const turn of [{ acquireNext: () => undefined }, { othersWait, needsCount: true }]) {
      expect(await store.acquire('alone', 'o', TTL_MS)).toMatchObject({ acquired: true });
      expect(await store.release('alone', 'o', 0, turn)).toBe(true);
    }
    expect(othersWait).not.toHaveBeenCalled();
    expect(await (await open()).acquire('alone', 'other', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('exclude beside a wrapper that knows no turns, and show each release to it', async () => {
    const stores = [await open(), await open(), await open()];
    const wrapped = stores[0]!;
    const release = wrapped.release.bind(wrapped);
    const spy = jest.spyOn(wrapped, 'release').mockImplementation((key, owner, keepMs) => release(key, owner, keepMs));
    const tokens: number[] = [];
    let holders = 0;
    const calls = stores.flatMap((store) => {
      const locks = new LockManager(store);
      return Array.from({ length: 10 }, () =>
        locks.withLock('hot', { wait: '2m' }, async (lock) => {
          expect(++holders).toBe(1);
          tokens.push(lock.fencingToken);
          await new Promise(setImmediate);
          holders--;
        }),
      );
    });
    await Promise.all(calls);
    expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
    expect(spy).toHaveBeenCalledTimes(10);
  });
});

describe('Turns at many keys on PostgreSQL', () => {
  const keys = Array.from({ length: 50 }, (_, index) => `account:${index}`);

  async function open(): Promise<TurnTakingStore> {
    const store = await connectPostgres({ connection: postgres.url, timeout: '20s' }, context);
    onTestFinished(() => store.close());
    await Promise.all(keys.map((key) => store.acquire(key, 'first', TTL_MS)));
    return store;
  }

  /** Returns the names of the statements for locks that the callback sends. */
  async function statementsOf(callback: () => Promise<unknown>): Promise<string[]> {
    const spy = jest.spyOn(pg.Client.prototype, 'query');
    onTestFinished(() => spy.mockRestore());
    await callback();
    const names = spy.mock.calls.map(([query]) => (query as { name?: string }).name ?? '');
    return names.filter((name) => /acquire|release|pass_on/.test(name));
  }

  it('pass all keys on with one query', async () => {
    const store = await open();
    const passOn = async (key: string): Promise<void> => {
      let next: Promise<AcquireResult> | undefined;
      const acquireNext = () => void (next = store.acquire(key, 'second', TTL_MS));
      expect(await store.release(key, 'first', 0, { acquireNext })).toBe(true);
      expect(await next).toMatchObject({ acquired: true });
    };
    expect(await statementsOf(() => Promise.all(keys.map(passOn)))).toEqual(['lock_pass_on_many']);
    await Promise.all(keys.map((key) => store.release(key, 'second')));
  });

  it('count the waiters of only one key, and release the others together', async () => {
    const store = await open();
    const endTurn = (key: string) => store.release(key, 'first', 0, { needsCount: true });
    expect(await statementsOf(() => Promise.all(keys.map(endTurn)))).toEqual([
      'lock_release_counting',
      'lock_release_many',
    ]);
  });
});

it('lets a wrapper pass the arguments of a store with turns to any other store', async () => {
  const store: LockStore = await redis(1);
  onTestFinished(() => store.close!());
  // These don't compile if a public type has the argument for turns.
  const likePostgres: PostgresStore['release'] = (...args) => store.release(...args);
  const likeRedis: Awaited<ReturnType<typeof connectRedis>>['release'] = (...args) => store.release(...args);
  for (const release of [likePostgres, likeRedis]) {
    await store.acquire('wrapped', 'o', TTL_MS);
    expect(await release('wrapped', 'o')).toBe(true);
  }
});

it('takes no turns on one Redis, which keeps the order of its queue', async () => {
  const store = await redis(1);
  onTestFinished(() => store.close());
  expect(store.takesTurns).toBe(false);
});
