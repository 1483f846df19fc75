import { expect, it } from '@jest/globals';
import { PROTOCOL_VERSION } from '../../../lib/stores/support/protocol-version.js';
import type { KubernetesLab } from './kubernetes-lab.js';

export function protocolCases(lab: KubernetesLab): void {
  /** Leaves a free key that looks as if an instance with this protocol had used it last. */
  async function useWith(protocol: number): Promise<void> {
    await (await lab.openManager()).withLock('k', () => undefined);
    await lab.server.edit((lease) => {
      expect(lease.metadata.annotations).toMatchObject({ 'nestjs-fenced-lock/protocol': String(PROTOCOL_VERSION) });
      const annotations = { ...lease.metadata.annotations, 'nestjs-fenced-lock/protocol': String(protocol) };
      return { ...lease, metadata: { ...lease.metadata, annotations } };
    });
  }

  it('may differ by one', async () => {
    await useWith(PROTOCOL_VERSION + 1);
    expect(await (await lab.openManager()).withLock('k', () => 'ran')).toBe('ran');
  });

  it('stops the start in the same namespace if it differs by more, until the leases are deleted', async () => {
    await useWith(PROTOCOL_VERSION + 2);
    await expect(lab.open()).rejects.toThrow(/a newer version.*delete the leases with the label/);
    await lab.open({}, 'other');
    await lab.server.edit(() => undefined);
    await lab.open();
  });

  it('keeps a running instance from overwriting or deleting a lease that it may misread', async () => {
    const store = await lab.open();
    await useWith(PROTOCOL_VERSION + 2);
    const before = await lab.server.objects();
    const causes = [{ permanent: true, reason: expect.stringContaining('a newer version') }];
    await expect(store.acquire('k', 'owner', 30_000)).rejects.toMatchObject({ causes });
    await store.deleteUnusedLeases(0);
    expect(await lab.server.objects()).toEqual(before);
  });
}
