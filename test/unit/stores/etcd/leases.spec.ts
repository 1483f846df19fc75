import { describe, expect, it } from '@jest/globals';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import type { EtcdClient } from '../../../../lib/stores/etcd/etcd-client.js';
import { Leases } from '../../../../lib/stores/etcd/leases.js';

describe('Leases', () => {
  it('have at most 10,000 entries, because etcd deletes them in one step', async () => {
    let granted = 0;
    const client = { grantLease: async () => ++granted } as unknown as EtcdClient;
    const leases = new Leases(client, systemRuntime);
    const entries = new Map<number, number>();
    for (let count = 0; count < 25_000; count++) {
      const lease = await leases.lasting(86_400_000, 'key');
      entries.set(lease, (entries.get(lease) ?? 0) + 1);
    }
    expect([...entries.values()]).toEqual([10_000, 10_000, 5000]);
  });
});
