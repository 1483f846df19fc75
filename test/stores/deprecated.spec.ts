import { describe, expect, it, jest } from '@jest/globals';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { parseReleaseRequest } from '../../lib/dashboard/request-checks.js';
import { upgradeStore } from '../../lib/deprecated/store-methods.js';
import { connectRedis, LockManager, LockUnavailableError, MemoryStore } from '../../lib/index.js';
import type { AuthorityChange, Lease, LockStore, Place, StoreObserver } from '../../lib/index.js';
import { toFailoverSettings } from '../../lib/stores/failover/failover.options.js';
import { connectPostgres } from '../../lib/stores/postgres/index.js';
import { defineStoreContract, FaultyStore, ManualRuntime } from '../../lib/testing/index.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';
import { onTestFinished } from '../support/on-test-finished.js';

const CHANGE: AuthorityChange = { from: 'REDIS', to: 'DRAINING', epoch: 2, reason: 'Redis is down' };

function requiredMethods(inner: LockStore = new MemoryStore()): LockStore {
  return { acquire: inner.acquire.bind(inner), renew: inner.renew.bind(inner), release: inner.release.bind(inner) };
}

describe('A store with deprecated names', () => {
  describe('passes the contract', () => {
    const runtime = new ManualRuntime();
    const createStore = (): LockStore => {
      const memory = new MemoryStore(runtime);
      return { ...requiredMethods(memory), raise: memory.raise.bind(memory), onFree: memory.onFree.bind(memory) };
    };
    defineStoreContract({ test: it, createStore, elapse: (ms) => runtime.advance(ms) });
  });

  it('locks several keys with `raise` and `together`, also if it is frozen', async () => {
    const memory = new MemoryStore();
    const [raise, together] = [jest.fn(memory.raise.bind(memory)), jest.fn((work: () => any) => work())];
    const locks = new LockManager(Object.freeze({ ...requiredMethods(memory), raise, together }));
    const token = await locks.withLock(['a', 'b'], (lock) => lock.fencingToken);
    expect(raise).toHaveBeenCalledWith('a', expect.any(String), token);
    expect(together).toHaveBeenCalled();
  });

  it('can override `raise` of MemoryStore', async () => {
    const raised: string[] = [];
    class Recording extends MemoryStore {
      override raise(key: string, owner: string, token: number): Promise<boolean> {
        raised.push(key);
        return super.raise(key, owner, token);
      }
    }
    await new LockManager(new Recording()).withLock(['a', 'b'], () => undefined);
    expect(raised).toContain('a');
  });

  it('renews with `renewAll`', async () => {
    const runtime = new ManualRuntime();
    const leases: Lease[] = [];
    const renewAll = (batch: readonly Lease[]): void => void leases.push(...batch);
    const locks = new LockManager({ ...requiredMethods(new MemoryStore(runtime)), renewAll }, {}, runtime);
    const held = await Promise.all(['a', 'b', 'c'].map((key) => locks.acquire(key, { ttl: 30 })));
    await runtime.advance(11_000);
    const [a, b, c] = leases.sort((one, other) => one.key.localeCompare(other.key));
    a!.renewed(true);
    b!.renewed(false);
    c!.unclear(new Error('no answer'));
    expect(leases.map(({ over }) => over)).toEqual([false, true, false]);
    expect(held.map(({ remaining }) => remaining > 20_000)).toEqual([true, false, false]);
  });

  it('keeps a queue with `stands`, `after`, `inLine`, `take` and `leave`', async () => {
    const [take, leave, wake] = [jest.fn<(...args: string[]) => undefined>(), jest.fn(), jest.fn()];
    const acquire: LockStore['acquire'] = async (_key, _owner, _ttlMs, place?: Place) => {
      place?.wake?.();
      return { acquired: false, inLine: place?.stands === true && place.after === 'first' };
    };
    const store = upgradeStore({ ...requiredMethods(), acquire, take, leave });
    const result = await store.acquire('k', 'second', 1000, { joinsQueue: true, previousOwner: 'first', wake });
    store.takeHandOff!('k', 'second');
    store.leaveQueue!('k', 'second');
    expect(result).toMatchObject({ queued: true });
    expect(wake).toHaveBeenCalledTimes(1);
    for (const method of [take, leave]) expect(method).toHaveBeenCalledWith('k', 'second');
  });

  it('gets another attempt after `undecided`', async () => {
    const store = requiredMethods();
    jest.spyOn(store, 'acquire').mockResolvedValueOnce({ acquired: false, undecided: true });
    expect(await new LockManager(store).withLock('k', () => 'ran')).toBe('ran');
  });

  it.each(['lasting', 'permanent'])('ends a wait with a `%s` failure, which has both names', async (name) => {
    const error = new LockUnavailableError('k', [{ node: 'db', reason: 'wrong password', [name]: true }]);
    const locks = new LockManager({ ...requiredMethods(), acquire: () => Promise.reject(error) });
    await expect(locks.acquire('k', { wait: '1h' })).rejects.toBe(error);
    expect([error.causes[0]!.lasting, error.causes[0]!.permanent]).toEqual([true, true]);
  });

  it.each(['lasting', 'permanent'])('has both names for a `%s` failure of other calls, also in JSON', async (name) => {
    const error = new LockUnavailableError('k', [{ node: 'db', reason: 'wrong password', [name]: true }]);
    const locks = new LockManager({ ...requiredMethods(), inspect: () => Promise.reject(error) });
    await expect(locks.inspect('k')).rejects.toHaveProperty('causes.0.lasting', true);
    expect(JSON.parse(JSON.stringify(error.causes))).toMatchObject([{ node: 'db', lasting: true, permanent: true }]);
  });

  it.each([
    ['check', 'authority'],
    ['checkHealth', 'failoverState'],
  ])('reports its health with `%s` and `%s`, in JSON under both names', async (method, field) => {
    const store = { ...requiredMethods(), [method]: async () => ({ status: 'up', nodes: [], [field]: 'BOTH' }) };
    const json = JSON.stringify(await new LockManager(store).health());
    expect(JSON.parse(json)).toMatchObject({ authority: 'BOTH', failoverState: 'BOTH' });
  });

  it('causes events with `authorityChanged` and `nodeAsked`', () => {
    let observer!: StoreObserver;
    const locks = new LockManager({ ...requiredMethods(), observe: (given) => ((observer = given), () => undefined) });
    const [before, today, published, answered] = [jest.fn(), jest.fn(), jest.fn(), jest.fn()];
    locks.on('authorityChanged', before);
    locks.on('failoverStateChanged', today);
    locks.on('nodeAnswered', answered);
    subscribe('nestjs-fenced-lock:authorityChanged', published);
    onTestFinished(() => void unsubscribe('nestjs-fenced-lock:authorityChanged', published));
    observer.authorityChanged(CHANGE);
    observer.nodeAsked!('db')!();
    for (const { mock } of [before, today, published]) {
      expect(mock.calls.map(([event]) => event)).toEqual([{ manager: 'default', ...CHANGE }]);
    }
    expect(answered).toHaveBeenCalledTimes(1);
  });
});

describe("A store with today's names is used directly", () => {
  it.each<[string, object]>([
    ['MemoryStore', new MemoryStore()],
    ['FaultyStore', new FaultyStore(new MemoryStore())],
    ['with both names', { ...requiredMethods(), raise: jest.fn(), raiseFence: jest.fn() }],
    ['with its own `take` and `check(key)`', { ...requiredMethods(), take: jest.fn(), check: (key: string) => key }],
    ['with `raiseFence` and its own `leave`', { ...requiredMethods(), raiseFence: jest.fn(), leave: jest.fn() }],
  ])('%s', (_, store) => expect(upgradeStore(store as LockStore)).toBe(store));
});

describe('The stores of the package have the deprecated methods', () => {
  async function expectAliases(store: LockStore): Promise<void> {
    const token = Date.now() * 2000;
    await store.acquire('k', 'owner', 30_000);
    expect(await store.raise!('k', 'owner', token)).toBe(true);
    expect(await store.check!()).toMatchObject({ status: 'up' });
    expect(upgradeStore(store)).toBe(store);
  }

  it('on Redis', async () => {
    const server = await RedisServer.start();
    onTestFinished(() => server.stop());
    const store = await connectRedis({ nodes: [server.url], ttlMs: 30_000, nodeTimeout: '10s' });
    onTestFinished(() => store.close());
    const nodeAsked = jest.fn<(node: string) => undefined>();
    store.observe({ nodeDown: jest.fn(), nodeUp: jest.fn(), authorityChanged: ({ to }) => void to, nodeAsked });
    await expectAliases(store);
    expect(nodeAsked).toHaveBeenCalled();
    const renewal = new Promise((renewed, unclear) =>
      store.renewAll([{ key: 'k', owner: 'owner', renewals: 0, over: false, renewed, unclear }], 30_000),
    );
    expect(await renewal).toBe(true);
  });

  it.each(['session', 'transaction'] as const)('on PostgreSQL in %s mode', async (mode) => {
    const server = await PostgresServer.start();
    onTestFinished(() => server.stop());
    const store = await connectPostgres({ connection: server.url, mode });
    onTestFinished(() => store.close());
    await expectAliases(store);
  });

  it('in FaultyStore, which fails, heals and counts `raise`', async () => {
    const store = new FaultyStore({ ...requiredMethods(), raise: async () => true });
    store.fail('raise', 'reject');
    await expect(store.raise!('k', 'owner', 1)).rejects.toThrow('injected fault');
    store.heal('raise');
    expect(await store.raiseFence!('k', 'owner', 1)).toBe(true);
    expect([store.calls.raise, store.onFree]).toEqual([2, undefined]);
  });
});

describe('failover.onAuthorityChange', () => {
  const onAuthorityChange = jest.fn();

  it('is used as onStateChange', () => {
    expect(toFailoverSettings({ onAuthorityChange }).onStateChange).toBe(onAuthorityChange);
  });

  it('is refused together with onStateChange', () => {
    expect(() => toFailoverSettings({ onAuthorityChange, onStateChange: jest.fn() })).toThrow('Give only one');
  });
});

it('The dashboard reads `id` in a release request as `holderId`', () => {
  const headers = { 'x-lock-dashboard': 'release', 'content-type': 'application/json', 'content-length': '20' };
  expect(parseReleaseRequest({ headers, body: { key: 'k', id: 'h' } })).toEqual({ key: 'k', holderId: 'h' });
});
