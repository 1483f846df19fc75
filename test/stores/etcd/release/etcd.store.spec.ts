import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { EtcdClient } from '../../../../lib/stores/etcd/etcd-client.js';
import type { EtcdStore } from '../../../../lib/stores/etcd/etcd.store.js';
import { Leases } from '../../../../lib/stores/etcd/leases.js';
import { put } from '../../../../lib/stores/etcd/requests.js';
import { eventually } from '../../../support/eventually.js';
import { checkKeptKeys, checkOrderOfArrival, checkTokens, grant, TTL_MS } from '../../fixtures/store-checks.js';
import { EtcdLab } from '../etcd-lab.js';

const HOUR_MS = 3_600_000;

let lab: EtcdLab;
beforeAll(async () => void (lab = await EtcdLab.start(1)));
afterEach(() => lab.endTest());
afterAll(() => lab?.stop());

describe('The tokens of EtcdStore', () => {
  it('follow the clock in µs, or the last token of the key if that is higher', () =>
    checkTokens(
      (runtime) => lab.open({}, runtime),
      () => lab.key(),
    ));

  describe('after a clock was ahead', () => {
    const YEAR_MS = 365 * 86_400_000;
    let aheadMs: number;
    const clock = { monotonic: systemRuntime.clock.monotonic, wall: () => Date.now() + aheadMs };

    /** Locks a key with the wrong clock. `isKept` says whether its fence was last written with a lease of a year. */
    async function lockInFuture(): Promise<{ store: EtcdStore; key: string; token: number; isKept(): boolean }> {
      const [grants, runs] = [jest.spyOn(EtcdClient.prototype, 'grantLease'), jest.spyOn(Leases.prototype, 'write')];
      lab.onEnd(async () => void jest.restoreAllMocks());
      aheadMs = YEAR_MS;
      const [store, key] = [await lab.open({}, { ...systemRuntime, clock }), lab.key()];
      const token = await grant(store, key, 'a');
      await store.release(key, 'a');
      aheadMs = 0;
      const isKept = (): boolean =>
        grants.mock.calls.some(([, lease, seconds]) => {
          const { request } = put(`locks/fence/${key}`, String(token), lease);
          return seconds * 1000 > YEAR_MS && runs.mock.calls.some(([, , [write]]) => write?.request === request);
        });
      expect(isKept()).toBe(false);
      return { store, key, token, isKept };
    }

    it('are kept by the same process, whose other keys follow the clock again', async () => {
      const { store, key, token, isKept } = await lockInFuture();
      expect(await grant(store, lab.key(), 'a')).toBeLessThan(token - YEAR_MS * 900);
      await eventually(() => expect(isKept()).toBe(true));
      expect(await grant(store, key, 'b')).toBe(token + 1);
      expect(await grant(store, lab.key(), 'a')).toBeLessThan(token - YEAR_MS * 900);
    });

    it('are kept by the next process that starts', async () => {
      const { isKept } = await lockInFuture();
      await lab.open();
      await eventually(() => expect(isKept()).toBe(true));
    });
  });

  it('rise although a restore from a backup turns back the revisions of etcd', async () => {
    const key = lab.key();
    const store = await lab.open();
    await lab.servers[0]!.backUp();
    let last = 0;
    for (let count = 0; count < 10; count++) {
      last = await grant(store, key, 'a');
      await store.release(key, 'a');
    }
    await lab.servers[0]!.restore();
    expect(await grant(store, key, 'b')).toBeGreaterThan(last);
  });
});

describe('EtcdStore, if an answer is lost,', () => {
  it('finds its own lock when it asks again', async () => {
    const key = lab.key();
    const proxy = await lab.proxy();
    const [store, other] = [await lab.open({ endpoints: proxy.url('http') }), await lab.open()];
    await grant(store, lab.key(), 'a'); // then the next lock needs only one request
    proxy.blackhole({ lane: 'replies', drop: true });
    const attempt = grant(store, key, 'a');
    await proxy.received(key);
    await eventually(async () => expect(await other.inspect(key)).toMatchObject({ locked: true }));
    await proxy.pass();
    expect(await attempt).toBeGreaterThan(0);
    expect(await store.renew(key, 'a', TTL_MS)).toBe(true);
    expect(await store.release(key, 'a')).toBe(true);
  });

  it('leaves no lock behind after a failed attempt, also if no server is reachable at first', async () => {
    const key = lab.key();
    const proxy = await lab.proxy();
    const [store, other] = [await lab.open({ endpoints: proxy.url('http'), timeout: '1s' }), await lab.open()];
    await grant(store, lab.key(), 'a');
    proxy.blackhole({ lane: 'replies', drop: true });
    await expect(store.acquire(key, 'a', TTL_MS)).rejects.toThrow('no answer in time');
    proxy.cut();
    await eventually(() => expect(store.inspect(key)).rejects.toThrow('ECONNREFUSED'));
    await proxy.pass();
    await eventually(async () => expect(await other.acquire(key, 'b', TTL_MS)).toMatchObject({ acquired: true }));
  });
});

describe('EtcdStore, if a lock ends during an outage,', () => {
  async function holdAndDisconnect(ttlMs: number) {
    const key = lab.key();
    const proxy = await lab.proxy();
    const runtime = { ...systemRuntime, timers: { start: jest.fn(systemRuntime.timers.start) } };
    const [store, other] = [await lab.open({ endpoints: proxy.url('http') }, runtime), await lab.open()];
    await store.acquire(key, 'a', ttlMs);
    const endTtl = runtime.timers.start.mock.lastCall![0];
    proxy.cut();
    return { key, proxy, store, other, endTtl };
  }

  it.each([0, 1])('frees the key after the outage, with a keepForMs of %i', async (keepForMs) => {
    const { key, proxy, store, other } = await holdAndDisconnect(HOUR_MS);
    await expect(store.release(key, 'a', keepForMs)).rejects.toThrow('is unavailable');
    await proxy.pass();
    await eventually(() => grant(other, key, 'b'));
  });

  it('keeps the key for the rest of its `minHold` instead of its ttl', async () => {
    const { key, proxy, store, other } = await holdAndDisconnect(HOUR_MS);
    await expect(store.release(key, 'a', TTL_MS)).rejects.toThrow('is unavailable');
    await proxy.pass();
    await eventually(async () => expect(await other.inspect(key)).toMatchObject({ locked: true, released: true }));
    expect((await other.inspect(key)).remainingMs).toBeLessThanOrEqual(TTL_MS);
  });

  it('deletes a lock whose ttl has ended, because etcd may restart its lease', async () => {
    const { key, proxy, store, other, endTtl } = await holdAndDisconnect(HOUR_MS);
    endTtl();
    await expect(store.inspect(key)).rejects.toThrow('is unavailable');
    await proxy.pass();
    await eventually(() => grant(other, key, 'b'));
  });
});

describe('EtcdStore, if the process that has released a key with `minHold` is gone,', () => {
  /** Returns the key, and a store for which the `minHold` of an hour is over. */
  async function keepAndLeave() {
    const key = lab.key();
    const gone = await lab.open();
    await grant(gone, key, 'a');
    await gone.release(key, 'a', HOUR_MS);
    await gone.close();
    const clock = { ...systemRuntime.clock, wall: () => Date.now() + HOUR_MS };
    return { key, ahead: await lab.open({}, { ...systemRuntime, clock }) };
  }

  it('frees the key on time', () =>
    checkKeptKeys(
      () => lab.open(),
      () => lab.key(),
    ));

  it('neither lists the key after that time, nor refuses a call that waits for it', async () => {
    const key = lab.key();
    const [gone, next] = [await lab.open(), await lab.open()];
    await grant(gone, key, 'a');
    await gone.release(key, 'a', 200);
    await gone.close();
    lab.onEnd(next.onRelease(key, () => undefined));
    await sleep(250);
    expect(await next.list({ prefix: key, limit: 10 })).toEqual({ keys: [] });
    await grant(next, key, 'b', {});
  });

  it('refuses an instance whose clock is ahead', async () => {
    const { key, ahead } = await keepAndLeave();
    expect(await ahead.acquire(key, 'b', TTL_MS)).toMatchObject({ acquired: false, released: true });
  });

  it('goes by the clock after an election, which restarts all leases', async () => {
    const { key, ahead } = await keepAndLeave();
    await lab.servers[0]!.restart();
    await eventually(() => grant(ahead, key, 'b'));
  });
});

describe('EtcdStore, if a renewal arrives late,', () => {
  it('does not shorten a lock that was renewed again', async () => {
    const key = lab.key();
    const store = await lab.open();
    await grant(store, key, 'a');
    const run = jest.spyOn(EtcdClient.prototype, 'run');
    lab.onEnd(() => run.mockRestore());
    expect(await store.renew(key, 'a', 2000)).toBe(true);
    const [client, renewal] = [run.mock.contexts[0] as EtcdClient, run.mock.calls[0]!];
    expect(await store.renew(key, 'a', TTL_MS)).toBe(true);
    expect(await client.run(...renewal)).toMatchObject({ succeeded: false });
    expect(await store.renew(key, 'a', TTL_MS)).toBe(true);
  });

  it('renews the lock again if the answer to the previous renewal was lost', async () => {
    const key = lab.key();
    const proxy = await lab.proxy();
    const store = await lab.open({ endpoints: proxy.url('http'), timeout: '1s' });
    await grant(store, key, 'a');
    proxy.blackhole({ lane: 'replies', drop: true });
    await expect(store.renew(key, 'a', TTL_MS)).rejects.toThrow('no answer in time');
    await proxy.pass();
    expect(await eventually(() => store.renew(key, 'a', TTL_MS))).toBe(true);
    expect(await store.release(key, 'a')).toBe(true);
  });
});

describe('EtcdStore, if a server accepts connections without answering,', () => {
  it('does not open one for each request', async () => {
    const proxy = await lab.proxy();
    const store = await lab.open({ endpoints: proxy.url('http'), timeout: '50ms' });
    await eventually(() => grant(store, lab.key(), 'a'));
    proxy.blackhole();
    for (let count = 0; count < 10; count++) {
      await expect(store.acquire(lab.key(), 'a', TTL_MS)).rejects.toThrow('is unavailable');
    }
    expect(proxy.size).toBeLessThanOrEqual(2);
    await proxy.pass();
    await eventually(() => grant(store, lab.key(), 'a'));
  });
});

describe('The queue of EtcdStore', () => {
  /** Opens stores that wait for the key, one after the other. `woken` gets their numbers. */
  async function queue(key: string, count: number): Promise<{ stores: EtcdStore[]; woken: number[] }> {
    const woken: number[] = [];
    const stores: EtcdStore[] = [];
    const inspector = await lab.open();
    for (let index = 0; index < count; index++) {
      const store = await lab.open();
      stores.push(store);
      lab.onEnd(store.onRelease(key, () => woken.push(index)));
      await eventually(async () => expect(await inspector.inspect(key)).toMatchObject({ waiters: index + 1 }));
    }
    return { stores, woken };
  }

  it('wakes only the instance that has waited for the longest time', async () => {
    const key = lab.key();
    const holder = await lab.open();
    await grant(holder, key, 'holder');
    const { stores, woken } = await queue(key, 4);
    await holder.release(key, 'holder');
    await eventually(() => expect(woken).toEqual([0]));
    await grant(stores[0]!, key, 'first');
    expect(woken).toEqual([0]);
  });

  it('gives the key to waiting instances in the order of their arrival', async () => {
    const instances = await Promise.all(Array.from({ length: 5 }, () => lab.openManager()));
    await checkOrderOfArrival(instances, lab.key());
  });

  it('works after a restore from a backup, which removes the leases of the instances', async () => {
    const key = lab.key();
    const [holder, waiting] = [await lab.openManager(), await lab.openManager()];
    await lab.servers[0]!.backUp();
    const lock = await holder.acquire(key);
    await (await waiting.acquire(lab.key())).release();
    await lab.servers[0]!.restore();
    const next = await waiting.acquire(key, { wait: '60s' });
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    await expect(lock.renew()).rejects.toThrow('no longer has it for this holder');
  });

  it('skips instances that have died', async () => {
    const key = lab.key();
    const holder = await lab.open();
    await grant(holder, key, 'holder');
    const { stores, woken } = await queue(key, 4);
    // Closing a store without leaving the queue is like the end of its process.
    for (const store of stores.slice(0, 3)) await store.close();
    await holder.release(key, 'holder');
    // The entries of the dead instances last for 30 s, which is longer than this waits.
    await eventually(() => expect(woken).toEqual([3]));
  });
});
