import { expect, it } from '@jest/globals';
import type { KeyState, LockStore } from '../../../lib/stores/lock-store.js';
import type { StoredLease } from '../../support/servers/kubernetes-server.js';
import { refusal } from './api-proxy.js';
import type { KubernetesLab } from './kubernetes-lab.js';

const TTL_MS = 600_000;

async function listAll(store: LockStore, limit = 100): Promise<KeyState[]> {
  const keys: KeyState[] = [];
  for (let cursor: string | undefined, isFirst = true; isFirst || cursor !== undefined; isFirst = false) {
    const page = await store.list!({ prefix: '', limit, ...(cursor === undefined ? {} : { cursor }) });
    keys.push(...page.keys);
    ({ cursor } = page);
  }
  return keys;
}

export function objectsCases(lab: KubernetesLab): void {
  it('stores a lock in a Lease that people can read', async () => {
    const locks = await lab.openManager();
    const lock = await locks.acquire('job:billing', { ttl: '20s' });
    const [lease] = (await lab.server.objects()) as [StoredLease];
    expect(lease.metadata).toMatchObject({
      name: expect.stringMatching(/^lock-[0-9a-f]{40}$/),
      annotations: { 'nestjs-fenced-lock/key': 'job:billing', 'nestjs-fenced-lock/token': String(lock.fencingToken) },
    });
    expect(lease.spec).toMatchObject({
      holderIdentity: (await locks.inspect('job:billing')).owner,
      leaseDurationSeconds: 20,
    });
    await lock.release();
    expect((await lab.server.objects())[0]!.spec).toEqual({ renewTime: expect.any(String) });
  });

  it('returns who holds a key, for how long and with which token, to other instances', async () => {
    const [holder, viewer] = [await lab.openManager(), await lab.openManager()];
    const lock = await holder.acquire('seen', { ttl: '600s', minHold: '500s' });
    const seen = { locked: true, pid: process.pid, fencingToken: lock.fencingToken };
    expect(await viewer.inspect('seen')).toMatchObject(seen);
    expect((await viewer.list()).locks).toMatchObject([{ key: 'seen', ...seen }]);
    await lock.release();
    expect(await viewer.inspect('seen')).toMatchObject({ locked: true, released: true });
    await expect(viewer.acquire('seen')).rejects.toThrow(/was released by .* and stays taken/);
  });

  it('lists locks page by page, and refuses a cursor that has expired', async () => {
    const store = await lab.open();
    const keys = Array.from({ length: 7 }, (_, index) => `key ${index}`);
    for (const key of keys) await store.acquire(key, 'o', TTL_MS);
    await store.release('key 3', 'o');
    expect((await listAll(store, 2)).map(({ key }) => key).sort()).toEqual(keys.filter((key) => key !== 'key 3'));
    const { cursor } = await store.list({ prefix: '', limit: 2 });
    lab.api.replyOnce('list', refusal(410, 'The provided continue parameter is too old'));
    await expect(store.list({ prefix: '', limit: 2, cursor: cursor! })).rejects.toThrow(/Invalid cursor/);
  });

  it('refuses a namespace that can not be a label', async () => {
    await expect(lab.open({}, 'shop,other')).rejects.toThrow('Invalid namespace "shop,other"');
  });

  it('separates applications with different namespaces, also with a hyphen at an end', async () => {
    const stores = await Promise.all([undefined, 'a', 'a-', '-a', '-'].map((namespace) => lab.open({}, namespace)));
    for (const store of stores) expect(await store.acquire('k', 'o', TTL_MS)).toMatchObject({ acquired: true });
    for (const store of stores) expect(await listAll(store)).toMatchObject([{ key: 'k' }]);
    for (const store of stores) {
      expect([await store.isDone('k', 'w'), (await store.readLogs()).size]).toEqual([false, 0]);
      await store.markDone('k', 'o', 'w', TTL_MS);
      await store.appendToLog('log', 'entry', TTL_MS);
    }
    expect(await stores[1]!.forceRelease('k')).toBe(true);
    expect(await stores[0]!.renew('k', 'o', TTL_MS)).toBe(true);
  });

  it('locks several keys together, with one token', async () => {
    const [locks, other] = [await lab.openManager(), await lab.openManager()];
    await (await locks.acquire('b')).release();
    const lock = await locks.acquire(['a', 'b'], { ttl: '600s' });
    for (const key of ['a', 'b']) expect(await other.inspect(key)).toMatchObject({ fencingToken: lock.fencingToken });
    await expect(other.acquire('b')).rejects.toMatchObject({ code: 'LOCK_BUSY', released: false });
    expect(await lock.release()).toBe(true);
  });

  it('deletes the objects of keys that nobody has locked for an hour, and no others', async () => {
    const store = await lab.open();
    const keys = ['free', 'held', 'taken again'];
    for (const key of keys) await store.acquire(key, 'o', TTL_MS);
    for (const key of ['free', 'taken again']) await store.release(key, 'o');
    await store.deleteUnusedLeases();
    expect(await lab.server.objects()).toHaveLength(3);

    const keyOf = ({ metadata }: StoredLease): string => metadata.annotations!['nestjs-fenced-lock/key']!;
    lab.api.silenceWatches(); // so that the store does not know the latest version
    await lab.server.edit((lease) =>
      keyOf(lease) === 'taken again'
        ? { ...lease, spec: { holderIdentity: 'other', leaseDurationSeconds: 600 } }
        : lease,
    );
    await store.deleteUnusedLeases(-TTL_MS);
    expect((await lab.server.objects()).map(keyOf).sort()).toEqual(['held', 'taken again']);
  });
}
