import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import type { KubernetesStore } from '../../../lib/stores/kubernetes/kubernetes.store.js';
import { blockEventLoop } from '../../support/processes/block-event-loop.js';
import { eventually } from '../../support/eventually.js';
import { PHRASES } from '../../support/phrases.js';
import { refusal } from './api-proxy.js';
import { waits, type KubernetesLab } from './kubernetes-lab.js';

const TTL_MS = 600_000;

export function requestsCases(lab: KubernetesLab): void {
  /** Returns the requests since the last call, without those that open a watch. */
  function takeRequests(): string {
    return lab.api.requests
      .splice(0)
      .filter((verb) => verb !== 'watch')
      .join(' ');
  }

  it('are one for each acquire, renewal and release', async () => {
    const [store, other] = [await lab.open(), await lab.open()];
    takeRequests();
    for (const owner of ['a', 'b']) {
      expect(await store.acquire('k', owner, TTL_MS)).toMatchObject({ acquired: true });
      expect(await store.renew('k', owner, TTL_MS)).toBe(true);
      expect(await store.release('k', owner)).toBe(true);
    }
    expect(takeRequests()).toBe('create update update update update update');
    // The watch has reported the key.
    await eventually(async () => {
      const result = await other.acquire('k', 'c', TTL_MS);
      const requests = takeRequests();
      await other.release('k', 'c');
      takeRequests();
      expect([result.acquired, requests]).toEqual([true, 'update']);
    });
  });

  it('are none for a key that another call of this process holds', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    takeRequests();
    const results = await Promise.all(Array.from({ length: 50 }, (_, index) => store.acquire('k', `${index}`, TTL_MS)));
    expect(results.filter(({ acquired }) => acquired)).toEqual([]);
    expect(takeRequests()).toBe('');
  });

  it('are few while many instances wait, and when they are woken', async () => {
    const [holder, ...others] = await Promise.all(Array.from({ length: 11 }, () => lab.openManager()));
    const lock = await holder!.acquire('leader', { ttl: '6s' });
    const waiting = Promise.all(others.map(waits));
    const stop = new AbortController();
    const calls = others.map((locks) => locks.acquire('leader', { ttl: '60s', wait: '60s', signal: stop.signal }));
    await waiting;
    takeRequests();
    for (let renewals = 0; renewals < 2; renewals++) await new Promise((resolve) => holder!.on('renewed', resolve));
    // Without a watch, each of them would ask every 0.5 s.
    expect(takeRequests().replaceAll('update', '').trim().split(' ').filter(Boolean).length).toBeLessThan(5);
    await lock.release();
    const next = await Promise.race(calls);
    // Each of them asks at most once whether it gets the key, and then who has it.
    expect(takeRequests().split(' ').length).toBeLessThanOrEqual(1 + 2 * others.length);
    stop.abort();
    await Promise.allSettled(calls);
    await next.release();
  });

  it('are not needed for a waiting call to learn that a released key is kept', async () => {
    const [holder, waiter] = [await lab.open(), await lab.open()];
    await holder.acquire('rate', 'a', TTL_MS);
    await waiter.acquire('rate', 'b', TTL_MS, {});
    let woken = 0;
    const stop = waiter.onRelease('rate', () => woken++);
    await holder.release('rate', 'a', TTL_MS);
    await eventually(() => expect(woken).toBeGreaterThan(0));
    takeRequests();
    expect(await waiter.acquire('rate', 'c', TTL_MS, {})).toMatchObject({ released: true });
    expect(takeRequests()).toBe('');
    stop();
  });

  it('are repeated after the time that an overloaded server asks for', async () => {
    const store = await lab.open();
    takeRequests();
    lab.api.replyOnce('create', refusal(429, 'Too many requests', { 'retry-after': '1' }));
    const startedAt = performance.now();
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
    expect(performance.now() - startedAt).toBeGreaterThan(990);
    expect(takeRequests()).toBe('create create');
  });

  it('fail with the reason if the server stays overloaded', async () => {
    const store = await lab.open({ timeout: '20s' });
    lab.api.replyOnce('create', refusal(429, 'Too many requests', { 'retry-after': '30' }));
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(/Too many requests/);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('back off if the server asks for no pause', async () => {
    const store = await lab.open();
    lab.api.script = () => refusal(429, 'Too many requests', { 'retry-after': '0' });
    await expect(store.acquire('k', 'a', 1000)).rejects.toThrow(/Too many requests|no answer/);
    expect(lab.count('create')).toBeLessThan(10);
  });

  it('end if each write has a conflict', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    lab.api.script = (kind) => (kind === 'update' ? refusal(409, 'Conflict') : undefined);
    const calls = [store.renew('k', 'a', TTL_MS), store.forceRelease('k')];
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow('keep changing the Lease')));
  });

  it('leave no lock behind if the server has executed an attempt, but its answer was lost', async () => {
    const store = await lab.open({ timeout: '2s' });
    lab.api.replyOnce('create', 'lost');
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(/no answer in time/);
    await eventually(async () => expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: true }));
  });

  it('do not count a blocked event loop against the server', async () => {
    const store = await lab.open({ timeout: '2s' });
    const attempt = store.acquire('k', 'a', TTL_MS);
    // This timer is due together with the timeout, and delays the next read of the sockets.
    setTimeout(() => blockEventLoop(3), 2050);
    setImmediate(() => blockEventLoop(2200));
    expect(await attempt).toMatchObject({ acquired: true });
  });

  describe('behind a load balancer', () => {
    /** Opens a store with several idle connections. */
    async function openAfterBurst(timeout = '20s'): Promise<KubernetesStore> {
      const store = await lab.open({ timeout });
      await Promise.all(Array.from({ length: 8 }, (_, index) => store.inspect(`key:${index}`)));
      return store;
    }

    it.each([
      { failure: 'hangs', reply: 'lost' as const, timeout: '2s' },
      { failure: 'has lost its etcd', reply: refusal(500, 'etcdserver: request timed out'), timeout: '20s' },
      { failure: 'is not ready', reply: refusal(403, 'forbidden'), timeout: '20s' },
    ])('leave all idle connections to a server that $failure', async ({ reply, timeout }) => {
      const store = await openAfterBurst(timeout);
      lab.api.failPresentConnections(reply);
      await expect(store.inspect('k')).rejects.toThrow(LockUnavailableError);
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
    });

    it('move the watch away from a server that hangs, without reading all objects again', async () => {
      const store = await lab.open({ timeout: '2s' });
      lab.api.failPresentConnections('lost');
      lab.api.silenceWatches();
      await expect(store.inspect('k')).rejects.toThrow(/no answer in time/);
      await eventually(() => expect(lab.api.watches.size).toBe(1));
      expect(lab.count('list')).toBe(1);
    });

    it('go to another server at once if theirs is shutting down', async () => {
      const store = await openAfterBurst();
      takeRequests();
      const headers = { 'retry-after': '30', connection: 'close' };
      lab.api.failPresentConnections(refusal(429, 'The apiserver is shutting down', headers));
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
      expect(lab.count('create')).toBe(2);
    });

    it('respect the pause of an overloaded server if each connection is closed', async () => {
      lab.api.script = () => refusal(429, 'Too many requests', { 'retry-after': '30', connection: 'close' });
      const store = await lab.open();
      await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(/Too many requests/);
      expect(lab.count('create')).toBe(1);
    });
  });

  describe('to watch for changes', () => {
    /** Releases a key for which another instance waits, and expects that this one gets it at once. */
    async function expectWake(disturb: () => unknown, ttl = '30s'): Promise<void> {
      const [holder, other] = [await lab.openManager(), await lab.openManager()];
      const lock = await holder.acquire('k', { ttl });
      const waiting = waits(other);
      const next = other.acquire('k', { wait: '60s' });
      await waiting;
      await disturb();
      await lock.release();
      expect((await next).held).toBe(true);
    }

    it('continue where the last one ended, without reading all objects again', async () => {
      await expectWake(async () => {
        lab.api.endWatches();
        await eventually(() => expect(lab.api.watches.size).toBe(2));
      });
      expect([lab.count('watch'), lab.count('list'), lab.log]).toEqual([4, 2, []]);
    });

    it.each([410, 500])('back off and log after an ERROR with code %i, and miss no forced release', async (code) => {
      const body = { type: 'ERROR', object: { code, message: 'the reason' } };
      lab.api.script = (kind) => (kind === 'watch' ? { status: 200, body } : undefined);
      const startedAt = performance.now();
      const lock = await (await lab.openManager()).acquire('k', { ttl: '600s' });
      await (await lab.open(lab.server.options)).forceRelease('k');
      await eventually(() => expect(lock.loss).toMatchObject({ reason: 'taken' }));
      await eventually(() => expect(lab.count('watch')).toBeGreaterThan(5));
      expect(performance.now() - startedAt).toBeGreaterThan(1500);
      expect(lab.log).toEqual([expect.stringMatching(/The watch of kubernetes .* has failed: the reason/)]);
    });

    it('are replaced if they are open, but silent', async () => {
      await expectWake(() => lab.api.silenceWatches(), '6s');
      // The waiting instance has found a change that the watch has not reported.
      await eventually(() => expect(lab.api.watches.size).toBe(1));
    });
  });

  describe('at startup', () => {
    it('say that the service account is missing', async () => {
      await expect(lab.open({ serviceAccount: '/missing' })).rejects.toThrow(
        /Invalid serviceAccount "\/missing": .*ENOENT.*automountServiceAccountToken/,
      );
    });

    it('are repeated until the server responds', async () => {
      lab.api.close();
      const store = await lab.open();
      expect(lab.log).toEqual([expect.stringMatching(`^kubernetes .* ${PHRASES.unreachable}: .*ECONNREFUSED`)]);
      expect(await store.checkHealth()).toMatchObject({ status: 'down', nodes: [{ state: 'down' }] });
      await lab.api.listen();
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
      expect(await store.checkHealth()).toMatchObject({ status: 'up', nodes: [{ state: 'up' }] });
    });
  });
}
