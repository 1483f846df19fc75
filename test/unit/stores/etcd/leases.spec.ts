import { describe, expect, it } from '@jest/globals';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import type { EtcdClient } from '../../../../lib/stores/etcd/etcd-client.js';
import { Leases } from '../../../../lib/stores/etcd/leases.js';
import { ManualRuntime } from '../../../../lib/testing/index.js';

describe('Leases', () => {
  it.each<[string, number, (count: number) => [key: string, entry?: string]]>([
    ['different keys', 5, (count) => [`key:${count}`]],
    ['different entries of a key', 5, (count) => ['key', `entry:${count}`]],
    ['writes of the same key', 1, () => ['key']],
  ])('have at most 200 entries, so 1000 %s need %i', async (_, expected, namesOf) => {
    let granted = 0;
    const client = { grantLease: async () => ++granted } as unknown as EtcdClient;
    const leases = new Leases(client, systemRuntime);
    for (let count = 0; count < 1000; count++) await leases.lasting(86_400_000, ...namesOf(count));
    expect(granted).toBe(expected);
  });

  it('are shared only while they last for the whole ttl', async () => {
    const runtime = new ManualRuntime();
    let granted = 0;
    const leases = new Leases({ grantLease: async () => ++granted } as unknown as EtcdClient, runtime);
    expect(await leases.lasting(30_000, 'first')).toBe(1);
    await runtime.advance(1000);
    expect(await leases.lasting(30_000, 'soon')).toBe(1);
    await runtime.advance(4000);
    expect(await leases.lasting(30_000, 'late')).toBe(2);
  });
});
