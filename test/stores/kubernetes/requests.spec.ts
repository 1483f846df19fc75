import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '../../support/eventually.js';
import { KubernetesLab, waits } from './kubernetes-lab.js';

const TTL_MS = 600_000;

describe('The requests of KubernetesStore', () => {
  let lab: KubernetesLab;
  beforeAll(async () => void (lab = await KubernetesLab.start()));
  afterEach(async () => {
    lab.server.rights = ['get', 'list', 'watch', 'create', 'update', 'delete'];
    await lab.endTest();
  });
  afterAll(() => lab?.stop());

  /** Returns the requests since the last call, without those that open a watch. */
  function takeRequests(): string {
    return lab.server.requests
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

  it('are repeated after the time that an overloaded server asks for', async () => {
    const store = await lab.open();
    takeRequests();
    lab.server.overloadedRequests = 1;
    const startedAt = performance.now();
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
    expect(performance.now() - startedAt).toBeGreaterThan(990);
    expect(takeRequests()).toBe('create create');
  });

  it('fail with the reason if the server stays overloaded', async () => {
    const store = await lab.open({ timeout: '500ms' });
    lab.server.overloadedRequests = 1;
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(/Too many requests/);
    expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('use the new token of the service account when the old one has expired', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    await lab.server.rotateToken();
    expect(await store.renew('k', 'a', TTL_MS)).toBe(true);
    lab.server.endWatches();
    await eventually(() => expect(lab.server.watches).toBe(1));
  });

  it('leave no lock behind if the server has executed an attempt, but its answer was lost', async () => {
    const store = await lab.open({ timeout: '2s' });
    lab.server.lostAnswers = 1;
    await expect(store.acquire('k', 'a', TTL_MS)).rejects.toThrow(/no answer in time/);
    await eventually(async () => expect(await store.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: true }));
  });

  it('are refused with the missing right, and waiting calls give up', async () => {
    const locks = await lab.openManager();
    lab.server.rights = ['get', 'list', 'watch'];
    const attempt = locks.acquire('k', { wait: '60s' });
    await expect(attempt).rejects.toThrow(/cannot create resource "leases".*docs\/kubernetes\.md/);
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
        lab.server.sendBookmarks();
        lab.server.endWatches();
        await eventually(() => expect(lab.server.watches).toBe(2));
      });
      expect(lab.server.continuedWatches).toBeGreaterThanOrEqual(2);
    });

    it('start again if the server has forgotten the last changes (410 Gone)', async () => {
      await expectWake(() => {
        lab.server.edit((lease) => ({
          ...lease,
          metadata: { ...lease.metadata, annotations: { ...lease.metadata.annotations, x: '' } },
        }));
        lab.server.forgetChanges();
        lab.server.endWatches();
      });
    });

    it('are replaced if they are open, but silent', async () => {
      await expectWake(() => lab.server.silenceWatches(), '6s');
      // The waiting instance has found a change that the watch has not reported.
      await eventually(() => expect(lab.server.speakingWatches).toBe(1));
    });
  });

  describe('at startup', () => {
    it('say which right is missing', async () => {
      lab.server.rights = [];
      await expect(lab.open()).rejects.toThrow(/cannot watch resource "leases".*docs\/kubernetes\.md/);
    });

    it('say that the service account is missing', async () => {
      await expect(lab.open({ serviceAccount: '/missing' })).rejects.toThrow(
        /Invalid serviceAccount "\/missing": .*ENOENT.*automountServiceAccountToken/,
      );
    });

    it('are repeated until the server responds', async () => {
      await lab.server.kill();
      const store = await lab.open();
      expect(lab.log).toEqual([expect.stringMatching(/^kubernetes .* is unreachable: .*ECONNREFUSED/)]);
      expect(await store.checkHealth()).toMatchObject({ status: 'down', nodes: [{ state: 'down' }] });
      await lab.server.restart();
      expect(await store.acquire('k', 'a', TTL_MS)).toMatchObject({ acquired: true });
      expect(await store.checkHealth()).toMatchObject({ status: 'up', nodes: [{ state: 'up' }] });
    });

    it('refuse a server whose certificate the cluster has not signed', async () => {
      const folder = await mkdtemp(join(tmpdir(), 'service-account-'));
      lab.onEnd(() => rm(folder, { recursive: true }));
      for (const name of ['token', 'ca.crt', 'namespace']) await writeFile(join(folder, name), 'shop');
      await lab.open({ serviceAccount: folder });
      expect(lab.log).toEqual([expect.stringMatching(/certificate/)]);
    });
  });
});
