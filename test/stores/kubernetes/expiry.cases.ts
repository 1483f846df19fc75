import { expect, it } from '@jest/globals';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { eventually } from '../../support/eventually.js';
import type { KubernetesLab } from './kubernetes-lab.js';

const TTL_MS = 600_000;
const DAY_MS = 86_400_000;

export function expiryCases(lab: KubernetesLab): void {
  /** Tries once, like a command. Its monotonic clock stands still, so it can't count down a lease itself. */
  async function tryOnce(wallOffsetMs = 0): Promise<boolean> {
    const clock = { monotonic: () => 0, wall: () => Date.now() + wallOffsetMs };
    const store = await lab.open({}, undefined, { ...systemRuntime, clock });
    const { acquired } = await store.acquire('k', 'new', TTL_MS);
    await store.close();
    return acquired;
  }

  it.each(['minHold', 'ttl'])('gets a key after its %s, and not before', async (kind) => {
    const store = await lab.open();
    const startedAt = performance.now();
    await store.acquire('k', 'a', TTL_MS);
    await (kind === 'ttl' ? store.renew('k', 'a', 2000) : store.release('k', 'a', 2000));
    await store.close();
    await eventually(async () => expect(await tryOnce(-DAY_MS)).toBe(true), { everyMs: 500 });
    expect(performance.now() - startedAt).toBeGreaterThan(2000);
  });

  it('counts from the last renewal', async () => {
    const store = await lab.open();
    await store.acquire('k', 'a', TTL_MS);
    const { metadata } = (await lab.server.objects())[0]!;
    await lab.server.edit((lease) => ({ ...lease, spec: { ...lease.spec, renewTime: '2020-01-01T00:00:00.000000Z' } }));
    await lab.server.edit((lease) => {
      const managedFields = metadata.managedFields!.map((entry) => ({ ...entry, time: '2020-01-01T00:00:00Z' }));
      return { ...lease, metadata: { ...lease.metadata, managedFields, generateName: 'edited' } };
    });
    expect(await (await lab.open()).inspect('k')).toMatchObject({ locked: false });
    expect(await store.renew('k', 'a', TTL_MS)).toBe(true);
    expect(await tryOnce()).toBe(false);
  });

  it('respects a renewal that has not changed the time of the server, as up to Kubernetes 1.24', async () => {
    const slowClock = { monotonic: () => performance.now(), wall: () => Date.now() - DAY_MS };
    await (await lab.open({}, undefined, { ...systemRuntime, clock: slowClock })).acquire('k', 'a', TTL_MS);
    await lab.server.edit((lease) => {
      const managedFields = lease.metadata.managedFields!.map((entry) => ({ ...entry, time: '2020-01-01T00:00:00Z' }));
      return { ...lease, metadata: { ...lease.metadata, managedFields, generateName: 'edited' } };
    });
    expect(await tryOnce()).toBe(false);
  });

  it('trusts neither its own clock nor that of the holder', async () => {
    await (await lab.open()).acquire('k', 'a', TTL_MS);
    await lab.server.edit((lease) => ({ ...lease, spec: { ...lease.spec, renewTime: '2020-01-01T00:00:00.000000Z' } }));
    expect(await tryOnce(DAY_MS)).toBe(false);
  });

  it('waits for the whole ttl if the server has no time of the last write', async () => {
    await (await lab.open()).acquire('k', 'a', TTL_MS);
    await lab.server.edit((lease) => ({ ...lease, metadata: { ...lease.metadata, managedFields: [{}] } }));
    lab.api.clockJumpMs = DAY_MS;
    expect(await tryOnce()).toBe(false);
  });

  it('ignores the clock of the server once it runs', async () => {
    const [holder, other] = [await lab.open(), await lab.open()];
    lab.api.silenceWatches();
    await holder.acquire('k', 'a', TTL_MS);
    lab.api.clockJumpMs = DAY_MS;
    expect(await other.acquire('k', 'b', TTL_MS)).toMatchObject({ acquired: false });
  });
}
