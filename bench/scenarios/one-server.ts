import {
  KEY_COUNT,
  lockSameKeys,
  openChecked,
  runContenders,
  type Contender,
  type LockClient,
} from '../contenders/contender.js';
import { measure, sampler, type Benchmark, type Comparison, type Workload } from '../measure.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';

/**
 * Compares contenders that lock free keys on the same server, which is not a Redis.
 * @param keyCount the number of keys. With few of them, most locks are on a key that was used before.
 */
export async function compareOnServer(
  settings: ScenarioSettings,
  workload: Workload,
  contenders: readonly Omit<Contender, 'id'>[],
  comparison: Pick<Comparison, 'title' | 'about' | 'rounds'>,
  keyCount = KEY_COUNT,
): Promise<Table> {
  const clients: LockClient[] = [];
  try {
    const { results } = await runContenders(contenders, async (contender): Promise<Benchmark> => {
      const client = await openChecked(contender, { urls: [], waits: false });
      clients.push(client);
      return { name: client.name, role: client.role, takeSample: sampler(workload, lockSameKeys(client, keyCount)) };
    });
    return await measure({ ...comparison, benchmarks: results }, settings);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}
